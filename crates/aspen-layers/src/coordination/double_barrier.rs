//! Double barriers, which members enter together and leave together.

use std::time::Duration;

use aspen_core::{Key, Revision, ScanRequest, Value, WatchFilter};
use aspen_txn::Transaction;

use super::CoordinationError;
use super::held_lease::HeldLease;
use super::keyspace::Keyspace;
use super::wait_queue::KeyKind;
use super::waiting::with_timeout;

/// The maximum number of members of a double barrier, chosen to fit in one page of a scan.
pub const DOUBLE_BARRIER_MEMBERS_MAX: u32 = 1_000;

const _: () = assert!(DOUBLE_BARRIER_MEMBERS_MAX <= aspen_core::SCAN_RESULTS_DEFAULT);

/// The members inside, and the key that exists once all have entered.
const MEMBERS: KeyKind = b'm';
const READY: &[u8] = b"r";

/// A barrier whose members start together, once all have entered, and finish together, once all
/// have left (ZooKeeper's recipe). A member that dies before all have entered counts as not having
/// entered yet. One that dies later counts as having left.
#[derive(Clone, Debug)]
pub struct DoubleBarrier {
    keyspace: Keyspace,
    members: u32,
}

impl DoubleBarrier {
    pub(super) fn new(keyspace: Keyspace, members: u32) -> Self {
        Self { keyspace, members }
    }

    /// Enters the barrier and waits for all members to enter. Dropping the future leaves it.
    ///
    /// # Errors
    /// [`CoordinationError::Full`] while all members are inside, or some of them have not left yet;
    /// [`CoordinationError::LeaseLost`]; see [`CoordinationError`].
    pub async fn enter(&self) -> Result<DoubleBarrierGuard, CoordinationError> {
        let lease = HeldLease::grant(&self.keyspace).await?;
        let member = self.keyspace.key(&[&[MEMBERS], &lease.id().get().to_be_bytes()]);
        let entered = async {
            self.add(&member, &lease).await?;
            self.wait_for_all().await
        };
        lease.while_held(entered).await?;
        Ok(DoubleBarrierGuard { keyspace: self.keyspace.clone(), lease, member })
    }

    /// [`DoubleBarrier::enter`] with a timeout.
    ///
    /// # Errors
    /// As [`DoubleBarrier::enter`]; [`CoordinationError::DeadlinePassed`].
    pub async fn enter_within(
        &self,
        timeout: Duration,
    ) -> Result<DoubleBarrierGuard, CoordinationError> {
        with_timeout(timeout, self.enter()).await
    }

    /// Adds a member; the last one signals that all have entered.
    async fn add(&self, member: &Key, lease: &HeldLease) -> Result<(), CoordinationError> {
        let ready = self.keyspace.key(&[READY]);
        let run = self.keyspace.coordinator.database.run(async |tx| {
            let inside = members(&self.keyspace, &tx).await?;
            if !inside.is_empty() && tx.get(&ready).await?.is_some() {
                return Err(CoordinationError::Full { members: self.members });
            }
            match inside.len() + 1 >= self.members as usize {
                true => tx.set(ready.clone(), Value::default())?,
                // Members that died inside may have left it behind.
                false => tx.delete(ready.clone())?,
            }
            tx.set_leased(member.clone(), Value::default(), lease.id())?;
            Ok(())
        });
        run.await
    }

    async fn wait_for_all(&self) -> Result<(), CoordinationError> {
        let ready = self.keyspace.range(READY);
        while let (None, revision) = self.keyspace.first(ready.clone()).await? {
            self.keyspace.wait_for_change(ready.clone(), WatchFilter::Puts, revision).await?;
        }
        Ok(())
    }
}

async fn members(keyspace: &Keyspace, tx: &Transaction) -> Result<Vec<Key>, CoordinationError> {
    let found = tx.get_range(keyspace.range(&[MEMBERS])).await?.entries;
    Ok(found.into_iter().map(|(key, _)| key).collect())
}

/// A member that has entered the barrier. Dropping it leaves without waiting for the others.
#[must_use = "dropping the guard leaves the barrier"]
pub struct DoubleBarrierGuard {
    keyspace: Keyspace,
    lease: HeldLease,
    member: Key,
}

impl DoubleBarrierGuard {
    /// Returns whether the other members are guaranteed to still count this one as inside.
    pub fn is_held(&self) -> bool {
        self.lease.is_held()
    }

    /// Waits until the other members may consider this one gone.
    pub async fn lost(&self) {
        self.lease.lost().await;
    }

    /// Leaves, and waits until all have left.
    ///
    /// # Errors
    /// [`CoordinationError::LeaseLost`] when the others did not wait for this member; see
    /// [`CoordinationError`].
    pub async fn leave(self) -> Result<(), CoordinationError> {
        let left = self.lease.while_held(self.remove()).await?;
        // The lease has no key any more, and expires if this fails.
        let Self { keyspace, lease, .. } = self;
        if let Err(error) = lease.revoke().await {
            tracing::debug!(%error, "the lease of a member that left is left to end by itself");
        }
        wait_until_all_left(&keyspace, left).await
    }

    /// Removes the member; the last one makes room for the next round.
    async fn remove(&self) -> Result<Revision, CoordinationError> {
        let run = self.keyspace.coordinator.database.run_committed(async |tx| {
            let inside = members(&self.keyspace, &tx).await?;
            if !inside.contains(&self.member) {
                return Err(CoordinationError::LeaseLost);
            }
            if inside.len() == 1 {
                tx.delete(self.keyspace.key(&[READY]))?;
            }
            tx.delete(self.member.clone())?;
            Ok(())
        });
        Ok(run.await?.revision.unwrap_or_default())
    }
}

/// Waits for the members that were inside when one left, and not for those of the next round, which
/// begins only after them.
async fn wait_until_all_left(keyspace: &Keyspace, left: Revision) -> Result<(), CoordinationError> {
    let members = ScanRequest::new(keyspace.range(&[MEMBERS]));
    loop {
        let page = keyspace.scan(members.clone()).await?;
        match page.entries.iter().find(|member| member.create_revision < left) {
            None => return Ok(()),
            Some(member) => keyspace.wait_for_delete(member, page.revision).await?,
        }
    }
}

impl std::fmt::Debug for DoubleBarrierGuard {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("DoubleBarrierGuard").field("member", &self.member).finish_non_exhaustive()
    }
}
