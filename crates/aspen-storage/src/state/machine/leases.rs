//! The leases and pins of a state.

use std::collections::BTreeMap;

use aspen_core::access::{KeySet, LeaseOwner};
use aspen_core::{Key, LeaseId};
use async_trait::async_trait;

use crate::state::{LeaseFeed, LeaseTerms, StateError};

/// The keys of a lease.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LeasedKeys {
    /// How many there are.
    pub count: usize,
    /// The first of them, in order.
    pub keys: Vec<Key>,
}

/// The leases and pins of a state.
#[async_trait]
pub trait StateLeases: Send + Sync {
    /// Returns how many leases this replica keeps in memory.
    #[doc(hidden)]
    fn leases_in_memory(&self) -> usize {
        0
    }

    /// Returns the lease of each pin, for quotas. The default reports none.
    fn pinning_leases(&self) -> Vec<LeaseId> {
        Vec::new()
    }

    /// Counts a scope's leases: those of `owner`, and the TTLs of `keys`. A result below
    /// `exact_from` may be an upper bound. The default omits the TTLs of prepared transactions.
    async fn count_leases(
        &self,
        owner: LeaseOwner,
        keys: KeySet,
        exact_from: usize,
    ) -> Result<usize, StateError> {
        let (leases, mut count) = (self.all().await?, 0);
        if leases.len() < exact_from {
            return Ok(leases.len());
        }
        for (lease, _) in leases {
            if !lease.is_private() {
                count += usize::from(LeaseOwner::of(lease) == Some(owner));
            } else if let Some(leased) = self.leased(lease, 1).await? {
                count += leased.keys.iter().filter(|key| keys.contains(key.as_bytes())).count();
            }
        }
        Ok(count)
    }

    /// The leases that entries have granted and ended, for the component that keeps their
    /// deadlines.
    fn lease_feed(&self) -> &LeaseFeed;

    /// Returns, from memory, whether any key may have a TTL of its own.
    fn has_private(&self) -> bool;

    /// Every lease in force, by id.
    async fn all(&self) -> Result<Vec<(LeaseId, LeaseTerms)>, StateError>;

    /// The keys of a lease, at most `keys_max` of them by name; `None` when it is not in force.
    async fn leased(
        &self,
        lease: LeaseId,
        keys_max: usize,
    ) -> Result<Option<LeasedKeys>, StateError>;

    /// Returns the TTLs of leases in milliseconds, also of ended ones that a readable revision may
    /// name. `None` means unknown: a snapshot does not contain ended leases.
    async fn granted_ttls(&self, leases: Vec<LeaseId>) -> Result<Vec<Option<u64>>, StateError> {
        let in_force: BTreeMap<_, _> = self.all().await?.into_iter().collect();
        Ok(leases.iter().map(|lease| Some(in_force.get(lease)?.ttl_ms)).collect())
    }
}
