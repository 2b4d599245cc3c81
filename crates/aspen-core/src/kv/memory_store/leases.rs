//! The granted leases, and the commands that grant and end them.

use std::collections::BTreeMap;

use super::commit::Transactions;
use super::history::{History, State};
use crate::{
    Access, DELETE_RANGE_KEYS_MAX, ExpiringLease, Key, LEASE_COUNT_MAX, LEASE_KEYS_MAX, LeaseGrant,
    LeaseId, LoadId, Rejection, Reply, Revision, validate_ttl,
};

/// A granted lease: the number of its grant, and its TTL.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Granted {
    pub(super) grant: u64,
    pub(super) ttl_ms: u64,
}

/// The leases that are in force. Their keys are found in the state.
#[derive(Clone, Debug, Default)]
pub(super) struct GrantedLeases {
    pub(super) granted: BTreeMap<LeaseId, Granted>,
    grants: u64,
}

/// A lease's keys.
pub(super) fn keys_of(state: &State, lease: LeaseId) -> Vec<Key> {
    let attached = state.values().filter(|entry| entry.lease == Some(lease));
    attached.map(|entry| entry.key.clone()).collect()
}

impl GrantedLeases {
    pub(super) fn grant(&mut self, lease: LeaseId, ttl_ms: u64) -> Result<Reply, Rejection> {
        self.check_open()?;
        validate_ttl(ttl_ms)?;
        lease.validate()?;
        if lease == LeaseId::UNCHOSEN {
            return Err(Rejection::Invalid("no lease has the id 0".to_owned()));
        }
        if self.granted.contains_key(&lease) {
            return Err(Rejection::LeaseExists { lease });
        }
        if self.granted.len() == LEASE_COUNT_MAX {
            return Err(Rejection::TooManyLeases { limit: LEASE_COUNT_MAX as u64 });
        }
        self.add(lease, ttl_ms);
        Ok(Reply::LeaseGranted { lease, ttl_ms })
    }

    pub(super) fn add(&mut self, lease: LeaseId, ttl_ms: u64) {
        self.granted.insert(lease, Granted { grant: self.grants, ttl_ms });
        self.grants += 1;
    }

    /// Grants those leases anew that are in force with another TTL.
    pub(super) fn set_ttls(&mut self, grants: &[LeaseGrant]) {
        for LeaseGrant { lease, ttl_ms } in grants {
            if self.granted.get(lease).is_some_and(|granted| granted.ttl_ms != *ttl_ms) {
                self.add(*lease, *ttl_ms);
            }
        }
    }

    /// Grants every lease anew, with its whole TTL.
    pub(super) fn restart(&mut self) {
        for granted in self.granted.values_mut() {
            granted.grant = self.grants;
            self.grants += 1;
        }
    }

    /// The mark of the load that is under way.
    pub(super) fn load_mark(&self) -> Option<LeaseId> {
        // No lease has a higher id.
        self.granted.last_key_value().map(|(lease, _)| *lease).filter(|it| LoadId::is_mark(*it))
    }

    /// Refuses what others write during a load.
    pub(super) fn check_open(&self) -> Result<(), Rejection> {
        match self.load_mark() {
            Some(mark) if LoadId::resize_number(mark).is_some() => Err(Rejection::Moving),
            Some(_) => Err(crate::wording::restoring()),
            None => Ok(()),
        }
    }

    pub(super) fn revoke(
        &mut self,
        history: &mut History,
        lease: LeaseId,
        locks: &Transactions,
    ) -> Result<Reply, Rejection> {
        self.check_open()?;
        if !self.granted.contains_key(&lease) {
            return Err(Rejection::NoSuchLease { lease });
        }
        let state = history.state_at(history.revision());
        locks.check(keys_of(&state, lease).iter().map(Access::write))?;
        self.granted.remove(&lease);
        history.unpin(lease);
        let keys = delete_keys(history, &[lease]);
        Ok(Reply::LeaseRevoked { revision: history.revision(), keys })
    }

