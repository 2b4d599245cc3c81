//! The layers of the memtable: recent changes in memory, by key and by revision.

use std::collections::btree_map::Entry as MapEntry;
use std::collections::{BTreeMap, BTreeSet, HashSet};
use std::hash::BuildHasher;
use std::sync::Arc;

use aspen_core::{
    ClientId, Key, KeyRange, KeyValue, LeaseId, Revision, TransactionId, TransactionPart,
};
use bytes::Bytes;
use foldhash::fast::RandomState;

use super::block::Block;
use super::block_cache::BlockCache;
use super::cache::{ByBytes, VersionCache};
use super::deleted_ranges::DeletedRanges;
use super::limits::MemoryLimits;
use crate::state::sqlite::disk::keys::KeyRuns;
use crate::state::sqlite::disk::registers::Registers;
use crate::state::{
    AppliedState, LeaseTerms, Live, LockTable, Session, StateError, Summary, TransactionState,
    Version,
};

/// The memory that a version takes beside its bytes: nodes, counters, allocations. Measured
/// roughly; it keeps a flood of tiny keys within the limit.
pub(crate) const VERSION_OVERHEAD_BYTES: usize = 200;

/// The memory that an attachment to a lease takes beside its key. Measured roughly.
const LEASED_OVERHEAD_BYTES: usize = 150;

/// A key's versions since the last flush.
#[derive(Clone, Debug)]
pub(crate) struct Chain {
    /// Superseded ones, oldest first; most keys have none.
    pub(crate) older: Vec<Version>,
    pub(crate) newest: Version,
}

impl Chain {
    /// The newest version at or below a revision.
    pub(super) fn at(&self, at: Revision) -> Option<&Version> {
        if self.newest.mod_revision <= at {
            return Some(&self.newest);
        }
        let after = self.older.partition_point(|version| version.mod_revision <= at);
        self.older[..after].last()
    }

    /// Every version, oldest first.
    pub(crate) fn versions(&self) -> impl Iterator<Item = &Version> {
        self.older.iter().chain([&self.newest])
    }
}

/// Changes in the order of keys, and in the order of revisions.
#[derive(Debug, Default)]
pub(crate) struct Layer {
    pub(crate) keys: BTreeMap<Key, Chain>,
    /// The hashes of the keys. Most lookups find nothing, and a search of the tree would miss the
    /// CPU's cache at every comparison.
    hashes: HashSet<u64, RandomState>,
    changes: Vec<(Revision, Key)>,
    /// Each lease with the keys whose newest version here is attached to it.
    leased: BTreeMap<LeaseId, BTreeSet<Key>>,
    bytes: usize,
}

impl Layer {
    /// Adds changes of the newest revision, in key order.
    pub(crate) fn commit(
        &mut self,
        revision: Revision,
        changes: impl IntoIterator<Item = (Key, Option<Live>)>,
    ) {
        for (key, live) in changes {
            let value_bytes = live.as_ref().map_or(0, |live| live.value.len());
            self.bytes += key.as_bytes().len() + value_bytes + VERSION_OVERHEAD_BYTES;
            debug_assert!(self.changes.last().is_none_or(|it| (it.0, &it.1) < (revision, &key)));
            self.changes.push((revision, key.clone()));
            let lease = live.as_ref().and_then(|live| live.lease);
            if let Some(lease) = lease {
                self.leased.entry(lease).or_default().insert(key.clone());
                self.bytes += key.as_bytes().len() + LEASED_OVERHEAD_BYTES;
            }
            let version = Version { mod_revision: revision, live };
            self.hashes.insert(self.hash(&key));
            match self.keys.entry(key) {
                MapEntry::Vacant(entry) => {
                    entry.insert(Chain { older: Vec::new(), newest: version });
                }
                MapEntry::Occupied(mut entry) => {
                    let chain = entry.get_mut();
                    let superseded = std::mem::replace(&mut chain.newest, version);
                    debug_assert!(superseded.mod_revision < revision);
                    let before = superseded.live.as_ref().and_then(|live| live.lease);
                    chain.older.push(superseded);
                    if let Some(before) = before.filter(|before| Some(*before) != lease) {
                        detach(&mut self.leased, before, entry.key());
                    }
                }
            }
        }
    }

