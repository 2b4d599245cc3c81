//! Ends a transaction whose lease is gone. It would otherwise retry that as a conflict.

use std::collections::BTreeSet;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use aspen_client::Client;
use aspen_core::{LeaseId, Leases, Operation, Rejection, WriteError, runtime};

use crate::problem::Result;

/// The status of a live lease involves every shard, and one of them may be down.
const LEASE_CHECK_TIMEOUT: Duration = Duration::from_secs(2);

pub(crate) struct LeaseCheck {
    leases: BTreeSet<LeaseId>,
    is_retry: AtomicBool,
}

impl LeaseCheck {
    pub(crate) fn new<'a>(writes: impl IntoIterator<Item = &'a Operation>) -> Self {
        let leases = writes.into_iter().filter_map(|write| match write {
            Operation::Put { lease, .. } => *lease,
            _ => None,
        });
        Self { leases: leases.collect(), is_retry: AtomicBool::new(false) }
    }

    /// Fails if a lease has ended. The first attempt reads nothing.
    pub(crate) async fn before_attempt(&self, client: &Client) -> Result<()> {
        if !self.is_retry.swap(true, Ordering::Relaxed) {
            return Ok(());
        }
        let checking = async {
            for &lease in &self.leases {
                if matches!(client.time_to_live(lease, false).await, Ok(None)) {
                    return Err(WriteError::not_applied(Rejection::NoSuchLease { lease }));
                }
            }
            Ok(())
        };
        Ok(runtime::timeout(LEASE_CHECK_TIMEOUT, checking).await.unwrap_or(Ok(()))?)
    }
}
