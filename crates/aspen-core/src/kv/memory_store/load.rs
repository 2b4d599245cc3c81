//! The model of loads.

use std::collections::BTreeMap;

use super::history::State;
use super::{Contents, MemoryStore};
use crate::{
    Access, KeyRange, KeyValue, LEASE_TTL_MS_MAX, LeaseGrant, LeaseId, LoadEntry, LoadId, LoadStep,
    LockMode, Rejection, Reply, Revision, Span,
};

impl MemoryStore {
    /// Carries out a step of a load as a group would.
    pub fn execute_load(&self, step: &LoadStep) -> Reply {
        let reply = self.contents.lock().load(step);
        self.changed.notify_waiters();
        reply
    }
}

impl Contents {
    pub(super) fn load(&mut self, step: &LoadStep) -> Reply {
        let done = step.validate().map_err(Rejection::from).and_then(|()| match step {
            LoadStep::Begin { load, range, revision } => self.begin_load(*load, range, *revision),
            LoadStep::Add { load, leases, entries } => {
                self.check_load(*load)?;
                self.add(leases, entries)
            }
            LoadStep::End { load } => self.end_load(*load),
            LoadStep::Close { load } => self.close(*load),
            LoadStep::Seal { load } => self.check_load(*load).and_then(|()| self.check_unlocked()),
            LoadStep::Advance { load, revision } => {
                self.check_load(*load).map(|()| self.advance(*revision))
            }
            LoadStep::EndLeases { load, leases } => {
                self.check_load(*load).map(|()| self.end_leases(leases))
            }
            LoadStep::Open { load, revision } => self.open(*load, *revision),
        });
        match done {
            Ok(is_repeated) => Reply::Loaded { revision: self.history.revision(), is_repeated },
            Err(rejection) => Reply::Rejected(rejection),
        }
    }

    fn begin_load(
        &mut self,
        load: LoadId,
        range: &KeyRange,
        revision: Revision,
    ) -> Result<bool, Rejection> {
        if self.leases.load_mark().is_some() {
            self.take_over(load);
            return self.check_load(load).map(|()| true);
        }
        self.check_unlocked()?;
        let state = self.history.state_at(self.history.revision());
        if let Some(key) = state.keys().find(|key| range.contains(key.as_bytes())) {
            return Err(crate::wording::not_empty(key));
        }
        if !self.history.pinned().is_empty() {
            return Err(Rejection::Invalid("a revision of the shard is pinned".to_owned()));
        }
        self.leases.add(load.mark(), LEASE_TTL_MS_MAX);
        self.history.load(revision.max(self.history.revision().next()), State::clone(&state));
        Ok(false)
    }

    /// Marks the shard for a load that may take it over.
    fn take_over(&mut self, load: LoadId) {
        if let Some(mark) = self.leases.load_mark().filter(|mark| load.supersedes(*mark)) {
            self.leases.granted.remove(&mark);
            self.leases.add(load.mark(), LEASE_TTL_MS_MAX);
        }
    }

    fn check_unlocked(&self) -> Result<bool, Rejection> {
        let span = Span::Range(KeyRange::all());
        self.transactions.check([Access { span, mode: LockMode::Exclusive }].into_iter())?;
        Ok(false)
    }

    fn close(&mut self, load: LoadId) -> Result<bool, Rejection> {
        if self.leases.load_mark() == Some(load.mark()) {
            return Ok(true);
        }
        self.take_over(load);
        if self.leases.load_mark().is_none() {
            self.leases.add(load.mark(), LEASE_TTL_MS_MAX);
        }
        self.check_load(load).map(|()| false)
    }

    fn advance(&mut self, revision: Revision) -> bool {
        let is_there = revision <= self.history.revision();
        if !is_there {
            let state = self.history.state_at(self.history.revision());
            self.history.load(revision, State::clone(&state));
        }
        is_there
    }

    fn end_leases(&mut self, leases: &[LeaseId]) -> bool {
        let state = self.history.state_at(self.history.revision());
        let has_key = |lease| state.values().any(|entry| entry.lease == Some(lease));
        let mut all_had_ended = true;
        for lease in leases.iter().filter(|lease| !LoadId::is_mark(**lease) && !has_key(**lease)) {
            all_had_ended &= self.leases.granted.remove(lease).is_none();
            self.history.unpin(*lease);
        }
        all_had_ended
    }

    fn open(&mut self, load: LoadId, revision: Revision) -> Result<bool, Rejection> {
        if self.leases.load_mark().is_none() {
            return Ok(true);
        }
        self.check_load(load)?;
        self.advance(revision);
        self.end_load(Some(load))
    }

    fn check_load(&self, load: LoadId) -> Result<(), Rejection> {
        match self.leases.load_mark() {
            Some(mark) if mark == load.mark() => Ok(()),
            Some(_) => Err(Rejection::Invalid("another load is under way".to_owned())),
            None => Err(Rejection::Invalid("the load has not begun, or has ended".to_owned())),
        }
    }

    fn add(&mut self, grants: &[LeaseGrant], entries: &[LoadEntry]) -> Result<bool, Rejection> {
        let revision = self.history.revision().next();
        let before = self.history.state_at(self.history.revision());
        let (mut after, mut leases) = (State::clone(&before), self.leases.clone());
        let mut grant = |lease: LeaseId, ttl_ms| {
            if !leases.granted.contains_key(&lease) {
                leases.add(lease, ttl_ms);
            }
        };
        grants.iter().for_each(|it| grant(it.lease, it.ttl_ms));
        let (mut private, mut is_repeated) = (BTreeMap::new(), false);
        for (place, loaded) in entries.iter().enumerate() {
            if loaded.revision() >= revision {
                return Err(Rejection::Invalid(format!("{} is from the future", loaded.key())));
            }
            if before.get(loaded.key()).is_some_and(|it| it.mod_revision >= loaded.revision()) {
                is_repeated = true;
                continue;
            }
            let LoadEntry::Put { entry, ttl_ms } = loaded else {
                after.remove(loaded.key());
                continue;
            };
            let lease = match (entry.lease, ttl_ms) {
                (None, Some(ttl_ms)) => {
                    let own = LeaseId::private(revision, place);
                    private.insert(own, *ttl_ms);
                    Some(own)
                }
                (Some(lease), Some(ttl_ms)) => {
                    grant(lease, *ttl_ms);
                    Some(lease)
                }
                (lease, None) => lease,
            };
            after.insert(entry.key.clone(), KeyValue { lease, ..entry.clone() });
        }
        let named = after.values().filter_map(|entry| entry.lease);
        if let Some(lease) =
            named.filter(|it| !it.is_private()).find(|it| !leases.granted.contains_key(it))
        {
            return Err(Rejection::NoSuchLease { lease });
        }
        let mut leases = leases.after_transaction(&after, &private);
        if self.leases.load_mark().and_then(LoadId::resize_number).is_some() {
            leases.set_ttls(grants);
        }
        leases.check_limits(&after, &self.leases, &before)?;
        self.leases = leases;
        self.history.load(revision, after);
        Ok(is_repeated)
    }

    fn end_load(&mut self, load: Option<LoadId>) -> Result<bool, Rejection> {
        let Some(mark) = self.leases.load_mark() else { return Ok(true) };
        match load {
            Some(load) => self.check_load(load)?,
            None if LoadId::resize_number(mark).is_some() => {
                return Err(Rejection::Invalid("the number of shards is being changed".to_owned()));
            }
            None => {}
        }
        self.leases.granted.remove(&mark);
        self.leases.restart();
        // Every lease has its whole TTL from now on.
        self.clock.deadlines.clear();
        Ok(false)
    }
}