    /// Puts versions in place of the known ones of their keys. They are no changes: the horizon is
    /// above them.
    fn load(&mut self, versions: Vec<(Key, Version)>) {
        for (key, newest) in versions {
            let value_bytes = newest.live.as_ref().map_or(0, |live| live.value.len());
            self.bytes += key.as_bytes().len() + value_bytes + VERSION_OVERHEAD_BYTES;
            let lease = lease_of(&newest);
            if let Some(lease) = lease {
                self.leased.entry(lease).or_default().insert(key.clone());
                self.bytes += key.as_bytes().len() + LEASED_OVERHEAD_BYTES;
            }
            let chain = Chain { older: Vec::new(), newest };
            self.hashes.insert(self.hash(&key));
            match self.keys.entry(key) {
                MapEntry::Vacant(entry) => drop(entry.insert(chain)),
                MapEntry::Occupied(mut entry) => {
                    let before = lease_of(&entry.insert(chain).newest);
                    if let Some(before) = before.filter(|before| Some(*before) != lease) {
                        detach(&mut self.leased, before, entry.key());
                    }
                }
            }
        }
    }

    fn hash(&self, key: &Key) -> u64 {
        self.hashes.hasher().hash_one(key)
    }

    fn chain(&self, key: &Key) -> Option<&Chain> {
        let may_have = !self.keys.is_empty() && self.hashes.contains(&self.hash(key));
        may_have.then(|| self.keys.get(key))?
    }

    pub(crate) fn bytes(&self) -> usize {
        self.bytes
    }

    /// Its changes, by revision and key.
    pub(crate) fn changes_in_order(&self) -> &[(Revision, Key)] {
        &self.changes
    }

    /// A key's newest version at or below a revision, of those that the layer holds.
    pub(crate) fn at(&self, key: &Key, at: Revision) -> Option<&Version> {
        self.chain(key)?.at(at)
    }

    /// The keys whose newest version here is attached to a lease.
    fn leased(&self, lease: LeaseId) -> impl Iterator<Item = &Key> {
        self.leased.get(&lease).into_iter().flatten()
    }

    /// How many versions it holds.
    pub(crate) fn changes(&self) -> usize {
        self.changes.len()
    }

    pub(super) fn range(
        &self,
        range: &KeyRange,
    ) -> std::collections::btree_map::Range<'_, Key, Chain> {
        self.keys.range::<[u8], _>(range.bounds())
    }

    /// The first key of the range changed after a revision, with its newest change.
    fn changed_after(&self, range: &KeyRange, revision: Revision) -> Option<(&Key, Revision)> {
        let from = self.changes.partition_point(|(at, _)| *at <= revision);
        let later = &self.changes[from..];
        // Few later changes: look through them. Many: the range itself meets one soon.
        let (key, chain) = if later.len() <= self.keys.len() / 16 {
            let keys = later.iter().map(|(_, key)| key);
            let first = keys.filter(|key| range.contains(key.as_bytes())).min()?;
            self.keys.get_key_value(first)?
        } else {
            self.range(range).find(|(_, chain)| chain.newest.mod_revision > revision)?
        };
        Some((key, chain.newest.mod_revision))
    }
}

/// The lease that a version is attached to.
fn lease_of(version: &Version) -> Option<LeaseId> {
    version.live.as_ref()?.lease
}

/// Detaches a key from its lease.
fn detach(leased: &mut BTreeMap<LeaseId, BTreeSet<Key>>, lease: LeaseId, key: &Key) {
    if let MapEntry::Occupied(mut entry) = leased.entry(lease) {
        entry.get_mut().remove(key);
        if entry.get().is_empty() {
            entry.remove();
        }
    }
}

/// A layer on its way to the on-disk state, with everything that becomes durable with it.
#[derive(Debug)]
pub(crate) struct FrozenLayer {
    pub(crate) layer: Layer,
    pub(crate) registers: Registers,
    /// Sessions that changed, `None` for those that ended.
    pub(crate) sessions: BTreeMap<ClientId, Option<Session>>,
    /// Leases that were granted, `None` for those that have ended.
    pub(crate) leases: BTreeMap<LeaseId, Option<LeaseTerms>>,
    /// The TTLs of the leases that have ended.
    pub(crate) ended: BTreeMap<LeaseId, u64>,
    /// Transactions over several shards that changed, `None` for those of which nothing is held.
    pub(crate) transactions: BTreeMap<TransactionId, Option<TransactionState>>,
    /// Parts that were applied of such transactions.
    pub(crate) parts: Vec<TransactionPart>,
}

