//! Snapshots, reads of several keys, commits with tokens, and conditional transactions.

use aspen_core::{
    Consistency, InvalidRequest, Key, KeyValueStore, Operation, READ_KEYS_MAX, ReadReply,
    ReadRequest, TRANSACTION_OPERATIONS_MAX, Transaction,
};
use aspen_text::Dialect::Http;
use aspen_text::fields::{InputError, Object, error};
use aspen_text::txn;
use aspen_text::txn::numbers::{Fitted, number_keys};
use serde_json::{Value as Json, json};

use super::keys::token_json;
use crate::call::Call;
use crate::problem::{Code, Result, invalid};
use crate::reply::Reply;
use crate::snapshot::Snapshot;
use crate::transaction::{self, Token, read_keys};

pub(super) async fn snapshot(call: &mut Call) -> Result<Reply> {
    Object::new("", &call.arguments().await?, &[])?;
    let position = call.database().snapshot().await?.position().clone();
    let snapshot = Snapshot::encode(&call.caller, &position)?;
    Ok(json!({"snapshot": snapshot, "position": position.to_string()}).into())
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
            let token = Token::of_keys(snapshot.position.clone(), &keys, &found);
            (found, token)
        }
        None => read_keys(&call.caller, &keys).await?,
    };
    let mut json = json!({"token": token_json(call, &token)?});
    json["entries"] =
        found.iter().map(|entry| entry.as_ref().map(|entry| Http.entry(entry))).collect();
    Ok(json.into())
}

pub(super) async fn commit(call: &mut Call) -> Result<Reply> {
    let body = call.arguments().await?;
    let body = Object::new("", &body, &["tokens", "writes"])?;
    // Forgetting the tokens would silently give up isolation.
    body.get("tokens").ok_or_else(|| invalid("tokens", "missing; send [] if nothing was read"))?;
    let writes =
        Transaction { success: body.list("writes", parse_write)?, ..Transaction::default() };
    writes.validate()?;
    let (mut tokens, mut count) = (Vec::new(), writes.success.len());
    for text in body.texts("tokens")? {
        let token = Token::decode(&text, call.caller.ticket.cluster)?;
        count += token.count();
        InvalidRequest::check_limit(
            "TRANSACTION_OPERATIONS_MAX",
            TRANSACTION_OPERATIONS_MAX,
            count,
        )?;
        tokens.push(token);
    }
    let writes = fit_numbers(call, writes, &mut tokens).await?;
    let revision = transaction::commit(&call.caller, &tokens, &writes).await?;
    Ok(json!({"revision": revision.map(|revision| Http.revision(revision))}).into())
}

pub(super) async fn conditional(call: &mut Call) -> Result<Reply> {
    let transaction = txn::json::transaction(&call.arguments().await?)?;
    transaction.validate()?;
    let reads = transaction.success.iter().chain(&transaction.failure).any(is_read);
    let _query = if reads { Some(call.server.limits.queries.take_soon().await?) } else { None };
    Ok(Http.outcome(&txn::write(call.client(), transaction).await?).into())
}

/// Adapts `add`, `max` and `min` to numbers that are stored as text, which takes one more read.
async fn fit_numbers(
    call: &Call,
    writes: Transaction,
    tokens: &mut Vec<Token>,
) -> Result<Vec<Operation>> {
    let keys = number_keys(&writes);
    if keys.is_empty() {
        return Ok(writes.success);
    }
    let (values, token) = Box::pin(read_keys(&call.caller, &keys)).await?;
    let fitted =
        Fitted::new(&writes, &keys, &ReadReply { revision: token.position.revision(), values });
    tokens.push(token);
    match fitted.refusal(true) {
        Some(detail) => Err(Code::Invalid.because(detail)),
        None => Ok(fitted.transaction.success),
    }
}

fn parse_key(path: &str, json: &Json) -> Result<Key, InputError> {
    match json.as_str() {
        Some(key) => Key::try_from(key).map_err(|problem| error(path, problem.to_string())),
        None => Object::new(path, json, &["key", "key_base64"])?.key(),
    }
}

fn parse_write(path: &str, json: &Json) -> Result<Operation, InputError> {
    match txn::json::operation(path, json)? {
        Operation::DeleteRange { range } if range.is_empty() => {
            Err(error(path, "`to` must be greater than `from`"))
        }
        read if is_read(&read) => Err(error(path, "a commit cannot read; use /v1/txn")),
        write => Ok(write),
    }
}

fn is_read(operation: &Operation) -> bool {
    matches!(operation, Operation::Get { .. } | Operation::Scan { .. })
}
