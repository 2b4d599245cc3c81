//! Writing of a backup's leases, keys and changes into a closed store.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use aspen_core::{Key, LOAD_LEASES_MAX, LeaseGrant, LeaseId, LoadEntry, ShardId};
use futures_util::future::try_join_all;

use crate::BackupError;
use crate::loader::Loader;

/// How many bytes of changes are gathered while the previous ones are written.
const ROUND_BYTES: usize = 4 * 1024 * 1024;

pub(crate) struct RestoreWriter {
    loader: Arc<Loader>,
    /// The only leases to load, if not all.
    wanted: Option<BTreeSet<LeaseId>>,
    /// Leases that their home has, or is about to get.
    homed: BTreeSet<LeaseId>,
    /// Those that it is about to get.
    homeless: BTreeMap<ShardId, Vec<LeaseGrant>>,
    /// The newest change of each key since the last round.
    changed: BTreeMap<Key, LoadEntry>,
    changed_bytes: usize,
}

impl RestoreWriter {
    pub(crate) fn new(loader: Arc<Loader>) -> Self {
        let (homed, homeless, changed, changed_bytes) = Default::default();
        Self { loader, wanted: None, homed, homeless, changed, changed_bytes }
    }

    /// Loads no other leases. Later changes must replace or delete the keys of the others.
    pub(crate) fn with_only(self, leases: BTreeSet<LeaseId>) -> Self {
        Self { wanted: Some(leases), ..self }
    }

    fn is_wanted(&self, lease: LeaseId) -> bool {
        self.wanted.as_ref().is_none_or(|wanted| wanted.contains(&lease))
    }

    /// Loads leases into their homes.
    pub(crate) async fn leases(&mut self, mut leases: Vec<LeaseGrant>) -> Result<(), BackupError> {
        leases.retain(|grant| self.is_wanted(grant.lease));
        for grant in leases.into_iter().filter(|grant| self.homed.insert(grant.lease)) {
            let home = self.loader.store.router().shard_for_lease(grant.lease);
            let waiting = self.homeless.entry(home).or_default();
            waiting.push(grant);
            if waiting.len() == LOAD_LEASES_MAX {
                self.loader.grant(home, &std::mem::take(waiting)).await?;
            }
        }
        Ok(())
    }

    /// Loads keys in ascending order, each of which comes once.
    pub(crate) async fn keys(&mut self, mut entries: Vec<LoadEntry>) -> Result<(), BackupError> {
        for entry in &mut entries {
            if let LoadEntry::Put { entry, ttl_ms } = entry
                && entry.lease.take_if(|lease| !self.is_wanted(*lease)).is_some()
            {
                *ttl_ms = None;
            }
        }
        self.leases(entries.iter().filter_map(shared_lease).collect()).await?;
        self.loader.add_all(entries).await
    }

    /// Loads changes after all keys. A later change of a key replaces an earlier one.
    pub(crate) async fn changes(&mut self, entries: Vec<LoadEntry>) -> Result<(), BackupError> {
        for entry in entries {
            self.changed_bytes += entry.len_bytes();
            self.changed.insert(entry.key().clone(), entry);
        }
        if self.changed_bytes >= ROUND_BYTES { self.write_round().await } else { Ok(()) }
    }

    async fn write_round(&mut self) -> Result<(), BackupError> {
        // A shard remembers no deletion, so a key must not arrive after its own.
        self.loader.settle().await?;
        self.changed_bytes = 0;
        let round = std::mem::take(&mut self.changed);
        self.keys(round.into_values().collect()).await
    }

    /// Writes what is still waiting, and waits for everything.
    pub(crate) async fn flush(&mut self) -> Result<(), BackupError> {
        self.write_round().await?;
        let homeless = std::mem::take(&mut self.homeless);
        try_join_all(homeless.iter().map(|(home, it)| self.loader.grant(*home, it))).await?;
        self.loader.settle().await
    }
}

/// Returns the lease of a key, unless it is private.
fn shared_lease(entry: &LoadEntry) -> Option<LeaseGrant> {
    let LoadEntry::Put { entry, ttl_ms: Some(ttl_ms) } = entry else { return None };
    entry.lease.map(|lease| LeaseGrant { lease, ttl_ms: *ttl_ms })
}
