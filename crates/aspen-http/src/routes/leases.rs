//! Leases.

use aspen_core::{LeaseId, Leases};
use aspen_text::Dialect::Http;
use aspen_text::fields::Object;
use aspen_text::text::key_json;
use serde_json::json;

use crate::call::Call;
use crate::problem::{Code, Problem, Result};
use crate::reply::Reply;

pub(super) async fn grant(call: &mut Call) -> Result<Reply> {
    let ttl_ms = Object::new("", &call.arguments().await?, &["ttl_ms"])?.number("ttl_ms")?;
    let granted = call.client().grant(None, ttl_ms).await?;
    Ok(json!({"lease": granted.lease.to_string(), "ttl_ms": granted.ttl_ms}).into())
}

pub(super) async fn status(call: &Call) -> Result<Reply> {
    let (lease, with_keys) = (call.params.lease()?, call.params.flag("keys")?);
    let status =
        call.client().time_to_live(lease, with_keys).await?.ok_or_else(|| missing(lease))?;
    let mut json = json!({
        "lease": lease.to_string(),
        "ttl_ms": status.ttl_ms,
        "remaining_ms": status.remaining_ms,
        "keys_attached": status.keys_attached,
    });
    if with_keys {
        json["keys"] = status.keys.iter().map(key_json).collect();
    }
    Ok(json.into())
}

pub(super) async fn keep_alive(call: &Call) -> Result<Reply> {
    let lease = call.params.lease()?;
    let renewed = call.client().keep_alive(vec![lease]).await.map_err(Problem::of_partial)?;
    let ttl_ms = renewed.first().copied().flatten().ok_or_else(|| missing(lease))?;
    Ok(json!({"lease": lease.to_string(), "ttl_ms": ttl_ms}).into())
}

pub(super) async fn revoke(call: &Call) -> Result<Reply> {
    let revoked = call.client().revoke(call.params.lease()?).await?;
    Ok(json!({"deleted": revoked.keys, "revision": Http.revision(revoked.revision)}).into())
}

fn missing(lease: LeaseId) -> Problem {
    Code::NotFound.because(format!("there is no lease {lease}; it may have expired"))
}
