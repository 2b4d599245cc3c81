//! The expiry of leases by the clock, at the next use of the store.

use std::collections::BTreeMap;
use std::time::Duration;

use async_trait::async_trait;
use parking_lot::MutexGuard;

use super::leases::keys_of;
use super::{Contents, MemoryStore, refused};
use crate::expiry::KeyTtl;
use crate::runtime::{self, BootInstant};
use crate::{
    Access, Consistency, ExpiringLease, KeyRange, LeaseGrant, LeaseId, LeaseRevocation,
    LeaseStatus, Leases, Pins, READ_KEYS_MAX, ReadError, Reply, Revision, SCAN_BYTES_MAX,
    WriteError, validate_ttl,
};

/// The deadlines of the leases that expire by the clock.
#[derive(Clone, Debug, Default)]
pub(super) struct LeaseClock {
    pub(super) deadlines: BTreeMap<LeaseId, BootInstant>,
}

impl MemoryStore {
    /// Starts clock-based expiry for every lease that was granted directly, as a group would grant
    /// it. Each lease starts with its full TTL.
    pub fn start_lease_clocks(&self) {
        self.up_to_date().start_clocks();
    }

    /// The contents, without what has expired.
    pub(super) fn up_to_date(&self) -> MutexGuard<'_, Contents> {
        let mut contents = self.contents.lock();
        contents.expire_due();
        contents
    }
}

impl Contents {
    fn expire_due(&mut self) {
        if self.leases.load_mark().is_some() {
            return;
        }
        let now = BootInstant::now();
        let due =
            |(lease, deadline): (&LeaseId, &BootInstant)| (*deadline <= now).then_some(*lease);
        let due: Vec<LeaseId> = self.clock.deadlines.iter().filter_map(due).collect();
        for lease in due {
            if let Some(granted) = self.leases.granted.get(&lease) {
                let expiring = ExpiringLease { lease, grant: granted.grant };
                self.leases.expire(&mut self.history, &[expiring], &self.transactions);
            }
            // A lease with a locked key stays in force, and is due again at the next use.
            if !self.leases.granted.contains_key(&lease) {
                self.clock.deadlines.remove(&lease);
            }
        }
    }

    /// Gives a deadline to every new lease, and drops those of leases that have ended.
    pub(super) fn start_clocks(&mut self) {
        let now = BootInstant::now();
        let Self { leases, clock, .. } = self;
        clock.deadlines.retain(|lease, _| leases.granted.contains_key(lease));
        for (lease, granted) in &leases.granted {
            let deadline = now + Duration::from_millis(lifetime_ms(granted.ttl_ms));
            clock.deadlines.entry(*lease).or_insert(deadline);
        }
    }

    fn keep_alive(&mut self, lease: LeaseId) -> Option<u64> {
        let ttl_ms = lifetime_ms(self.leases.granted.get(&lease)?.ttl_ms);
        self.clock.deadlines.insert(lease, BootInstant::now() + Duration::from_millis(ttl_ms));
        Some(ttl_ms)
    }

    fn status(&self, lease: LeaseId, with_keys: bool) -> Option<LeaseStatus> {
        let ttl_ms = lifetime_ms(self.leases.granted.get(&lease)?.ttl_ms);
        let deadline = self.clock.deadlines.get(&lease);
        let remaining = deadline.map(|at| at.saturating_duration_since(BootInstant::now()));
        let remaining_ms = remaining.map_or(ttl_ms, |left| left.as_millis() as u64);
        let mut keys = keys_of(&self.history.state_at(self.history.revision()), lease);
        let keys_attached = keys.len() as u64;
        let mut bytes = 0;
        keys.truncate(if with_keys { READ_KEYS_MAX } else { 0 });
        keys.retain(|key| {
            bytes += key.as_bytes().len();
            bytes <= SCAN_BYTES_MAX
        });
        Some(LeaseStatus { lease, ttl_ms, remaining_ms, keys_attached, keys })
    }
}

fn lifetime_ms(ttl_ms: u64) -> u64 {
    KeyTtl::decode(ttl_ms).remaining_ms(runtime::unix_time_ms())
}

#[async_trait]
impl Leases for MemoryStore {
    async fn grant(&self, lease: Option<LeaseId>, ttl_ms: u64) -> Result<LeaseGrant, WriteError> {
        validate_ttl(ttl_ms)?;
        let chosen = lease.filter(|lease| *lease != LeaseId::UNCHOSEN);
        let lease = chosen.unwrap_or_else(|| LeaseId::drawn(runtime::random_u64()));
        lease.validate()?;
        let mut contents = self.up_to_date();
        let reply = contents.leases.grant(lease, ttl_ms).unwrap_or_else(Reply::Rejected);
        contents.start_clocks();
        match reply {
            Reply::LeaseGranted { lease, ttl_ms } => Ok(LeaseGrant { lease, ttl_ms }),
            other => Err(refused(other)),
        }
    }

    async fn keep_alive(&self, leases: Vec<LeaseId>) -> Result<Vec<Option<u64>>, ReadError> {
        let mut contents = self.up_to_date();
        Ok(leases.into_iter().map(|lease| contents.keep_alive(lease)).collect())
    }

    async fn revoke(&self, lease: LeaseId) -> Result<LeaseRevocation, WriteError> {
        drop(self.up_to_date());
        match self.revoke_lease(lease) {
            Reply::LeaseRevoked { revision, keys } => Ok(LeaseRevocation { revision, keys }),
            other => Err(refused(other)),
        }
    }

    async fn time_to_live(
        &self,
        lease: LeaseId,
        with_keys: bool,
    ) -> Result<Option<LeaseStatus>, ReadError> {
        let contents = self.up_to_date();
        if with_keys {
            let all = std::iter::once(Access::read_range(&KeyRange::all()));
            contents.check_locks(Consistency::Linearizable, all)?;
        }
        Ok(contents.status(lease, with_keys))
    }

    async fn ttls(&self, leases: Vec<LeaseId>) -> Result<Vec<Option<u64>>, ReadError> {
        let contents = self.up_to_date();
        let ttl_of = |lease| contents.leases.granted.get(lease).map(|granted| granted.ttl_ms);
        Ok(leases.iter().map(ttl_of).collect())
    }

    async fn list(&self) -> Result<Vec<LeaseId>, ReadError> {
        let contents = self.up_to_date();
        Ok(contents.leases.granted.range(..LeaseId::PRIVATE_FIRST).map(|it| *it.0).collect())
    }
}

#[async_trait]
impl Pins for MemoryStore {
    async fn pin(
        &self,
        lease: LeaseId,
        revision: Option<Revision>,
    ) -> Result<Revision, WriteError> {
        lease.validate()?;
        drop(self.up_to_date());
        match self.pin_revision(lease, revision) {
            Reply::RevisionPinned { revision } => Ok(revision),
            other => Err(refused(other)),
        }
    }
}
