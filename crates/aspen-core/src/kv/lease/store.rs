//! The interface of a store with leases.

use async_trait::async_trait;
use serde::{Deserialize, Serialize};

use crate::{Key, LeaseId, LeaseStatus, ReadError, Revision, WriteError};

/// A lease that was granted.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct LeaseGrant {
    /// Its id, chosen by the caller or at random.
    pub lease: LeaseId,
    /// Its TTL, in milliseconds.
    pub ttl_ms: u64,
}

/// A lease that was revoked.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LeaseRevocation {
    /// The revision after the revocation. If keys were deleted, it is the revision of the
    /// deletions, or [`Revision::OF_SEVERAL_SHARDS`] if they were in several shards.
    pub revision: Revision,
    /// How many keys were deleted.
    pub keys: u64,
}

/// A store with leases. In memory, embedded in a node or behind a remote cluster, the semantics and
/// limits are the same.
#[async_trait]
pub trait Leases: Send + Sync {
    /// Grants a lease exactly once, with the given id or a random one chosen by the leader.
    ///
    /// The TTL starts at some point during this call, so a holder should count from the start of
    /// the call.
    ///
    /// # Errors
    /// [`crate::Rejection::LeaseExists`], [`crate::Rejection::TooManyLeases`], `Invalid` for a TTL
    /// or id out of bounds; see [`WriteError`].
    async fn grant(&self, lease: Option<LeaseId>, ttl_ms: u64) -> Result<LeaseGrant, WriteError>;

    /// Grants a lease with a random id for keys in the partition of `key`. In a sharded store, the
    /// lease is cheapest if all of its keys are in that partition.
    ///
    /// # Errors
    /// As [`Leases::grant`].
    async fn grant_for(&self, key: &Key, ttl_ms: u64) -> Result<LeaseGrant, WriteError> {
        let _ = key;
        self.grant(None, ttl_ms).await
    }

    /// Resets leases to their full TTL, starting at some point during this call. Returns each
    /// lease's TTL in milliseconds, in the same order, or `None` for a lease that has ended.
    ///
    /// # Errors
    /// See [`ReadError`]. After any error, some of the leases may have been kept alive.
    async fn keep_alive(&self, leases: Vec<LeaseId>) -> Result<Vec<Option<u64>>, ReadError>;

    /// Ends a lease and deletes its keys, exactly once and at one revision of each shard.
    ///
    /// # Errors
    /// [`crate::Rejection::NoSuchLease`]; see [`WriteError`].
    async fn revoke(&self, lease: LeaseId) -> Result<LeaseRevocation, WriteError>;

    /// Returns a lease's remaining time and, if requested, its keys. Returns `None` if the lease
    /// does not exist.
    ///
    /// # Errors
    /// See [`ReadError`].
    async fn time_to_live(
        &self,
        lease: LeaseId,
        with_keys: bool,
    ) -> Result<Option<LeaseStatus>, ReadError>;

    /// Returns the TTLs of leases, including private ones, in milliseconds and in the same order.
    /// The TTL of a lease that has ended is `None`. This does not extend the leases.
    ///
    /// # Errors
    /// See [`ReadError`].
    async fn ttls(&self, leases: Vec<LeaseId>) -> Result<Vec<Option<u64>>, ReadError> {
        let mut ttls = Vec::with_capacity(leases.len());
        for lease in leases {
            ttls.push(self.time_to_live(lease, false).await?.map(|status| status.ttl_ms));
        }
        Ok(ttls)
    }

    /// Like [`Leases::ttls`], which is the default, but may add the time that private leases have
    /// served; see [`crate::expiry::KeyTtl::Aged`].
    ///
    /// # Errors
    /// See [`ReadError`].
    async fn aged_ttls(&self, leases: Vec<LeaseId>) -> Result<Vec<Option<u64>>, ReadError> {
        self.ttls(leases).await
    }

    /// Returns the TTLs of the leases that keys had up to `revision`, also of those that have ended
    /// since. A TTL is `None` if no replica knows it. The result is `None` if the store keeps no
    /// ended leases, which is the default.
    ///
    /// # Errors
    /// See [`ReadError`].
    async fn granted_ttls(
        &self,
        _leases: Vec<LeaseId>,
        _revision: Revision,
    ) -> Result<Option<Vec<Option<u64>>>, ReadError> {
        Ok(None)
    }

    /// Lists all leases by id, excluding private ones.
    ///
    /// # Errors
    /// See [`ReadError`].
    async fn list(&self) -> Result<Vec<LeaseId>, ReadError>;
}
