//! Leases: promises with a time to live, with whose end the attached keys are deleted.
//!
//! * A lease is **granted** for a time to live (TTL) and ends when it is **revoked** or when nobody
//!   has **kept it alive** for that long. Keys are attached to it by a put and are deleted, all at
//!   one revision, when it ends.
//! * A key with a TTL of its own ([`crate::Operation::PutTtl`]) has a **private lease**, which ends
//!   as well when its key is overwritten, deleted or attached elsewhere.
//! * **Expiry is a committed command**: the leader's clock decides when to propose it, and no
//!   replica deletes anything before it is applied. A new leader does not know what the old one has
//!   promised, so it gives every shared lease its whole TTL again: a lease may live longer than its
//!   TTL, never shorter. Private leases count real time, also between leaders.
//! * A holder counts from when it *sent* its last successful keep-alive and stops before the TTL
//!   has passed since; then no two holders overlap.

mod guard;
mod request;
mod store;

use crate::access::LeaseOwner;
use crate::{
    DELETE_RANGE_KEYS_MAX, InvalidRequest, LeaseId, Revision, TRANSACTION_OPERATIONS_MAX, runtime,
};

pub use guard::LeaseGuard;
pub use request::{
    KEEP_ALIVE_LEASES_MAX, LEASE_LIST_MAX, LeaseRequest, LeaseResponse, LeaseStatus,
};
pub use store::{LeaseGrant, LeaseRevocation, Leases};

/// The minimum TTL, in milliseconds. With a shorter TTL, leases would expire during every leader
/// change, and a group would get more keep-alives than writes. A higher minimum would rule out
/// short-lived presence keys.
pub const LEASE_TTL_MS_MIN: u64 = 1_000;

/// The maximum TTL, in milliseconds: ten years. Longer-lived keys need no lease, and the limit
/// keeps deadlines from overflowing a clock.
pub const LEASE_TTL_MS_MAX: u64 = 10 * 365 * 24 * 60 * 60 * 1_000;

/// The maximum number of leases per group, including private ones. Each takes about 100 bytes of
/// memory on every replica, and as much again on the leader for its deadline. A higher limit allows
/// more keys with their own TTL, at that cost.
pub const LEASE_COUNT_MAX: usize = 1_000_000;

/// The maximum number of keys per lease. They are all deleted in one step, which blocks other
/// writes. Use a second lease for more keys.
pub const LEASE_KEYS_MAX: usize = 50_000;

/// The maximum number of leases that one command may end. The total number of keys deleted is
/// bounded by [`DELETE_RANGE_KEYS_MAX`]; leases beyond that end with the next command.
pub const EXPIRE_LEASES_MAX: usize = 1_000;

/// How many ids are drawn to find one whose home is a given shard. With 256 shards, fewer than one
/// in a million searches fail.
const LEASE_DRAWS_MAX: usize = 4_000;

const _: () = assert!(LEASE_KEYS_MAX <= DELETE_RANGE_KEYS_MAX);
const _: () = assert!(LEASE_TTL_MS_MIN < LEASE_TTL_MS_MAX);
const _: () = assert!(TRANSACTION_OPERATIONS_MAX <= 1 << PLACE_BITS);

/// Bits of a private lease's id that name its place in the transaction.
const PLACE_BITS: u32 = 14;

/// The bit of an id that only private leases have.
const PRIVATE_BIT: u64 = 1 << 63;

impl LeaseId {
    /// Asks the group's leader to pick a random id. No lease has this id.
    pub const UNCHOSEN: Self = Self::new(0);

    /// The lowest id of a private lease; clients choose ids below it.
    pub const PRIVATE_FIRST: Self = Self::new(PRIVATE_BIT);

    /// A restore of the whole store grants this lease in each closed shard, which then refuses
    /// reads too.
    pub const WHOLE_RESTORE: Self = Self::new(u64::from_be_bytes(*b"aspen/wr"));

    /// The entry of the lease table whose `ttl_ms` is the group's TTL clock. It never ends.
    pub const TTL_CLOCK: Self = Self::private(Revision::ZERO, (1 << PLACE_BITS) - 1);

    /// Returns the private lease of the key that is set by step `place` of the transaction at
    /// `revision`.
    pub const fn private(revision: Revision, place: usize) -> Self {
        Self::new(PRIVATE_BIT | (revision.get() << PLACE_BITS) | place as u64)
    }

