//! Locks. The holder gets the lock's lease, and renews and revokes it like any other.

use std::time::Duration;

use aspen_core::{Leases, Value};
use aspen_layers::coordination::{ContenderKind, CoordinationError, FencingToken};
use aspen_text::fields::Object;
use aspen_text::text::insert_bytes;
use serde_json::{Map, Value as Json, json};

use crate::call::Call;
use crate::params::within;
use crate::problem::{Code, Problem, Result, invalid};
use crate::reply::Reply;

/// Below the usual timeouts of proxies, and the time that a shutdown waits for requests.
const HTTP_WAIT_MS_MAX: u32 = 30_000;

pub(super) fn wait_time(call: &mut Call, body: &Object<'_>) -> Result<Duration> {
    let wait_ms = within("wait_ms", body.integer("wait_ms")?.unwrap_or(0), 0..=HTTP_WAIT_MS_MAX)?;
    let wait = Duration::from_millis(wait_ms.into());
    call.may_wait(wait).map(|()| wait)
}

pub(super) async fn acquire(call: &mut Call) -> Result<Reply> {
    let body = call.arguments().await?;
    let body = Object::new("", &body, &["ttl_ms", "wait_ms", "identity"])?;
    let identity = Value::try_from(body.text("identity")?.unwrap_or_default());
    let mut coordinator =
        call.coordinator().with_identity(identity.map_err(|error| invalid("identity", error))?);
    if let Some(ttl_ms) = body.integer("ttl_ms")? {
        coordinator = coordinator.with_ttl(Duration::from_millis(ttl_ms))?;
    }
    let (lock, wait) =
        (coordinator.lock(call.params.bytes("name").unwrap_or_default())?, wait_time(call, &body)?);
    // Trying first means that a free lock is acquired however short the wait is.
    let guard = match lock.try_lock().await? {
        Some(guard) => guard,
        None if wait.is_zero() => return Err(locked()),
        None => match lock.lock_within(wait).await {
            Err(CoordinationError::DeadlinePassed) => return Err(locked()),
            acquired => acquired?,
        },
    };
    // Part of the TTL may have passed while waiting.
    let renewed = call.client().keep_alive(vec![guard.lease_id()]).await?;
    let ttl_ms = renewed.first().copied().flatten().ok_or(CoordinationError::LeaseLost)?;
    let (token, lease) = (guard.token().to_string(), guard.lease_id().to_string());
    guard.detach();
    Ok(json!({"fencing_token": token, "lease": lease, "ttl_ms": ttl_ms}).into())
}

pub(super) async fn holder(call: &Call) -> Result<Reply> {
    let name = call.params.bytes("name").unwrap_or_default();
    let holder = call.coordinator().lock(&name)?.holder().await?;
    Ok(json!({"holder": holder.map(|holder| describe(&name, holder.token, &holder.identity))})
        .into())
}

pub(super) async fn list(call: &Call) -> Result<Reply> {
    let mut contenders = Vec::new();
    for (kind, label) in [
        (ContenderKind::Lock, "lock"),
        (ContenderKind::ReadWriteLock, "write_lock"),
        (ContenderKind::Election, "election"),
    ] {
        for contender in call.coordinator().contenders(kind).await? {
            let mut json = describe(&contender.name, contender.token, &contender.value);
            json["kind"] = if contender.is_reader { "read_lock" } else { label }.into();
            json["holder"] = contender.is_holder.into();
            json["lease"] = contender.lease.map(|lease| lease.to_string()).into();
            contenders.push(json);
        }
    }
    Ok(json!({"contenders": contenders}).into())
}

fn describe(name: &[u8], token: FencingToken, identity: &Value) -> Json {
    let mut fields = Map::new();
    insert_bytes(&mut fields, "name", name);
    insert_bytes(&mut fields, "identity", identity.as_bytes());
    fields.insert("fencing_token".to_owned(), token.to_string().into());
    fields.into()
}

fn locked() -> Problem {
    Code::Locked.because("another client holds the lock; retry, or wait longer with wait_ms")
}
