//! The leases of a past state.
//!
//! A continuous backup does not record the end of a lease, only the deletion of its keys. So a
//! state has the leases that still have a key in it, and no others.

use std::collections::{BTreeMap, BTreeSet};

use aspen_core::{KeyRange, KeyValue, LeaseId, LoadEntry};

use super::past_state::PastState;
use super::segment::SegmentReader;
use crate::{BackupError, FileBlock};

/// Reads the files of a state, and returns the leases of its keys in a range. Blocks.
pub(super) fn leases_with_keys(
    state: &PastState,
    range: &KeyRange,
) -> Result<BTreeSet<LeaseId>, BackupError> {
    // By the hash of the key, which bounds the memory for each.
    let mut leased = BTreeMap::<[u8; 32], LeaseId>::new();
    let mut note = |entry: &LoadEntry| {
        let hash = || *blake3::hash(entry.key().as_bytes()).as_bytes();
        match entry {
            LoadEntry::Put { entry, .. } if !range.contains(entry.key.as_bytes()) => {}
            LoadEntry::Put { entry: KeyValue { lease: Some(lease), .. }, .. } => {
                leased.insert(hash(), *lease);
            }
            _ if leased.is_empty() => {}
            _ => drop(leased.remove(&hash())),
        }
    };
    let mut base = state.base.open()?;
    while let Some(block) = base.next_block()? {
        if let FileBlock::Keys { entries, .. } = block {
            entries.iter().for_each(&mut note);
        }
    }
    for (path, len_bytes) in &state.segments {
        let mut segment = SegmentReader::reopen(path)?;
        while let Some(records) = segment.next_records_within(*len_bytes)? {
            state.changes(records, range).iter().for_each(&mut note);
        }
    }
    Ok(leased.into_values().collect())
}
