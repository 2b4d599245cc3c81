//! A pass over the keys of a past state, before anything is restored.
//!
//! A continuous backup does not record the end of a lease, only the deletion of its keys. So a
//! state has the leases that still have a key in it, and no others.

use std::collections::{BTreeMap, BTreeSet};

use aspen_core::{KeyRange, KeyValue, LeaseId, LoadEntry};

use super::past_state::PastState;
use super::segment::SegmentReader;
use crate::{BackupError, FileBlock};

/// Stands for a key, which bounds the memory for each.
type KeyHash = [u8; 32];

/// What a state has in a range of one keyspace.
#[derive(Default)]
pub(super) struct PastKeys {
    leased: BTreeMap<KeyHash, LeaseId>,
    /// Known only for a range that is not the whole keyspace.
    pub(super) has_keys: bool,
}

impl PastKeys {
    /// Reads the files of a state; returns the shards' keys and those of the etcd keyspace. Blocks.
    pub(super) fn read(state: &PastState, range: &KeyRange) -> Result<[Self; 2], BackupError> {
        let mut found = <[Self; 2]>::default();
        // Whether each key that has changed exists in the end.
        let mut changed = BTreeMap::new();
        if *range != KeyRange::all() {
            visit_changes(state, range, |keyspace, entry| {
                changed.insert((keyspace, hash(entry)), matches!(entry, LoadEntry::Put { .. }));
            })?;
        }
        changed.iter().for_each(|((keyspace, _), exists)| found[*keyspace].has_keys |= exists);
        let mut base = state.base.open()?;
        while let Some(block) = base.next_block()? {
            let keyspace = usize::from(block.has_etcd_keys());
            let FileBlock::Keys { entries, .. } = block else { continue };
            let keys = &mut found[keyspace];
            for entry in entries.iter().filter(|entry| range.contains(entry.key().as_bytes())) {
                keys.has_keys = keys.has_keys || !changed.contains_key(&(keyspace, hash(entry)));
                keys.note_lease(entry);
            }
        }
        visit_changes(state, range, |keyspace, entry| found[keyspace].note_lease(entry))?;
        if let Some(etcd) = &state.separate_etcd {
            [found[1], _] = Self::read(etcd, range)?;
        }
        Ok(found)
    }

    pub(super) fn leases(self) -> BTreeSet<LeaseId> {
        self.leased.into_values().collect()
    }

    fn note_lease(&mut self, entry: &LoadEntry) {
        if let LoadEntry::Put { entry: KeyValue { lease: Some(lease), .. }, .. } = entry {
            self.leased.insert(hash(entry), *lease);
        } else if !self.leased.is_empty() {
            self.leased.remove(&hash(entry));
        }
    }
}

fn hash(entry: &LoadEntry) -> KeyHash {
    blake3::hash(entry.key().as_bytes()).into()
}

fn visit_changes(
    state: &PastState,
    range: &KeyRange,
    mut visit: impl FnMut(usize, &LoadEntry),
) -> Result<(), BackupError> {
    for (path, len_bytes) in &state.segments {
        let mut segment = SegmentReader::reopen(path)?;
        while let Some(records) = segment.next_records_within(*len_bytes)? {
            for (is_etcd, entries) in
                records.into_iter().filter_map(|record| state.changes(record, range))
            {
                entries.iter().for_each(|entry| visit(is_etcd.into(), entry));
            }
        }
    }
    Ok(())
}