    /// Returns whether this is the lease of a single key that has its own TTL.
    pub const fn is_private(self) -> bool {
        self.get() & PRIVATE_BIT != 0
    }

    /// Returns the revision that created a private lease, or `None` for any other.
    pub fn private_revision(self) -> Option<Revision> {
        self.is_private().then(|| Revision::new((self.get() & !PRIVATE_BIT) >> PLACE_BITS))
    }

    /// Converts a random number to an id that is neither [`LeaseId::UNCHOSEN`] nor private.
    pub const fn drawn(random: u64) -> Self {
        let id = random & !PRIVATE_BIT;
        Self::new(if id == 0 { 1 } else { id })
    }

    /// Generates random ids without an owner until `accepts` accepts one. After a few thousand
    /// attempts at most, returns the last id regardless.
    pub fn draw_until(accepts: impl Fn(Self) -> bool) -> Self {
        Self::draw_for(None, accepts)
    }

    /// Like [`LeaseId::draw_until`], among the ids of an owner.
    pub fn draw_for(owner: Option<LeaseOwner>, accepts: impl Fn(Self) -> bool) -> Self {
        let draw = || match (owner, Self::drawn(runtime::random_u64())) {
            (Some(owner), id) => owner.lease(id.get()),
            (None, id) if LeaseOwner::of(id).is_some() => Self::new(id.get() >> 1),
            (None, id) => id,
        };
        (1..LEASE_DRAWS_MAX).map(|_| draw()).find(|lease| accepts(*lease)).unwrap_or_else(draw)
    }

    /// Checks that a client may name this id in a put or choose it.
    ///
    /// # Errors
    /// Fails if the id belongs to a private lease.
    pub fn validate(self) -> Result<(), InvalidRequest> {
        match self.is_private() {
            true => Err(InvalidRequest::new(format!(
                "lease id {self} is reserved for keys with a TTL of their own; ids of leases lie \
                 below {}",
                Self::PRIVATE_FIRST
            ))),
            false => Ok(()),
        }
    }
}

/// Checks a TTL against its limits.
///
/// # Errors
/// Returns an error that names the exceeded limit.
pub fn validate_ttl(ttl_ms: u64) -> Result<(), InvalidRequest> {
    let outside = |relation: &str, limit: u64, name: &str| {
        let detail = format!("a TTL of {ttl_ms} ms is {relation} the limit of {limit} ms ({name})");
        Err(InvalidRequest::new(detail))
    };
    match ttl_ms {
        0..LEASE_TTL_MS_MIN => outside("below", LEASE_TTL_MS_MIN, "LEASE_TTL_MS_MIN"),
        ttl if ttl > LEASE_TTL_MS_MAX => outside("above", LEASE_TTL_MS_MAX, "LEASE_TTL_MS_MAX"),
        _ => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_ttl_out_of_bounds_names_the_limit() {
        let below = validate_ttl(LEASE_TTL_MS_MIN - 1).unwrap_err().to_string();
        assert!(below.contains("LEASE_TTL_MS_MIN") && below.contains("1000 ms"), "{below}");
        let above = validate_ttl(LEASE_TTL_MS_MAX + 1).unwrap_err().to_string();
        assert!(above.contains("LEASE_TTL_MS_MAX"), "{above}");
        validate_ttl(LEASE_TTL_MS_MIN).unwrap();
        validate_ttl(LEASE_TTL_MS_MAX).unwrap();
    }

    #[test]
    fn private_ids_are_apart_from_those_of_clients_and_from_each_other() {
        let first = LeaseId::private(Revision::new(7), 3);
        assert!(first.is_private());
        assert!(first.validate().is_err());
        assert_ne!(first, LeaseId::private(Revision::new(7), 4));
        let last = LeaseId::private(Revision::new(7), TRANSACTION_OPERATIONS_MAX);
        assert!(last < LeaseId::private(Revision::new(8), 0));
        for random in [0, 1, PRIVATE_BIT, u64::MAX] {
            let drawn = LeaseId::drawn(random);
            assert!(drawn != LeaseId::UNCHOSEN && drawn.validate().is_ok(), "{drawn}");
        }
    }
}
