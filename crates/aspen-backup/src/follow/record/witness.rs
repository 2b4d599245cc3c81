//! Comparisons of a backup with the store's own history.
//!
//! A store that was rolled back reuses revisions for other changes, and keeps its identity. Only
//! its contents at those revisions tell the two histories apart.

mod recent_changes;

use std::cmp::Reverse;
use std::collections::BTreeMap;

use aspen_core::{
    Consistency, Key, KeyRange, KeyValue, LoadEntry, ReadError, ReadRequest, Revision,
    SCAN_RESULTS_MAX, ScanRequest, ShardId,
};
use futures_util::future::try_join_all;

use self::recent_changes::{COMPARED_CHANGES, RecentChanges};
use super::readable::unless_lost;
use crate::follow::in_background;
use crate::follow::layout::directory::BaseFile;
use crate::follow::layout::segment::{ChangeRecord, Revisions};
use crate::{BackupError, FileBlock, StoreShard, StoreShards};

/// How many of each shard's most recently changed keys are compared after an interruption.
const COMPARED_KEYS: usize = 512;

/// The same for a restore point that directly follows another.
const SPOT_CHECK_KEYS: usize = 8;

/// Fewer keys are compared if they are larger than this on average, with their values.
const COMPARED_BYTES_PER_KEY: usize = 4 * 1024;

/// Comparing a larger base would delay the backup about as long as replacing it.
const COMPARED_BASE_BYTES: u64 = 8 * 1024 * 1024;

/// Whether the store's history includes a backup. Of several results, the greatest counts.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Lineage {
    Same,
    Unknown,
    Forked,
}

#[derive(Clone, Copy)]
struct LastChange {
    revision: Revision,
    /// `None` for a deletion.
    digest: Option<u64>,
    len_bytes: usize,
}

/// Keys are copied, because a [`Key`] may keep a whole message alive.
type LastChanges = BTreeMap<Vec<u8>, LastChange>;

#[derive(Clone, Default)]
struct ShardSample {
    /// These reach further back if a few keys change often, and outlast compaction.
    keys: LastChanges,
    changes: RecentChanges,
}

/// The most recently changed keys at a position.
#[derive(Clone)]
struct KeySample {
    position: Revisions,
    shards: BTreeMap<ShardId, ShardSample>,
}

/// The most recent changes of a chain.
pub(crate) struct Witness {
    at_cut: KeySample,
    /// Kept apart, because these may already come from the other history.
    since_cut: KeySample,
}

impl Witness {
    pub(crate) fn new(position: Revisions) -> Self {
        let empty = KeySample { position, shards: BTreeMap::new() };
        Self { at_cut: empty.clone(), since_cut: empty }
    }

    /// Returns whether it knows no change before the last cut.
    pub(crate) fn is_empty(&self) -> bool {
        self.at_cut.shards.is_empty()
    }

    pub(crate) fn knows_every_shard(&self) -> bool {
        let KeySample { position, shards } = &self.at_cut;
        position
            .iter()
            .all(|(shard, revision)| *revision == Revision::ZERO || shards.contains_key(shard))
    }

    pub(crate) fn position_at_cut(&self) -> &Revisions {
        &self.at_cut.position
    }

    pub(crate) fn note(&mut self, record: &ChangeRecord) {
        record.advance(&mut self.since_cut.position);
        match record {
            ChangeRecord::Changes { shard, entries, .. } => {
                let mut sample = ShardSample::default();
                for (key, change) in entries.iter().map(last_change) {
                    sample.changes.add(&key, change);
                    sample.keys.insert(key, change);
                }
                self.since_cut.add(*shard, sample);
            }
            ChangeRecord::Cut { .. } => {
                self.at_cut.position.clone_from(&self.since_cut.position);
                for (shard, changes) in std::mem::take(&mut self.since_cut.shards) {
                    self.at_cut.add(shard, changes);
                }
            }
            ChangeRecord::Credentials(_) => {}
        }
    }

