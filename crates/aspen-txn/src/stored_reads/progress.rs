//! The revisions that a transaction's reads have set so far.

use std::collections::BTreeMap;
use std::sync::Arc;

use aspen_core::runtime::{self, Instant};
use aspen_core::{ReadAt, Revision, ShardId};
use tokio::sync::{Mutex, OwnedMutexGuard};

use crate::inner::Isolation;
use crate::shard_access::Revisions;

#[derive(Default)]
pub(super) struct ReadProgress {
    /// The revisions of checked reads.
    pub(super) revisions: Revisions,
    /// The shards whose revision came from a lease read, and so may be stale. Unchecked reads get
    /// a revision of their own there.
    pub(super) leased: BTreeMap<ShardId, Option<Revision>>,
    /// When the first read began.
    pub(super) began: Option<Instant>,
    pub(super) requests: u32,
    /// Held during the first read of a shard, so that concurrent reads wait for its revision.
    pub(super) first_reads: BTreeMap<ShardId, Arc<Mutex<()>>>,
}

/// A read that has begun and not ended.
pub(super) struct ReadInFlight {
    /// The revisions that were known when it began.
    pub(super) at: Revisions,
    pub(super) is_by_lease: bool,
    isolation: Isolation,
    began: Instant,
    _first_reads: Vec<OwnedMutexGuard<()>>,
}

impl ReadInFlight {
    /// Returns whether this read of `owners` is validated even if the transaction writes nothing.
    pub(super) fn will_be_validated(&self, owners: &[ShardId]) -> bool {
        let spans_shards = self.at.keys().chain(owners).any(|shard| Some(shard) != owners.first());
        self.isolation == Isolation::Serializable
            && (spans_shards || runtime::planted("lease-read-not-validated"))
    }
}

impl ReadProgress {
    /// Returns the revision at which to read a shard, unless the next read has to set it.
    pub(super) fn revision(&self, shard: ShardId, isolation: Isolation) -> Option<Revision> {
        match (self.leased.get(&shard), isolation) {
            (Some(own), Isolation::Snapshot)
                if !runtime::planted("unchecked-read-trusts-lease") =>
            {
                *own
            }
            _ => self.revisions.get(&shard).copied(),
        }
    }

    pub(super) fn begin_read(
        &mut self,
        isolation: Isolation,
        first_reads: Vec<OwnedMutexGuard<()>>,
    ) -> ReadInFlight {
        self.requests += 1;
        let known = |shard: &ShardId| Some((*shard, self.revision(*shard, isolation)?));
        let (at, began) = (self.revisions.keys().filter_map(known).collect(), runtime::now());
        ReadInFlight { at, is_by_lease: false, isolation, began, _first_reads: first_reads }
    }

    pub(super) fn end_read<T>(&mut self, in_flight: ReadInFlight, read: ReadAt<T>) -> T {
        self.began = Some(self.began.map_or(in_flight.began, |began| began.min(in_flight.began)));
        for (shard, revision) in read.revisions {
            if in_flight.at.contains_key(&shard) {
                continue;
            }
            self.revisions.entry(shard).or_insert(revision);
            if in_flight.is_by_lease {
                self.leased.insert(shard, None);
            } else if let Some(own) = self.leased.get_mut(&shard) {
                own.get_or_insert(revision);
            }
        }
        read.found
    }
}
