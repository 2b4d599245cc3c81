//! The rules that transactions need a store to keep, and a test of them.
//!
//! [`Database`] runs on any [`KeyValueStore`] that keeps these rules:
//!
//! 1. **Revisions.** Each write that puts or deletes a key gets the next revision, for all its
//!    changes. A put of the same value counts. A key's `mod_revision` is that of its last change,
//!    and its `version` counts the puts since its `create_revision`. Every reply holds the revision
//!    that it has read, even if it is empty. A read returns values in the order of its keys.
//! 2. **History.** A read or scan at [`Consistency::AtRevision`] returns the state of that
//!    revision, and fails for one that is not reached yet. Keep a revision for as long as
//!    transactions and snapshots may use it, and then fail with
//!    [`aspen_core::ReadError::Compacted`]. Any other read includes every acknowledged write.
//! 3. **Scans.** Pages follow the order of the keys' unsigned bytes, or its reverse, and obey the
//!    projection. A page ends only at `limit`, `bytes_max` or the end of the range, and has a
//!    cursor if keys remain. Read [`ScanRequest::remaining_range`] at
//!    [`ScanRequest::effective_consistency`], so that all pages have one revision.
//! 4. **Conflicts.** A write is a [`Transaction`]; see [`WriteCommand::into_transaction`]. The
//!    store checks all its [`ReadConflict`]s and applies it in one atomic step. After a failed
//!    check it changes nothing, and returns [`Rejection::Conflict`] with the changed key, as not
//!    applied. The checks are exact. A range has changed even if a key was created and deleted
//!    again, so deletions must leave a trace.
//! 5. **Operations.** The success branch runs if all compares hold. Its operations run in order,
//!    and each gives a result. [`AtomicOperation::effect`] and [`StampPosition::fill`] compute the
//!    new values; an unchanged key's result is that of deleting nothing. If a write changes a key
//!    twice, transactions rely only on its final value, not on its version or its history.
//!
//! A store of one shard returns shard 0 from [`KeyValueStore::sole_shard`], and needs none of the
//! optional methods. It may reject leases and TTLs, which transactions use only on request. The
//! tuples, indexes, documents and time series of `aspen-layers` need no more than this, and its
//! `examples/own_store.rs` implements it on a redb file.
//!
//! # Wrapping a store
//!
//! A store that wraps another must forward the optional methods too:
//!
#![doc = concat!("```\n", include_str!("../examples/transfers.rs"), "```")]

mod reads;
mod writes;

use std::fmt::Debug;
use std::sync::Arc;

#[cfg(doc)]
use aspen_core::{
    AtomicOperation, Consistency, ReadConflict, Rejection, ScanRequest, StampPosition, Transaction,
};
use aspen_core::{Key, KeyRange, KeyValueStore, Operation, Revision, Value, WriteCommand, runtime};

#[cfg(doc)]
use crate::Database;

/// A rule that a store has broken.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("the store breaks the rule on {rule}: {detail}")]
#[non_exhaustive]
pub struct BrokenRule {
    /// `revisions`, `history`, `scans`, `conflicts` or `operations`.
    pub rule: &'static str,
    /// What was expected and what was found, or the store's error.
    pub detail: String,
}

/// Tests a store against the rules of this module. It cannot test durability, and may miss a rare
/// race. Other clients may use the store meanwhile, so it accepts gaps between revisions.
///
/// It writes a few keys under a new prefix that begins with `aspen-conformance`, and deletes them
/// if the store passes. Run it on a multi-threaded runtime to have its concurrent commits race.
///
/// # Errors
/// The first rule that the store breaks.
pub async fn check(store: Arc<dyn KeyValueStore>) -> Result<(), BrokenRule> {
    let prefix = format!("aspen-conformance-{:016x}\0", runtime::random_u64());
    let keys = |name| Subject { store: store.clone(), prefix: format!("{prefix}{name}/") };
    let broken = |rule| move |error: Failure| BrokenRule { rule, detail: error.to_string() };
    keys("a").revisions().await.map_err(broken("revisions"))?;
    keys("b").history().await.map_err(broken("history"))?;
    keys("c").scans().await.map_err(broken("scans"))?;
    keys("d").page_limits().await.map_err(broken("scans"))?;
    keys("e").conflicts().await.map_err(broken("conflicts"))?;
    keys("f").many_conflicts().await.map_err(broken("conflicts"))?;
    keys("g").concurrent_commits().await.map_err(broken("conflicts"))?;
    keys("h").racing_writes().await.map_err(broken("conflicts"))?;
    keys("i").operations().await.map_err(broken("operations"))?;
    keys("j").bounds_and_results().await.map_err(broken("operations"))?;
    let deleted = store.write(WriteCommand::DeleteRange { range: KeyRange::prefix(prefix) }).await;
    deleted.map(drop).map_err(|error| broken("operations")(error.into()))
}

type Failure = Box<dyn std::error::Error + Send + Sync>;
type Checked<T = ()> = Result<T, Failure>;

/// The store under test, and a prefix that has no keys at first.
struct Subject {
    store: Arc<dyn KeyValueStore>,
    prefix: String,
}

impl Subject {
    fn key(&self, name: &str) -> Checked<Key> {
        Ok(Key::new(format!("{}{name}", self.prefix))?)
    }

    fn range(&self) -> KeyRange {
        KeyRange::prefix(self.prefix.clone())
    }

    fn put(&self, name: &str, value: &str) -> Checked<Operation> {
        Ok(Operation::put(self.key(name)?, Value::try_from(value)?))
    }

    fn delete(&self, name: &str) -> Checked<Operation> {
        Ok(Operation::Delete { key: self.key(name)? })
    }

    async fn write(&self, operations: Vec<Operation>) -> Checked<Revision> {
        Ok(self.store.write(WriteCommand::Batch { operations }).await?.revision)
    }

    /// Formats entries as `name=value`, separated by spaces.
    fn text<'a>(&self, entries: impl IntoIterator<Item = &'a aspen_core::KeyValue>) -> String {
        let pair = |entry: &aspen_core::KeyValue| {
            let name = entry.key.as_bytes().get(self.prefix.len()..).unwrap_or_default();
            format!("{}={}", name.escape_ascii(), entry.value.as_bytes().escape_ascii())
        };
        entries.into_iter().map(pair).collect::<Vec<_>>().join(" ")
    }
}

fn expect<T: Debug + PartialEq<E>, E: Debug>(what: &str, found: T, expected: E) -> Checked {
    if found == expected {
        return Ok(());
    }
    Err(format!("{what}: expected {expected:?}, but found {found:?}").into())
}
