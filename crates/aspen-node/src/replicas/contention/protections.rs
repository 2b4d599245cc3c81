//! The protected reads of transactions that keep losing to writers that take no turns.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};

use aspen_core::runtime::Instant;
use aspen_core::turn::Footprint;
use aspen_core::{Access, EndpointKey, GroupId, LockMode, ReadError, Transaction, TransactionId};
use parking_lot::Mutex;
use tokio::sync::Notify;

use super::OwnedClaim;

#[derive(Default)]
pub(crate) struct Protections {
    /// Spares writes the lock while nothing is protected.
    has_any: AtomicBool,
    by_shard: Mutex<BTreeMap<GroupId, Vec<Protection>>>,
    /// Notified when a client ends a protection.
    pub(crate) ended: Notify,
}

struct Protection {
    claim: Arc<OwnedClaim>,
    expires: Instant,
}

impl Protections {
    pub(crate) fn is_empty(&self) -> bool {
        !self.has_any.load(Relaxed)
    }

    /// Adds a protection, or replaces its footprint. Returns whether it is new.
    pub(super) fn insert(
        &self,
        group: GroupId,
        claim: Arc<OwnedClaim>,
        now: Instant,
    ) -> Result<bool, ReadError> {
        self.with_shard(group, |protections| {
            protections.retain(|protection| now < protection.expires);
            let is_same = |other: &Protection| other.claim.is(claim.owner, claim.id);
            let earlier =
                protections.iter().position(is_same).map(|index| protections.remove(index));
            debug_assert!(!protections.iter().any(is_same), "a claim was protected twice");
            claim.check_room(protections.iter().map(|protection| &*protection.claim))?;
            let expires = earlier.as_ref().map_or(now + claim.hold, |earlier| earlier.expires);
            protections.push(Protection { claim, expires });
            Ok(earlier.is_none())
        })
    }

    pub(super) fn remove(&self, group: GroupId, owner: EndpointKey, id: TransactionId) {
        if !self.is_empty() {
            self.with_shard(group, |all| all.retain(|other| !other.claim.is(owner, id)));
            self.ended.notify_waiters();
        }
    }

    pub(super) fn close_group(&self, group: GroupId) {
        self.with_shard(group, Vec::clear);
    }

    /// Returns whether a write must wait, because it would invalidate protected reads.
    pub(crate) fn holds_back(
        &self,
        group: GroupId,
        writer: EndpointKey,
        write: &Transaction,
        now: Instant,
    ) -> bool {
        self.with_shard(group, |protections| {
            protections.retain(|protection| now < protection.expires);
            let claims = || protections.iter().map(|protection| &*protection.claim);
            let written = write.success.iter().chain(&write.failure).map(Access::of_operation);
            let written: Vec<_> =
                written.filter(|access| access.mode == LockMode::Exclusive).collect();
            let is_invalidated = |claim: &&OwnedClaim| {
                written.iter().any(|access| claim.footprint.reads_any(&access.span))
            };
            let mut invalidated = claims().filter(is_invalidated).peekable();
            if invalidated.peek().is_none() {
                return false;
            }
            let footprint = Footprint::of(std::iter::once(write));
            let own =
                claims().filter(|claim| claim.owner == writer && claim.footprint == footprint);
            // Protected commits go in the order of their ids, so two never wait for each other.
            // As in the queue, none of them waits for another ticket's scope.
            let Some(own) = own.min_by_key(|claim| claim.id) else { return true };
            invalidated.any(|other| {
                other.id < own.id && (other.scope.is_none() || other.scope == own.scope)
            })
        })
    }

    fn with_shard<T>(&self, group: GroupId, action: impl FnOnce(&mut Vec<Protection>) -> T) -> T {
        let mut by_shard = self.by_shard.lock();
        let mut protections = by_shard.remove(&group).unwrap_or_default();
        let result = action(&mut protections);
        if !protections.is_empty() {
            by_shard.insert(group, protections);
        }
        self.has_any.store(!by_shard.is_empty(), Relaxed);
        result
    }
}
