//! Homes of leases whose keys are in several shards.
//!
//! A lease ends at its home. Another group with keys of the lease has a lease of the same id, which
//! nobody need keep alive: before it lets that expire, its leader asks the home.

use std::sync::{Arc, OnceLock, Weak};
use std::time::Duration;

use aspen_core::{GroupId, LeaseId};
use async_trait::async_trait;

/// The group that is the home of each lease, and how to ask it.
#[async_trait]
pub trait LeaseHomes: Send + Sync {
    /// Whether a group is the home of a lease; `None` while that is unknown.
    fn is_home(&self, group: GroupId, lease: LeaseId) -> Option<bool>;

    /// How long a lease has left at its home; `None` when it has ended there, or never was.
    ///
    /// # Errors
    /// When the home cannot be asked.
    async fn remaining(&self, lease: LeaseId) -> Result<Option<Duration>, String>;

    /// Returns the TTL that a lease had at its home, if that still knows it after its end.
    ///
    /// # Errors
    /// When the home cannot be asked.
    async fn last_ttl_ms(&self, _lease: LeaseId) -> Result<Option<u64>, String> {
        Ok(None)
    }

    /// Returns whether the cluster's upgrade to this release is finished.
    fn is_upgrade_finished(&self) -> bool;

    /// Returns whether a resize has moved a group's keys away permanently.
    fn has_moved(&self, _group: GroupId) -> bool {
        false
    }
}

/// The homes, once the node has set them; without any, each group is the home of its leases. Who
/// answers may hold the host, so the host does not hold it.
pub(crate) type SharedLeaseHomes = Arc<OnceLock<Weak<dyn LeaseHomes>>>;