    /// Adds the changes of the preceding segment.
    pub(crate) fn prepend(&mut self, earlier: Self) {
        for (shard, changes) in std::mem::replace(&mut self.at_cut.shards, earlier.at_cut.shards) {
            self.at_cut.add(shard, changes);
        }
    }

    pub(crate) async fn compare(&self, store: &StoreShards) -> Result<Lineage, BackupError> {
        let at_cut = self.at_cut.compare(store, COMPARED_KEYS, &Revisions::new()).await?;
        Ok(at_cut.max(self.since_cut.compare(store, COMPARED_KEYS, &Revisions::new()).await?))
    }

    /// Compares a few keys of the shards that have moved on since the last cut.
    pub(crate) async fn spot_check(
        &self,
        store: &StoreShards,
        current: &Revisions,
    ) -> Result<Lineage, BackupError> {
        self.at_cut.compare(store, SPOT_CHECK_KEYS, current).await
    }
}

impl KeySample {
    fn add(&mut self, shard: ShardId, later: ShardSample) {
        let sample = self.shards.entry(shard).or_default();
        sample.changes.append(later.changes);
        let changes = &mut sample.keys;
        changes.extend(later.keys);
        if changes.len() > 2 * COMPARED_KEYS {
            let kept = newest_first(changes).take(COMPARED_KEYS);
            *changes = kept.map(|(key, change)| (key.clone(), *change)).collect();
        }
    }

    /// Skips the shards that are at their revision in `skipped`.
    async fn compare(
        &self,
        store: &StoreShards,
        keys_max: usize,
        skipped: &Revisions,
    ) -> Result<Lineage, BackupError> {
        let mut reads = Vec::new();
        for (shard, revision) in &self.position {
            let Some(group) = store.group(*shard) else { return Ok(Lineage::Unknown) };
            if let Some(sample) = self.shards.get(shard)
                && skipped.get(shard) != Some(revision)
            {
                reads.push(sample.compare(&**group, *revision, keys_max));
            }
        }
        Ok(try_join_all(reads).await?.into_iter().max().unwrap_or(Lineage::Same))
    }
}

impl ShardSample {
    async fn compare(
        &self,
        group: &dyn StoreShard,
        revision: Revision,
        keys_max: usize,
    ) -> Result<Lineage, BackupError> {
        let of_keys = compare_keys(group, &self.keys, revision, keys_max).await?;
        if of_keys != Lineage::Same {
            return Ok(of_keys);
        }
        // A deleted key is also absent from a history that never had it.
        let ends_with_put =
            newest_first(&self.keys).next().is_some_and(|(_, change)| change.digest.is_some());
        let is_spot_check = keys_max == SPOT_CHECK_KEYS;
        let mut compared = newest_first(&self.keys).take(keys_max);
        if is_spot_check && compared.all(|(_, change)| change.digest.is_some()) {
            return Ok(Lineage::Same);
        }
        let changes_max = if is_spot_check { keys_max } else { COMPARED_CHANGES };
        let bytes_max = keys_max * COMPARED_BYTES_PER_KEY;
        let of_changes = self.changes.compare(group, changes_max, bytes_max).await?;
        Ok(of_changes.unwrap_or(if ends_with_put { Lineage::Same } else { Lineage::Unknown }))
    }
}

/// Within a revision, puts come first.
fn newest_first(changes: &LastChanges) -> std::vec::IntoIter<(&Vec<u8>, &LastChange)> {
    let mut sorted: Vec<_> = changes.iter().collect();
    sorted.sort_by_key(|(_, change)| Reverse((change.revision, change.digest.is_some())));
    sorted.into_iter()
}

