//! Adds tokens and operations to a transaction that the server itself runs and retries.

use aspen_client::txn::Transaction;
use aspen_core::{Access, KeyRange, KeyValue, Operation, ReadReply, Revision, Span};
use aspen_text::txn::numbers::{Fitted, number_keys};

use super::{Reads, Token, commit};
use crate::clients::Caller;
use crate::problem::{Code, Result};

pub(crate) fn range_of(operation: &Operation) -> KeyRange {
    match Access::of_operation(operation).span {
        Span::Key(key) => KeyRange::single(&key),
        Span::Range(range) => range,
    }
}

/// Lets the transaction commit only if the tokens' reads are still current then.
///
/// The order matters: the conflicts cover the time from the transaction's revisions to its commit,
/// and the validation covers the time from each token to a moment after those revisions.
pub(crate) async fn require_current(
    tx: &Transaction,
    caller: &Caller,
    tokens: &[Token],
) -> Result<()> {
    if tokens.is_empty() {
        return Ok(());
    }
    for token in tokens {
        match &token.reads {
            Reads::Range(range) => tx.add_read_conflict_range(range.clone()).await?,
            Reads::Keys(keys) => {
                for (key, _) in keys {
                    tx.add_read_conflict_key(key).await?;
                }
            }
        }
    }
    commit(caller, tokens, &[]).await.map(drop)
}

pub(crate) async fn apply(tx: &Transaction, write: &Operation) -> Result<()> {
    for write in fit_number(tx, write).await? {
        match write {
            Operation::Put { key, value, lease: None } => tx.set(key, value),
            Operation::Put { key, value, lease: Some(lease) } => tx.set_leased(key, value, lease),
            Operation::PutTtl { key, value, ttl_ms } => tx.set_with_ttl(key, value, ttl_ms),
            Operation::Delete { key } => tx.delete(key),
            Operation::DeleteRange { range } => tx.delete_range(range),
            Operation::Atomic { key, operation } => tx.atomic(key, operation),
            Operation::PutVersionstamped { .. }
            | Operation::Get { .. }
            | Operation::Scan { .. } => {
                return Err(Code::Invalid.because("a commit does not support this operation"));
            }
        }?;
    }
    Ok(())
}

/// Adapts `add`, `max` and `min` to a number that is stored as text.
async fn fit_number(tx: &Transaction, write: &Operation) -> Result<Vec<Operation>> {
    let alone = aspen_core::Transaction { success: vec![write.clone()], ..Default::default() };
    let keys = number_keys(&alone);
    let Some(key) = keys.first() else { return Ok(alone.success) };
    // Only the value matters, because `tx` tracks the read.
    let revision = Revision::ZERO;
    let entry = tx.get(key).await?.map(|value| KeyValue {
        key: key.clone(),
        value,
        version: 0,
        create_revision: revision,
        mod_revision: revision,
        lease: None,
    });
    let fitted = Fitted::new(&alone, &keys, &ReadReply { revision, values: vec![entry] });
    match fitted.refusal(true) {
        Some(detail) => Err(Code::Invalid.because(detail)),
        None => Ok(fitted.transaction.success),
    }
}
