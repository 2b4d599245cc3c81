//! Reading and changing the expiry of keys and table entries.

use std::time::Duration;

use aspen_core::Key;
use aspen_core::expiry::Expiry;
use aspen_text::expiry::parse_expires_at;
use serde_json::json;

use super::tables::entry_key;
use crate::call::Call;
use crate::problem::{Code, Problem, Result, invalid};
use crate::reply::Reply;

pub(super) async fn of_key(call: &Call) -> Result<Reply> {
    remaining(call, call.params.key()?).await
}

pub(super) async fn of_entry(call: &Call) -> Result<Reply> {
    remaining(call, entry_key(call).await?).await
}

pub(super) async fn change_key(call: &Call) -> Result<Reply> {
    change(call, super::keys::key_to_write(call).await?).await
}

pub(super) async fn change_entry(call: &Call) -> Result<Reply> {
    change(call, entry_key(call).await?).await
}

/// Returns the expiry that `ttl_ms`, `expires_at` or a flag asks for, with the parameter's name.
pub(super) fn requested(
    call: &Call,
    flag: (&'static str, Expiry),
) -> Result<Option<(&'static str, Expiry)>> {
    let ttl = call.params.number("ttl_ms")?.map(Duration::from_millis);
    let time = call.params.text("expires_at")?.map(parse_expires_at).transpose();
    let time = time.map_err(|problem| invalid("expires_at", problem))?;
    let given = [
        ttl.map(|ttl| ("ttl_ms", Expiry::After(ttl))),
        time.map(|time| ("expires_at", time)),
        call.params.flag(flag.0)?.then_some(flag),
    ];
    let mut given = given.into_iter().flatten();
    match (given.next(), given.next()) {
        (Some((first, _)), Some((second, _))) => {
            Err(invalid(second, format!("not allowed together with {first}")))
        }
        (only, _) => Ok(only),
    }
}

async fn remaining(call: &Call, key: Key) -> Result<Reply> {
    let ttl = call.client().key_ttl(&key).await?.ok_or_else(missing)?;
    let remaining_ms = ttl.map(|ttl| u64::try_from(ttl.as_millis()).unwrap_or(u64::MAX));
    Ok(json!({"remaining_ms": remaining_ms}).into())
}

async fn change(call: &Call, key: Key) -> Result<Reply> {
    let expected = || invalid("ttl_ms", "missing; give ttl_ms, expires_at or persist");
    let (_, expiry) = requested(call, ("persist", Expiry::Never))?.ok_or_else(expected)?;
    if call.database().expire(&key, expiry).await? { Ok(json!({}).into()) } else { Err(missing()) }
}

fn missing() -> Problem {
    Code::NotFound.because("the key does not exist")
}