async fn compare_keys(
    group: &dyn StoreShard,
    changes: &LastChanges,
    revision: Revision,
    keys_max: usize,
) -> Result<Lineage, BackupError> {
    let (mut keys, mut expected, mut bytes) = (Vec::new(), Vec::new(), 0);
    for (key, change) in newest_first(changes).take(keys_max) {
        // A crash has left part of a revision.
        if change.revision > revision {
            return Ok(Lineage::Unknown);
        }
        keys.push(Key::new(key.clone()).map_err(|error| BackupError::Bug(error.to_string()))?);
        expected.push(change.digest);
        bytes += change.len_bytes;
        if bytes >= keys_max * COMPARED_BYTES_PER_KEY {
            break;
        }
    }
    let request = ReadRequest { keys, consistency: Consistency::AtRevision(revision) };
    let values = match group.read(request).await {
        Err(ReadError::Compacted { .. } | ReadError::Invalid(_)) => return Ok(Lineage::Unknown),
        reply => reply?.values,
    };
    let is_same = values.iter().map(|entry| entry.as_ref().map(digest)).eq(expected);
    Ok(if is_same { Lineage::Same } else { Lineage::Forked })
}

/// Compares every key of a small base. The store must have reached its revisions.
pub(crate) async fn compare_base(
    store: &StoreShards,
    base: &BaseFile,
) -> Result<Lineage, BackupError> {
    if base.len_bytes > COMPARED_BASE_BYTES {
        return Ok(Lineage::Unknown);
    }
    let mut in_store = 0;
    for (shard, revision) in &base.header.revisions {
        let Some(group) = store.group(*shard) else { return Ok(Lineage::Unknown) };
        match digest_of_group(&**group, *revision).await {
            Err(ReadError::Compacted { .. }) => return Ok(Lineage::Unknown),
            digest => in_store ^= digest?,
        }
    }
    let base = base.clone();
    Ok(match in_background(move || unless_lost(&base.path, digest_of_base(&base))).await? {
        Some(in_base) if in_base == in_store => Lineage::Same,
        Some(_) => Lineage::Forked,
        None => Lineage::Unknown,
    })
}

async fn digest_of_group(group: &dyn StoreShard, revision: Revision) -> Result<u64, ReadError> {
    let mut request = ScanRequest::new(KeyRange::all());
    (request.limit, request.consistency) = (SCAN_RESULTS_MAX, Consistency::AtRevision(revision));
    let mut combined = 0;
    loop {
        let page = group.scan(request.clone()).await?;
        page.entries.iter().for_each(|entry| combined ^= digest(entry));
        let Some(cursor) = page.cursor else { return Ok(combined) };
        request.range.start = cursor.last_key.successor();
    }
}

fn digest_of_base(base: &BaseFile) -> Result<u64, BackupError> {
    let (mut reader, mut combined) = (base.open()?, 0);
    while let Some(block) = reader.next_block()? {
        if let FileBlock::Keys { entries, .. } = block {
            entries.iter().filter_map(digest_of_put).for_each(|digest| combined ^= digest);
        }
    }
    Ok(combined)
}

fn last_change(entry: &LoadEntry) -> (Vec<u8>, LastChange) {
    let (revision, digest, len_bytes) = (entry.revision(), digest_of_put(entry), entry.len_bytes());
    (entry.key().as_bytes().to_vec(), LastChange { revision, digest, len_bytes })
}

fn digest_of_put(entry: &LoadEntry) -> Option<u64> {
    if let LoadEntry::Put { entry, .. } = entry { Some(digest(entry)) } else { None }
}

/// Leaves out the lease, because backups do not keep the ids of private ones.
fn digest(entry: &KeyValue) -> u64 {
    let (mut hasher, key) = (blake3::Hasher::new(), entry.key.as_bytes());
    for number in [entry.mod_revision.get(), entry.version, key.len() as u64] {
        hasher.update(&number.to_le_bytes());
    }
    let mut digest = [0; 8];
    hasher.update(key).update(entry.value.as_bytes()).finalize_xof().fill(&mut digest);
    u64::from_le_bytes(digest)
}