    /// Ends leases, except those that have a locked key.
    pub(super) fn expire(
        &mut self,
        history: &mut History,
        leases: &[ExpiringLease],
        locks: &Transactions,
    ) -> Reply {
        let state = history.state_at(history.revision());
        let (mut ended, mut keys) = (Vec::new(), 0);
        let is_open = self.load_mark().is_none();
        for expiring in leases.iter().filter(|_| is_open) {
            let granted = self.granted.get(&expiring.lease);
            if granted.is_none_or(|granted| granted.grant != expiring.grant) {
                continue;
            }
            let its_keys = keys_of(&state, expiring.lease);
            if locks.check(its_keys.iter().map(Access::write)).is_err() {
                continue;
            }
            keys += its_keys.len();
            if keys > DELETE_RANGE_KEYS_MAX {
                break;
            }
            self.granted.remove(&expiring.lease);
            history.unpin(expiring.lease);
            ended.push(expiring.lease);
        }
        let keys = delete_keys(history, &ended);
        Reply::LeasesExpired { revision: history.revision(), leases: ended.len() as u64, keys }
    }

    pub(super) fn pin(
        &self,
        history: &mut History,
        lease: LeaseId,
        revision: Option<Revision>,
    ) -> Result<Reply, Rejection> {
        self.check_open()?;
        lease.validate()?;
        match self.granted.contains_key(&lease) {
            false => Err(Rejection::NoSuchLease { lease }),
            true => history.pin(lease, revision).map(|revision| Reply::RevisionPinned { revision }),
        }
    }

    /// The leases after a transaction that leads to `state`, with a private lease for every key
    /// that it gave a TTL.
    pub(super) fn after_transaction(
        &self,
        state: &State,
        private: &BTreeMap<LeaseId, u64>,
    ) -> Self {
        let mut after = self.clone();
        let keys = count_keys(state);
        let is_mark = |lease: &LeaseId| LoadId::is_mark(*lease);
        after
            .granted
            .retain(|lease, _| !lease.is_private() || is_mark(lease) || keys.contains_key(lease));
        for (lease, ttl_ms) in private.iter().filter(|(lease, _)| keys.contains_key(lease)) {
            after.add(*lease, *ttl_ms);
        }
        after
    }

    /// # Errors
    /// When there are too many leases, or keys of one, and more than before.
    pub(super) fn check_limits(
        &self,
        state: &State,
        leases_before: &Self,
        state_before: &State,
    ) -> Result<(), Rejection> {
        let (before, keys) = (count_keys(state_before), count_keys(state));
        let allowed = |lease| LEASE_KEYS_MAX.max(before.get(lease).copied().unwrap_or(0));
        if let Some((lease, _)) = keys.iter().find(|(lease, count)| **count > allowed(lease)) {
            let (lease, limit) = (*lease, LEASE_KEYS_MAX as u64);
            return Err(Rejection::TooManyLeaseKeys { lease, limit });
        }
        match self.granted.len() > LEASE_COUNT_MAX.max(leases_before.granted.len()) {
            true => Err(Rejection::TooManyLeases { limit: LEASE_COUNT_MAX as u64 }),
            false => Ok(()),
        }
    }
}

fn count_keys(state: &State) -> BTreeMap<LeaseId, usize> {
    let mut keys = BTreeMap::<LeaseId, usize>::new();
    for lease in state.values().filter_map(|entry| entry.lease) {
        *keys.entry(lease).or_default() += 1;
    }
    keys
}

/// Deletes the keys of leases, at one revision; answers how many there were.
fn delete_keys(history: &mut History, leases: &[LeaseId]) -> u64 {
    let before = history.state_at(history.revision());
    let mut after = State::clone(&before);
    after.retain(|_, entry| entry.lease.is_none_or(|lease| !leases.contains(&lease)));
    let deleted = before.len() - after.len();
    history.push(history.revision().next(), &before, after);
    deleted as u64
}
