//! Single keys. The ETag of a key is its `mod_revision`, which resizes and restores preserve.

use aspen_core::expiry::Expiry;
use aspen_core::{
    Compare, CompareOperator, Key, KeyRange, KeyValue, KeyValueStore, Operation, ReadRequest,
    Revision, Transaction, TransactionOutcome, Value, WriteCommand,
};
use aspen_layers::{Deleted, PlainWrites};
use aspen_text::Dialect::Http;
use axum::http::StatusCode;
use axum::http::header::ETAG;
use serde_json::{Value as Json, json};

use super::expiry;
use crate::call::Call;
use crate::idempotency::{self, Answer};
use crate::problem::{Code, Problem, Result, invalid};
use crate::reply::Reply;
use crate::transaction::{LeaseCheck, Token, apply, range_of};

pub(super) async fn get(call: &Call) -> Result<Reply> {
    let is_raw = call.params.flag("raw")?;
    let (entry, token) = read(call, call.params.key()?).await?;
    let reply = if is_raw {
        Reply::new("application/octet-stream", entry.value.clone())
    } else {
        let mut json = Http.entry(&entry);
        json["token"] = token;
        json.into()
    };
    conditional_reply(call, &entry, reply)
}

pub(super) async fn put(call: &mut Call) -> Result<Reply> {
    let value = call.value().await?;
    set(call, key_to_write(call).await?, value).await
}

pub(super) async fn delete(call: &Call) -> Result<Reply> {
    remove(call, key_to_write(call).await?).await
}

/// Returns the key in the path, unless it is a layer's.
pub(super) async fn key_to_write(call: &Call) -> Result<Key> {
    let key = call.params.key()?;
    PlainWrites::check_keys(&*call.store().await?, [&key]).await?;
    Ok(key)
}

/// Returns a key and its token. The problem for an absent key has a token too.
pub(super) async fn read(call: &Call, key: Key) -> Result<(KeyValue, Json)> {
    let mut reply = call.store().await?.read(ReadRequest::one(key.clone())).await?;
    let position = match &call.snapshot {
        Some(snapshot) => snapshot.position().clone(),
        None => reply.revision.into(),
    };
    let token = token_json(call, &Token::of_keys(position, &[key], &reply.values))?;
    match reply.values.pop().flatten() {
        Some(entry) => Ok((entry, token)),
        None => Err(Code::NotFound.because("the key does not exist").with(json!({"token": token}))),
    }
}

/// The etcd keyspace takes no part in commits, so its reads have no token.
pub(super) fn token_json(call: &Call, token: &Token) -> Result<Json> {
    if call.params.flag("etcd")? {
        return Ok(Json::Null);
    }
    Ok(token.encode(call.caller.ticket.cluster)?.into())
}

/// Applies the conditional headers of a read.
pub(super) fn conditional_reply(call: &Call, entry: &KeyValue, reply: Reply) -> Result<Reply> {
    let holds = |compare: Option<Compare>| compare.is_none_or(|compare| compare.holds(Some(entry)));
    match preconditions(call, &entry.key)?.map(holds) {
        [false, _] => Err(precondition_failed()),
        [_, false] => Ok(tagged(reply, entry.mod_revision).with_status(StatusCode::NOT_MODIFIED)),
        _ => Ok(tagged(reply, entry.mod_revision)),
    }
}

pub(super) async fn set(call: &Call, key: Key, value: Value) -> Result<Reply> {
    let conditions = preconditions(call, &key)?;
    let range = KeyRange::single(&key);
    let expiry = expiry::requested(call, ("keep_ttl", Expiry::Keep))?;
    let operations = match (expiry, call.params.bytes("lease")) {
        (None, None) => vec![Operation::put(key, value)],
        (Some((_, expiry)), None) => expiry.put(key, value)?,
        (None, Some(_)) => vec![Operation::Put { key, value, lease: Some(call.params.lease()?) }],
        (Some((name, _)), Some(_)) => {
            return Err(invalid("lease", format!("not allowed together with {name}")));
        }
    };
    if call.idempotency.is_some() {
        return write_once(call, &conditions, &range, &operations).await;
    }
    let revision = write_if(call, conditions, operations).await?.revision;
    Ok(tagged(json!({"revision": Http.revision(revision)}).into(), revision))
}