/// Everything that is read without the on-disk state.
#[derive(Debug)]
pub(crate) struct Memtable {
    pub(crate) active: Layer,
    pub(crate) frozen: Option<Arc<FrozenLayer>>,
    /// A layer that a digest froze during the flush of `frozen`, and which is flushed next.
    pub(crate) queued: Option<Arc<FrozenLayer>>,
    /// Newest versions that the on-disk state holds.
    pub(crate) warm: VersionCache<Version>,
    /// Summaries of newest versions that the on-disk state holds.
    pub(crate) summaries: VersionCache<Summary>,
    /// Ranges of the on-disk state that were read lately.
    pub(crate) blocks: BlockCache,
    pub(crate) deleted: DeletedRanges,
    /// What the blocks, the layers and the cache of the runs may take together, in bytes.
    pub(super) shared_bytes_max: usize,
    /// What readers may see: changes above its revision belong to an entry being applied.
    pub(crate) registers: Registers,
    /// The locks of transactions over several shards, as of the registers.
    pub(crate) locks: LockTable,
    /// The position up to which the on-disk state holds everything.
    pub(crate) flushed: AppliedState,
    /// The revision up to which the on-disk state holds everything. A read transaction begun before
    /// it was reached misses changes that the memtable no longer has.
    pub(crate) disk_revision: Revision,
    /// The revision of the last load. Its keys pass for older, so no earlier state can be read.
    loaded: Revision,
    /// The generation of the database file that is the on-disk state.
    pub(crate) generation: u64,
    pub(crate) keys: KeyRuns,
}

impl Memtable {
    /// An empty memtable over an on-disk state.
    pub(crate) fn new(
        registers: Registers,
        locks: LockTable,
        generation: u64,
        limits: MemoryLimits,
    ) -> Self {
        Self {
            active: Layer::default(),
            frozen: None,
            queued: None,
            warm: VersionCache::with_weighter(limits.warm_bytes as u64, ByBytes),
            summaries: VersionCache::with_weighter(limits.summary_bytes as u64, ByBytes),
            blocks: BlockCache::default(),
            deleted: DeletedRanges::default(),
            shared_bytes_max: limits.shared_bytes,
            flushed: registers.applied.clone(),
            disk_revision: registers.revision,
            loaded: Revision::ZERO,
            registers,
            locks,
            generation,
            keys: limits.key_runs(),
        }
    }

    /// Puts the keys of a load in place. No revision hides them from readers, so the load's own
    /// revision and horizon are shown with them.
    pub(crate) fn load(&mut self, revision: Revision, versions: Vec<(Key, Version)>) {
        debug_assert!(versions.iter().all(|(_, version)| version.mod_revision < revision));
        self.active.load(versions);
        (self.registers.revision, self.registers.horizon) = (revision, revision);
        self.loaded = revision;
    }

    /// Checks that no load has come since a reader chose its revision.
    pub(crate) fn check_no_load_after(&self, at: Revision) -> Result<(), StateError> {
        match at < self.loaded {
            true => Err(StateError::Compacted { requested: at, horizon: self.loaded }),
            false => Ok(()),
        }
    }

    /// Bytes of all layers.
    pub(crate) fn bytes(&self) -> usize {
        self.layers().map(Layer::bytes).sum()
    }

    /// A key's newest version at or below a revision; `None` when only the on-disk state knows.
    pub(crate) fn at(&self, key: &Key, at: Revision) -> Option<&Version> {
        self.in_layers(key, at).or_else(|| self.warm_at(key, at))
    }

    pub(super) fn in_layers(&self, key: &Key, at: Revision) -> Option<&Version> {
        self.layers().find_map(|layer| layer.at(key, at))
    }

    pub(super) fn warm_at(&self, key: &Key, at: Revision) -> Option<&Version> {
        self.warm.get(key).filter(|version| version.mod_revision <= at)
    }

    /// A summary of a key's newest version; `None` when only the on-disk state knows.
    pub(crate) fn summary(&self, key: &Key) -> Option<Summary> {
        let recent = self.layers().find_map(|layer| layer.chain(key));
        let recent = recent.map(|chain| Summary::from(&chain.newest));
        let kept = || self.summaries.get(key).copied();
        // A block does not tell when a key that it lacks was deleted.
        let in_block = || {
            let block = self.blocks.get(key.as_bytes(), self.disk_revision)?;
            Some(block.summary(block.search(key.as_bytes()).ok()?))
        };
        recent.or_else(kept).or_else(|| self.warm.get(key).map(Summary::from)).or_else(in_block)
    }

