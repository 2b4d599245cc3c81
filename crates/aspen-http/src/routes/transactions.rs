//! Snapshots, reads of several keys, and conditional transactions.

use aspen_core::{
    Consistency, InvalidRequest, Key, KeyValueStore, Operation, READ_KEYS_MAX, ReadRequest,
};
use aspen_layers::PlainDeletion;
use aspen_text::Dialect::Http;
use aspen_text::fields::{InputError, Object, error};
use aspen_text::txn;
use serde_json::{Value as Json, json};

use super::keys::token_json;
use super::watch::event_id;
use crate::call::Call;
use crate::problem::{Result, invalid};
use crate::reply::Reply;
use crate::snapshot::Snapshot;
use crate::transaction::{Token, range_of, read_keys};

pub(super) async fn snapshot(call: &mut Call) -> Result<Reply> {
    Object::new("", &call.arguments().await?, &[])?;
    let position = call.database().snapshot().await?.position().clone();
    let snapshot = Snapshot::encode(&call.caller, &position)?;
    let id = event_id(&call.caller, &position);
    Ok(json!({"snapshot": snapshot, "position": position.to_string(), "event_id": id}).into())
}

pub(super) async fn read(call: &mut Call) -> Result<Reply> {
    let keys = Object::new("", &call.arguments().await?, &["keys"])?.list("keys", parse_key)?;
    InvalidRequest::check_limit("READ_KEYS_MAX", READ_KEYS_MAX, keys.len())?;
    if keys.is_empty() {
        return Err(invalid("keys", "expected at least one"));
    }
    let (found, token) = match &call.snapshot {
        Some(snapshot) => {
            let request =
                ReadRequest { keys: keys.clone(), consistency: Consistency::Linearizable };
            let found = snapshot.read(request).await?.values;
            let token = Token::of_keys(snapshot.position().clone(), &keys, &found);
            (found, token)
        }
        None => read_keys(&call.caller, &keys).await?,
    };
    let mut json = json!({"token": token_json(call, &token)?});
    json["entries"] =
        found.iter().map(|entry| entry.as_ref().map(|entry| Http.entry(entry))).collect();
    Ok(json.into())
}

pub(super) async fn conditional(call: &mut Call) -> Result<Reply> {
    let transaction = txn::json::transaction(&call.arguments().await?)?;
    transaction.validate()?;
    PlainDeletion::check_operations(&call.namespace, &transaction, call.client()).await?;
    let reads = transaction.success.iter().chain(&transaction.failure).any(is_read);
    let _query = if reads { Some(call.caller.limits.queries.take_soon().await?) } else { None };
    if let Some(idempotency) = &call.idempotency {
        let operations = transaction.success.iter().chain(&transaction.failure);
        let written: Vec<_> =
            operations.filter(|operation| !is_read(operation)).map(range_of).collect();
        written.iter().try_for_each(|range| idempotency.check_range(range))?;
        if let Some(first) = written.first() {
            return Box::pin(idempotency.run_conditional(&first.start, transaction)).await;
        }
    }
    Ok(Http.outcome(&txn::write(call.client(), transaction).await?).into())
}

fn parse_key(path: &str, json: &Json) -> Result<Key, InputError> {
    match json.as_str() {
        Some(key) => Key::try_from(key).map_err(|problem| error(path, problem.to_string())),
        None => Object::new(path, json, &["key", "key_base64"])?.key(),
    }
}

pub(super) fn is_read(operation: &Operation) -> bool {
    matches!(operation, Operation::Get { .. } | Operation::Scan { .. })
}
