//! Read-ahead: blocks around what was read go from the on-disk state into the cache.

use std::num::NonZeroU64;

use aspen_core::runtime::Instant;
use aspen_core::{KeyRange, Projection, Revision, ScanOrder, ScanPage, ScanRequest, runtime};
use bytes::Bytes;
use parking_lot::{Mutex, RwLock};

use super::scan::LazyView;
use super::view::DiskView;
use crate::state::StateError;
use crate::state::sqlite::core::StateCore;
use crate::state::sqlite::disk::key_state::{Content, StoredVersion};
use crate::state::sqlite::memtable::block::{Block, BlockBuilder, RowCounters};
use crate::state::sqlite::memtable::layers::Memtable;
use crate::state::sqlite::memtable::memory_reads::PageMiss;

/// The rows that a block covers. More need fewer misses and less memory for a key; fewer make a
/// miss cheaper, and lose less when one of their keys changes.
const BLOCK_ROWS_MAX: usize = 64;

/// The room with which a block fits the cache without an eviction.
const BLOCK_ROOM_BYTES_MIN: usize = 64 * 1024;

/// Without that room, one in so many reads adds blocks: among far more keys than fit, each
/// pays for one that nobody reads again. Fewer follow a change of the load sooner.
const READS_PER_EVICTION: u64 = 64;

/// How many blocks are read for one page.
const PAGE_BLOCKS_MAX: usize = 32;

/// After a block for a lookup, a large state pauses this many times as long as that took. A block
/// costs as much as dozens of lookups, and filling such a cache at once would stall them.
const PAUSE_FACTOR: u32 = 20;

/// The end of that pause. A reader holds the lock while it reads the block.
#[derive(Debug, Default)]
pub(crate) struct ReadAheadPause(Mutex<Option<Instant>>);

/// Caches the neighbours of a key that was read at a revision.
pub(super) fn around_key(
    core: &StateCore,
    view: &DiskView<'_>,
    key: &[u8],
    at: Revision,
) -> Result<(), StateError> {
    if at < view.revision || !should_cache(core) {
        return Ok(());
    }
    if !core.is_large() {
        return cache_block(&core.memtable, view, key);
    }
    let began = runtime::now();
    let end = core.read_ahead_pause.0.try_lock().filter(|end| end.is_none_or(|end| end <= began));
    let Some(mut end) = end else { return Ok(()) };
    let cached = cache_block(&core.memtable, view, key);
    *end = Some(runtime::now() + runtime::elapsed(began) * PAUSE_FACTOR);
    cached
}

fn should_cache(core: &StateCore) -> bool {
    // Writes to a large on-disk state keep making room, by evicting blocks that nobody has read
    // again.
    let is_churning = core.is_large() && core.memtable.read().bytes() > 0;
    let has_room = !is_churning && core.memtable.read().block_room_bytes() >= BLOCK_ROOM_BYTES_MIN;
    has_room || runtime::random_u64().is_multiple_of(READS_PER_EVICTION)
}

/// Caches what a page lacks, and answers it from memory; `None` when that does not work.
pub(super) fn page(
    core: &StateCore,
    view: &mut LazyView<'_>,
    request: &ScanRequest,
    at: Revision,
) -> Result<Option<ScanPage>, StateError> {
    let memtable = &core.memtable;
    let miss = match memtable.read().page(request, at) {
        Err(miss) => miss,
        page => return Ok(page.ok()),
    };
    let disk_revision = memtable.read().disk_revision;
    if matches!(miss, PageMiss::Unsuitable)
        || at < disk_revision
        || request.projection != Projection::Full
        || !should_cache(core)
    {
        return Ok(None);
    }
    let (mut from, mut wanted) = match miss {
        PageMiss::From(from, wanted) => (from, wanted),
        PageMiss::Before(end) => {
            return reversed_page(memtable, view.covering(disk_revision)?, request, at, end);
        }
        PageMiss::Unsuitable => return Ok(None),
    };
    for _ in 0..PAGE_BLOCKS_MAX {
        cache_block(memtable, view.covering(disk_revision)?, &from)?;
        let memtable = memtable.read();
        let Some(block) = memtable.blocks.get(&from, at) else { break };
        let (Ok(row) | Err(row)) = block.search(&from);
        wanted = wanted.saturating_sub(block.rows() - row);
        match &block.end {
            Some(end) if wanted > 0 && request.range.contains(end) => from = end.clone(),
            _ => break,
        }
    }
    Ok(memtable.read().page(request, at).ok())
}

/// Like [`page`], for a descending one that lacks the keys before `end`.
fn reversed_page(
    memtable: &RwLock<Memtable>,
    view: &DiskView<'_>,
    request: &ScanRequest,
    at: Revision,
    mut end: Bytes,
) -> Result<Option<ScanPage>, StateError> {
    for _ in 0..PAGE_BLOCKS_MAX {
        let Some(gap) = memtable.read().block_gap_before(&end) else { break };
        cache_in_gap(memtable, view, gap, &end)?;
        match memtable.read().page(request, at) {
            Err(PageMiss::Before(next)) if next < end => end = next,
            page => return Ok(page.ok()),
        }
    }
    Ok(None)
}

/// Caches a block around a key, unless there is one.
fn cache_block(
    memtable: &RwLock<Memtable>,
    view: &DiskView<'_>,
    key: &[u8],
) -> Result<(), StateError> {
    let gap = memtable.read().block_gap(key);
    gap.map_or(Ok(()), |gap| cache_in_gap(memtable, view, gap, key))
}

fn cache_in_gap(
    memtable: &RwLock<Memtable>,
    view: &DiskView<'_>,
    mut range: KeyRange,
    key: &[u8],
) -> Result<(), StateError> {
    // Blocks that began at the keys which were missed would leave ever smaller gaps before them.
    let before = KeyRange::half_open(range.start.clone(), Bytes::copy_from_slice(key));
    if !before.is_empty()
        && let Some(start) = view.nth_key(&before, ScanOrder::Reverse, BLOCK_ROWS_MAX / 2)?
    {
        range.start = start;
    }
    let block = read_block(view, &range)?;
    if block.ends_after(&range.start) {
        memtable.write().keep_block(range.start, block);
    }
    Ok(())
}

/// The first rows of a range. The block ends before a value that has a row of its own.
fn read_block(view: &DiskView<'_>, range: &KeyRange) -> Result<Block, StateError> {
    let (mut block, mut seen, mut end) = (BlockBuilder::default(), 0, range.end.clone());
    view.keys.scan(range, ScanOrder::Forward, true, &mut |key, state| {
        seen += 1;
        match (seen <= BLOCK_ROWS_MAX, &state.content) {
            (true, _) if state.is_deletion() => {}
            (true, Content::Inline(value)) => block.push(key, value, counters(&state)),
            _ => {
                end = Some(Bytes::copy_from_slice(key));
                return Ok(false);
            }
        }
        Ok(true)
    })?;
    Ok(block.finish(end, view.revision))
}

fn counters(state: &StoredVersion) -> RowCounters {
    let StoredVersion { mod_revision, create_revision, version, lease, .. } = *state;
    let lease = lease.and_then(|lease| NonZeroU64::new(lease.get()));
    RowCounters { mod_revision, create_revision, version, lease }
}
