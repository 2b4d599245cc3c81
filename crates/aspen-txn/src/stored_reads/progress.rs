//! The revisions that a transaction's reads have set so far.

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;

use aspen_core::runtime::{self, Instant};
use aspen_core::{ReadAt, Revision, ShardId};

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
}

/// A read that has begun and not ended.
pub(super) struct ReadInFlight {
    /// The revisions that were known when it began.
    pub(super) at: Revisions,
    pub(super) is_by_lease: bool,
    isolation: Isolation,
    began: Instant,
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

    pub(super) fn begin_read(&mut self, isolation: Isolation) -> ReadInFlight {
        self.requests += 1;
        let known = |shard: &ShardId| Some((*shard, self.revision(*shard, isolation)?));
        let (at, began) = (self.revisions.keys().filter_map(known).collect(), runtime::now());
        ReadInFlight { at, is_by_lease: false, isolation, began }
    }

    /// Returns `None` if the read must be repeated, because a concurrent one has ended first and
    /// has set another revision.
    pub(super) fn end_read<T>(&mut self, in_flight: ReadInFlight, read: ReadAt<T>) -> Option<T> {
        self.began = Some(self.began.map_or(in_flight.began, |began| began.min(in_flight.began)));
        let first = read.revisions.iter().filter(|(shard, _)| !in_flight.at.contains_key(shard));
        let differs = |(shard, revision): (&ShardId, &Revision)| {
            self.revision(*shard, in_flight.isolation).is_some_and(|set| set != *revision)
        };
        if first.clone().any(differs) {
            return None;
        }
        for (&shard, &revision) in first {
            if let Entry::Vacant(unread) = self.revisions.entry(shard) {
                unread.insert(revision);
                self.leased.extend(in_flight.is_by_lease.then_some((shard, None)));
            } else if let Some(own) = self.leased.get_mut(&shard).filter(|_| !in_flight.is_by_lease)
            {
                own.get_or_insert(revision);
            }
        }
        Some(read.found)
    }
}
