//! Read-ahead: blocks around what was read go from the body into the cache.

use std::num::NonZeroU64;

use aspen_core::{KeyRange, Projection, Revision, ScanOrder, ScanPage, ScanRequest, runtime};
use bytes::Bytes;
use parking_lot::RwLock;
use rusqlite::types::ValueRef;
use rusqlite::{OptionalExtension, Row, params_from_iter};

use super::scan::LazyView;
use super::view::{BodyView, range_sql};
use crate::state::StateError;
use crate::state::sqlite::body::sql::{blob_of, from_sql, lease_out, revision_out};
use crate::state::sqlite::core::StateCore;
use crate::state::sqlite::head::block::{Block, BlockBuilder, RowCounters};
use crate::state::sqlite::head::layers::Head;
use crate::state::sqlite::head::memory_reads::PageMiss;

/// The rows that a block covers. More need fewer misses and less memory for a key; fewer make a
/// miss cheaper, and lose less when one of their keys changes.
const BLOCK_ROWS_MAX: usize = 64;

/// The room with which a block fits the cache without an eviction.
const BLOCK_ROOM_BYTES_MIN: usize = 64 * 1024;

/// Without that room, one in so many reads of keys adds a block: among far more keys than fit, each
/// pays for one that nobody reads again. Fewer follow a change of the load sooner.
const READS_PER_EVICTION: u64 = 64;

/// How many blocks are read for one page.
const PAGE_BLOCKS_MAX: usize = 32;

/// Caches the neighbours of a key that was read at a revision.
pub(super) fn around_key(
    core: &StateCore,
    view: &BodyView<'_>,
    key: &[u8],
    at: Revision,
) -> Result<(), StateError> {
    let head = &core.head;
    // Writes to a large body keep making room, by evicting blocks that nobody has read again.
    let is_churning = core.is_large() && head.read().bytes() > 0;
    let has_room = !is_churning && head.read().block_room_bytes() >= BLOCK_ROOM_BYTES_MIN;
    let is_worth_it = at >= view.revision
        && (has_room || runtime::random_u64().is_multiple_of(READS_PER_EVICTION));
    if is_worth_it { cache_block(head, view, key) } else { Ok(()) }
}

/// Caches what a page lacks, and answers it from memory; `None` when that does not work.
pub(super) fn page(
    head: &RwLock<Head>,
    view: &mut LazyView<'_>,
    request: &ScanRequest,
    at: Revision,
) -> Result<Option<ScanPage>, StateError> {
    let first_try = head.read().page(request, at);
    let Err(PageMiss::From(mut from, mut wanted)) = first_try else { return Ok(first_try.ok()) };
    let body_revision = head.read().body_revision;
    if at < body_revision || request.projection != Projection::Full {
        return Ok(None);
    }
    for _ in 0..PAGE_BLOCKS_MAX {
        cache_block(head, view.covering(body_revision)?, &from)?;
        let head = head.read();
        let Some(block) = head.blocks.get(&from, at) else { break };
        let (Ok(row) | Err(row)) = block.search(&from);
        wanted = wanted.saturating_sub(block.rows() - row);
        match &block.end {
            Some(end) if wanted > 0 && request.range.contains(end) => from = end.clone(),
            _ => break,
        }
    }
    Ok(head.read().page(request, at).ok())
}

/// Caches a block around a key, unless there is one.
fn cache_block(head: &RwLock<Head>, view: &BodyView<'_>, key: &[u8]) -> Result<(), StateError> {
    let Some(mut range) = head.read().block_gap(key) else { return Ok(()) };
    if range.start != key
        && let Some(start) = half_a_block_before(view, &range.start, key)?
    {
        range.start = start;
    }
    let block = read_block(view, &range)?;
    if block.ends_after(&range.start) {
        head.write().keep_block(range.start, block);
    }
    Ok(())
}

/// Blocks that began at the keys which were missed would leave ever smaller gaps before them.
fn half_a_block_before(
    view: &BodyView<'_>,
    from: &[u8],
    key: &[u8],
) -> Result<Option<Bytes>, StateError> {
    let sql = format!(
        "SELECT key FROM current WHERE key >= ? AND key < ? ORDER BY key DESC LIMIT 1 OFFSET {}",
        BLOCK_ROWS_MAX / 2
    );
    let mut select = view.connection().prepare_cached(&sql).map_err(from_sql)?;
    let found = select.query_row([from, key], |row| row.get::<_, Vec<u8>>(0)).optional();
    Ok(found.map_err(from_sql)?.map(Bytes::from))
}

/// The first rows of a range. The block ends before a value that has a row of its own.
fn read_block(view: &BodyView<'_>, range: &KeyRange) -> Result<Block, StateError> {
    let sql = range_sql(range, ScanOrder::Forward, true);
    let mut select = view.connection().prepare_cached(&sql).map_err(from_sql)?;
    let bounds = [&range.start].into_iter().chain(&range.end).map(|bound| &bound[..]);
    let mut rows = select.query(params_from_iter(bounds)).map_err(from_sql)?;
    let (mut block, mut seen) = (BlockBuilder::default(), 0);
    while let Some(row) = rows.next().map_err(from_sql)? {
        let (key, counters) = (blob_of(row, 0)?, counters(row).map_err(from_sql)?);
        seen += 1;
        match (seen <= BLOCK_ROWS_MAX, counters.version, row.get_ref(6).map_err(from_sql)?) {
            (true, 0, _) => {}
            (true, _, ValueRef::Blob(value)) => block.push(key, value, counters),
            _ => return Ok(block.finish(Some(Bytes::copy_from_slice(key)), view.revision)),
        }
    }
    Ok(block.finish(range.end.clone(), view.revision))
}

fn counters(row: &Row<'_>) -> rusqlite::Result<RowCounters> {
    Ok(RowCounters {
        mod_revision: revision_out(row.get(1)?),
        create_revision: revision_out(row.get(2)?),
        version: row.get::<_, i64>(3)?.cast_unsigned(),
        lease: lease_out(row.get(4)?).and_then(|lease| NonZeroU64::new(lease.get())),
    })
}
