//! Building blocks of access control, shared by named tickets and etcd's roles.

mod key_set;

use std::num::NonZeroU64;
use std::ops::RangeInclusive;

use async_trait::async_trait;
use serde::{Deserialize, Serialize};

use crate::request::RequestError;
use crate::{LeaseId, RequestHandler, TicketId, runtime};
pub use key_set::KeySet;

/// The first bytes of a named ticket's id. The ids of other tickets are entirely random.
const NAMED: &[u8; 8] = b"named\0\0\0";

/// The first bytes of a tagged id. A random id that has them is alone with its tag, and no quota
/// of a shard rejects a first entry, so older replicas treat it the same.
const TAGGED: &[u8; 3] = b"\xa5t\xe7";

/// The first byte of the ids of leases that have an owner.
const OWNED: u32 = 0x74;

impl TicketId {
    /// Generates a random id for a new named ticket.
    pub fn new_named() -> Self {
        let mut bytes: [u8; 16] = runtime::random_bytes();
        bytes[..NAMED.len()].copy_from_slice(NAMED);
        Self::new(bytes)
    }

    /// Returns whether the ticket is valid only while the cluster's registry lists it.
    pub fn is_named(self) -> bool {
        self.as_bytes().starts_with(NAMED)
    }

    /// Returns the tag of the ticket's sessions, transactions and watches.
    pub fn tag(self) -> TicketTag {
        let [.., a, b, c, d, e] = *self.as_bytes();
        TicketTag([a, b, c, d, e])
    }
}

/// Marks the ids that a scoped ticket chooses, so that it cannot name anything of another client,
/// and so that shards can count what it holds.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct TicketTag([u8; 5]);

impl TicketTag {
    /// Returns the tag of an id, if it has one.
    pub fn of(id: &[u8]) -> Option<Self> {
        id.strip_prefix(TAGGED)?.first_chunk().copied().map(Self)
    }

    /// Overwrites the first eight bytes of an id.
    pub fn mark<const N: usize>(self, mut id: [u8; N]) -> [u8; N] {
        id.iter_mut().zip(TAGGED.iter().chain(&self.0)).for_each(|(byte, own)| *byte = *own);
        id
    }

    /// Returns the nonce that is reserved for the record of the ticket's transaction floor.
    pub fn floor_nonce(self) -> [u8; 16] {
        self.mark(*b"........(floor!)")
    }
}

/// Returns how much of a shared limit one scoped ticket may use: a quarter.
// Replicas must agree on it, so a change needs a capability.
pub const fn quota(limit: usize) -> usize {
    limit.div_ceil(4)
}

/// Serves one connection of a named ticket.
#[async_trait]
pub trait TicketHandler: RequestHandler {
    /// Returns the ticket's own limits on operations and on bytes per second.
    fn rate_limits(&self) -> (Option<NonZeroU64>, Option<NonZeroU64>);

    /// Returns whether the ticket has prefixes, and therefore [quotas](quota).
    fn is_scoped(&self) -> bool;

    /// Waits until the ticket is no longer honoured, and returns why.
    async fn ended(&self) -> RequestError;
}

/// A block of lease ids that belongs to one scope.
///
/// Because the owner is part of the id, snapshots, resizes and backups preserve it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct LeaseOwner(u32);

impl LeaseOwner {
    /// Returns the owner that the lowest 24 bits of a number select.
    pub const fn new(number: u64) -> Self {
        Self(OWNED << 24 | (number as u32 & 0xff_ffff))
    }

    /// Returns the owner of a lease, if it has one.
    pub fn of(lease: LeaseId) -> Option<Self> {
        Some(Self((lease.get() >> 32) as u32)).filter(|owner| owner.0 >> 24 == OWNED)
    }

    /// Returns the lease that the lowest 32 bits of a number select.
    pub const fn lease(self, number: u64) -> LeaseId {
        LeaseId::new((self.0 as u64) << 32 | (number as u32 as u64))
    }

    /// Returns the range of lease ids that belong to this owner.
    pub const fn leases(self) -> RangeInclusive<LeaseId> {
        self.lease(0)..=self.lease(u64::MAX)
    }
}
