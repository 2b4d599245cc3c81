//! A pass over the keys of a past state, before anything is restored.
//!
//! A continuous backup does not record the end of a lease, only the deletion of its keys. So a
//! state has the leases that still have a key in it, and no others.

use std::collections::{BTreeMap, BTreeSet};

use aspen_core::{Key, KeyRange, LeaseId, LoadEntry, Revision, ShardId, Value};

use crate::follow::layout::directory::{BaseFile, BaseReader};
use crate::follow::layout::segment::{ChangeRecord, Revisions, includes};
use crate::follow::{PastMoment, PastState};
use crate::{BackupError, ETCD_SHARD, FileBlock, Location};

/// How many keys of a range are tracked to show that it is not empty.
const SAMPLE_KEYS: usize = 100_000;

/// How many changes a [`Survey`] holds between two cuts before it gives up.
const PENDING_CHANGES_MAX: usize = 1 << 20;

/// Stands for a key, which bounds the memory for each.
type KeyHash = [u8; 32];

/// What a restore needs to know about the keys of a state.
#[derive(Clone)]
pub(crate) struct KeyQuery {
    pub(crate) range: KeyRange,
    /// The shards' keys to keep with their values.
    pub(crate) extract: Option<KeyRange>,
    pub(crate) finds_leases: bool,
}

impl KeyQuery {
    pub(crate) fn of(range: &KeyRange) -> Self {
        Self { range: range.clone(), extract: None, finds_leases: true }
    }
}

/// The answer to a [`KeyQuery`].
pub(crate) struct PastKeys {
    query: KeyQuery,
    sample_max: usize,
    /// The shards, and the etcd keyspace.
    keyspaces: [KeyspaceKeys; 2],
    pub(crate) extracted: BTreeMap<Key, Value>,
}

#[derive(Default)]
struct KeyspaceKeys {
    leased: BTreeMap<KeyHash, LeaseId>,
    /// Existing keys of the range: all of them, unless `has_more`.
    sample: BTreeSet<KeyHash>,
    has_more: bool,
}

/// The part of a put or a deletion that a query needs.
struct KeyChange {
    shard: ShardId,
    revision: Revision,
    /// `None` outside the range.
    key: Option<KeyHash>,
    exists: bool,
    lease: Option<LeaseId>,
    extracted: Option<Box<LoadEntry>>,
}

impl PastKeys {
    fn new(query: &KeyQuery, sample_max: usize) -> Self {
        let sample_max = if query.range == KeyRange::all() { 0 } else { sample_max };
        let (keyspaces, extracted) = Default::default();
        Self { query: query.clone(), sample_max, keyspaces, extracted }
    }

    /// Reads and verifies a single backup. Blocks.
    pub(crate) fn read_file(
        file: &Location,
        query: &KeyQuery,
    ) -> Result<(PastState, Self), BackupError> {
        let (base, reader) = BaseFile::read(file)?;
        Ok((PastState::of_base(&base), Survey::of_base(&base, reader, query)?.keys))
    }

    /// Reads and verifies the files of a state. Blocks.
    pub(crate) fn read(state: &PastState, query: &KeyQuery) -> Result<Self, BackupError> {
        let mut keys = Self::new(query, SAMPLE_KEYS).with_files_of(state)?;
        if !keys.is_conclusive() {
            keys = Self::new(query, usize::MAX).with_files_of(state)?;
        }
        if let Some(etcd) = &state.separate_etcd {
            [keys.keyspaces[1], _] = Self::read(etcd, query)?.keyspaces;
        }
        Ok(keys)
    }

    fn with_files_of(mut self, state: &PastState) -> Result<Self, BackupError> {
        self.add_base(&state.base, state.reopen_base()?)?;
        for records in state.records() {
            for (shard, entries) in records?.into_iter().filter_map(|record| state.changes(record))
            {
                entries.iter().for_each(|entry| self.apply(self.change(shard, entry)));
            }
        }
        Ok(self)
    }

    fn add_base(&mut self, base: &BaseFile, mut reader: BaseReader) -> Result<(), BackupError> {
        while let Some(block) = reader.next_block().map_err(|error| error.in_file(&base.path))? {
            let FileBlock::Keys { shard, entries } = block else { continue };
            for entry in &entries {
                // Most keys change nothing, and need no hash.
                let is_leased =
                    matches!(entry, LoadEntry::Put { entry, .. } if entry.lease.is_some());
                let is_sampled = !self.keyspaces[usize::from(shard == ETCD_SHARD)].has_more;
                if is_leased || is_sampled || self.extracts(shard, entry) {
                    self.apply(self.change(shard, entry));
                }
            }
        }
        Ok(())
    }

    fn extracts(&self, shard: ShardId, entry: &LoadEntry) -> bool {
        let range = self.query.extract.as_ref().filter(|_| shard != ETCD_SHARD);
        range.is_some_and(|range| range.contains(entry.key().as_bytes()))
    }