pub(super) async fn remove(call: &Call, key: Key) -> Result<Reply> {
    let (conditions, operation) = (preconditions(call, &key)?, Operation::Delete { key });
    if call.idempotency.is_some() {
        return write_once(call, &conditions, &range_of(&operation), &[operation]).await;
    }
    Ok(deleted(Deleted::from(&write_if(call, conditions, vec![operation]).await?)))
}

pub(super) fn deleted(Deleted { count, revision }: Deleted) -> Reply {
    json!({"deleted": count, "revision": Http.revision(revision)}).into()
}

async fn write_if(
    call: &Call,
    conditions: [Option<Compare>; 2],
    success: Vec<Operation>,
) -> Result<TransactionOutcome> {
    let compares = conditions.into_iter().flatten().collect();
    let transaction = Transaction { compares, success, ..Transaction::default() };
    let outcome = call.client().write(WriteCommand::Transaction(transaction)).await?;
    if outcome.succeeded { Ok(outcome) } else { Err(precondition_failed()) }
}

/// Reads the key first if the response depends on it, so that the commit can record the response.
async fn write_once(
    call: &Call,
    conditions: &[Option<Compare>; 2],
    range: &KeyRange,
    operations: &[Operation],
) -> Result<Reply> {
    let is_delete = matches!(operations, [Operation::Delete { .. }]);
    let read = &range.single_key().filter(|_| is_delete || conditions.iter().any(Option::is_some));
    let leases = &LeaseCheck::new(operations);
    idempotency::run(call, &range.start, &|tx| {
        Box::pin(async move {
            let mut entry = None;
            if let Some(key) = read {
                // A transaction's own reads lack the revision.
                tx.add_read_conflict_key(key).await?;
                entry = call.client().get(key.clone()).await?;
            }
            if !conditions.iter().flatten().all(|compare| compare.holds(entry.as_ref())) {
                return Err(precondition_failed());
            }
            leases.before_attempt(call.client()).await?;
            for operation in operations {
                apply(&tx, operation).await?;
            }
            let answer = |body| Answer::with_revision(body, "revision", vec![range.clone()]);
            Ok(if is_delete {
                answer(json!({"deleted": u8::from(entry.is_some())}))
            } else {
                answer(json!({})).with_etag()
            })
        })
    })
    .await
}

/// Returns the conditions of `If-Match` and `If-None-Match`.
fn preconditions(call: &Call, key: &Key) -> Result<[Option<Compare>; 2]> {
    let condition = |name, must_match: bool| {
        let (revision, must_equal) = match call.header(name)? {
            None => return Ok(None),
            Some("*") => (Revision::ZERO, !must_match),
            Some(tag) => {
                let expected =
                    || invalid(name, r#"expected * or one ETag in quotes, such as "17""#);
                (parse_tag(tag).ok_or_else(expected)?, must_match)
            }
        };
        let operator = if must_equal { CompareOperator::Equal } else { CompareOperator::NotEqual };
        Ok::<_, Problem>(Some(Compare { operator, ..Compare::mod_revision(key.clone(), revision) }))
    };
    Ok([condition("if-match", true)?, condition("if-none-match", false)?])
}

fn parse_tag(tag: &str) -> Option<Revision> {
    // Proxies that compress a response mark its tag as weak.
    let digits = tag.strip_prefix("W/").unwrap_or(tag).strip_prefix('"')?.strip_suffix('"')?;
    digits.parse().ok().map(Revision::new).filter(|revision| *revision != Revision::ZERO)
}

fn tagged(reply: Reply, revision: Revision) -> Reply {
    reply.with_header(ETAG, &format!("\"{revision}\""))
}

fn precondition_failed() -> Problem {
    Code::PreconditionFailed.because("the key is not in the expected state; read it again")
}