    /// The keys of a lease, in order, given those that the on-disk state names. What the memtable
    /// knows of a key is newer than the on-disk state.
    pub(crate) fn leased(&self, lease: LeaseId, on_disk: Vec<Key>) -> BTreeSet<Key> {
        let here = |key: &Key| self.layers().find_map(|layer| layer.chain(key));
        let mut keys: BTreeSet<Key> =
            on_disk.into_iter().filter(|key| here(key).is_none()).collect();
        for key in self.layers().flat_map(|layer| layer.leased(lease)) {
            let newest = here(key).and_then(|chain| chain.newest.live.as_ref());
            if newest.is_some_and(|live| live.lease == Some(lease)) {
                keys.insert(key.clone());
            }
        }
        keys
    }

    /// Takes over a key's newest version from a layer that has reached the on-disk state, or only
    /// drops what is cached of the key.
    pub(crate) fn absorb(&mut self, key: &Key, newest: &Version, is_cached: bool) {
        if is_cached {
            self.warm.insert(key.clone(), newest.clone());
            self.summaries.insert(key.clone(), newest.into());
        } else {
            self.warm.remove(key);
            self.summaries.remove(key);
        }
        self.blocks.invalidate(key.as_bytes());
        self.deleted.absorb(key, newest);
    }

    /// The bytes of blocks that fit without an eviction.
    pub(crate) fn block_room_bytes(&self) -> usize {
        self.block_bytes_max().saturating_sub(self.blocks.bytes())
    }

    fn block_bytes_max(&self) -> usize {
        self.shared_bytes_max.saturating_sub(self.bytes() + self.keys.0.cached_bytes())
    }

    /// Evicts the blocks whose memory the layers and the runs need.
    pub(crate) fn trim_blocks(&mut self) {
        if self.blocks.bytes() > 0 {
            self.blocks.shrink_to(self.block_bytes_max());
        }
    }

    /// The range around a key from which a block can be read; `None` when it has one, or while the
    /// on-disk state changes.
    pub(crate) fn block_gap(&self, key: &[u8]) -> Option<KeyRange> {
        self.frozen.is_none().then(|| self.blocks.gap(key))?
    }

    /// Like [`Memtable::block_gap`], for the keys just before `end`.
    pub(crate) fn block_gap_before(&self, end: &[u8]) -> Option<KeyRange> {
        self.frozen.is_none().then(|| self.blocks.gap_before(end))?
    }

    /// Caches a block, if the on-disk state is still as it was read and no flush is under way.
    pub(crate) fn keep_block(&mut self, start: Bytes, block: Block) {
        if self.frozen.is_none() && block.revision == self.disk_revision {
            self.blocks.insert(start, block);
            self.trim_blocks();
        }
    }

    /// Caches what a reader found in the on-disk state at a revision, if it is certainly the newest
    /// there: the on-disk state holds nothing later, and no layer with a later version is just
    /// moving into it.
    pub(crate) fn keep_warm(&mut self, entry: &KeyValue, at: Revision) {
        let moving = |frozen: &Arc<FrozenLayer>| frozen.layer.chain(&entry.key).is_some();
        if self.disk_revision <= at && !self.frozen.as_ref().is_some_and(moving) {
            self.warm.insert(entry.key.clone(), Version::of(entry));
        }
    }

    /// The first key of the range changed after a revision, with its newest change, of those that
    /// changed since the last flush.
    pub(crate) fn changed_after(
        &self,
        range: &KeyRange,
        revision: Revision,
    ) -> Option<(Key, Revision)> {
        let found = self.layers().filter_map(|layer| layer.changed_after(range, revision));
        // The active layer comes first, so for one key its change wins.
        let first = found.reduce(|a, b| if b.0 < a.0 { b } else { a });
        first.map(|(key, at)| (key.clone(), at))
    }

    /// Newest first.
    pub(crate) fn layers(&self) -> impl DoubleEndedIterator<Item = &Layer> {
        [&self.active].into_iter().chain(self.frozen_layers().map(|frozen| &frozen.layer))
    }

    /// Newest first.
    pub(crate) fn frozen_layers(&self) -> impl DoubleEndedIterator<Item = &Arc<FrozenLayer>> {
        self.queued.iter().chain(&self.frozen)
    }
}