    fn change(&self, shard: ShardId, entry: &LoadEntry) -> KeyChange {
        let put = if let LoadEntry::Put { entry, .. } = entry { Some(entry) } else { None };
        let key = entry.key().as_bytes();
        KeyChange {
            shard,
            revision: entry.revision(),
            key: self.query.range.contains(key).then(|| blake3::hash(key).into()),
            exists: put.is_some(),
            lease: put.and_then(|put| put.lease).filter(|_| self.query.finds_leases),
            extracted: self.extracts(shard, entry).then(|| Box::new(entry.clone())),
        }
    }

    fn apply(&mut self, change: KeyChange) {
        match change.extracted.map(|entry| *entry) {
            Some(LoadEntry::Put { entry, .. }) => {
                drop(self.extracted.insert(entry.key, entry.value))
            }
            Some(deleted) => drop(self.extracted.remove(deleted.key())),
            None => {}
        }
        let Some(key) = change.key else { return };
        let keys = &mut self.keyspaces[usize::from(change.shard == ETCD_SHARD)];
        match change.lease {
            Some(lease) => keys.leased.insert(key, lease),
            None => keys.leased.remove(&key),
        };
        if !change.exists {
            keys.sample.remove(&key);
        } else if keys.sample.len() < self.sample_max {
            keys.sample.insert(key);
        } else {
            keys.has_more = true;
        }
    }

    /// Returns false if all sampled keys were deleted, and others may be left.
    fn is_conclusive(&self) -> bool {
        self.sample_max == 0
            || self.keyspaces.iter().all(|keys| !keys.has_more || !keys.sample.is_empty())
    }

    /// Returns whether the range has keys. The whole keyspace counts as having some.
    pub(crate) fn has_keys(&self, is_etcd: bool) -> bool {
        self.sample_max == 0 || !self.keyspaces[usize::from(is_etcd)].sample.is_empty()
    }

    /// Returns the leases of the shards, and those of the etcd keyspace.
    pub(crate) fn leases(self) -> [BTreeSet<LeaseId>; 2] {
        self.keyspaces.map(|keys| keys.leased.into_values().collect())
    }
}

/// Answers a query during the search for a state, which saves downloading its files once more.
pub(crate) struct Survey {
    keys: PastKeys,
    base: Revisions,
    /// The revisions up to which `keys` has the changes.
    applied: Revisions,
    /// The first and the last segment that those came from.
    segments: Option<(u64, u64)>,
    /// Later changes with their segments, which wait for a cut. `None` after too many.
    pending: Option<Vec<(u64, KeyChange)>>,
}

impl Survey {
    /// Reads a base to its end, which verifies it.
    pub(crate) fn of_base(
        base: &BaseFile,
        reader: BaseReader,
        query: &KeyQuery,
    ) -> Result<Self, BackupError> {
        let mut keys = PastKeys::new(query, SAMPLE_KEYS);
        keys.add_base(base, reader)?;
        let base = base.header.revisions.clone();
        let pending = query.finds_leases.then(Vec::new);
        Ok(Self { keys, applied: base.clone(), base, segments: None, pending })
    }

    pub(crate) fn add(&mut self, segment: u64, record: &ChangeRecord, moment: &PastMoment) {
        let Some(pending) = &mut self.pending else { return };
        match record {
            ChangeRecord::Changes { entries, .. }
                if pending.len() + entries.len() > PENDING_CHANGES_MAX =>
            {
                self.pending = None
            }
            ChangeRecord::Changes { shard, entries, .. } => {
                let Some(base) = self.base.get(shard) else { return };
                let later = entries.iter().filter(|entry| entry.revision() > *base);
                pending.extend(later.map(|entry| (segment, self.keys.change(*shard, entry))));
            }
            ChangeRecord::Cut { time_ms, revisions } if moment.admits(*time_ms, revisions) => {
                self.advance(revisions)
            }
            ChangeRecord::Cut { .. } | ChangeRecord::Credentials(_) => {}
        }
    }

    fn advance(&mut self, revisions: &Revisions) {
        let Some(pending) = self.pending.as_mut().filter(|_| includes(revisions, &self.applied))
        else {
            return;
        };
        let is_due = |(_, change): &mut (u64, KeyChange)| {
            Some(&change.revision) <= revisions.get(&change.shard)
        };
        for (segment, change) in pending.extract_if(.., is_due) {
            let (first, last) = self.segments.unwrap_or((segment, segment));
            self.segments = Some((first.min(segment), last.max(segment)));
            self.keys.apply(change);
        }
        self.applied.clone_from(revisions);
    }

    /// Returns the answer, if it was built from exactly the changes that lead to `state`.
    pub(crate) fn finish(mut self, state: &PastState) -> Option<PastKeys> {
        self.advance(&state.revisions);
        let is_needed = |number| state.segments.iter().any(|(segment, _)| segment.number == number);
        let is_exact = self.applied == state.revisions
            && self.segments.is_none_or(|(first, last)| is_needed(first) && is_needed(last));
        (is_exact && state.separate_etcd.is_none() && self.keys.is_conclusive())
            .then_some(self.keys)
    }
}
