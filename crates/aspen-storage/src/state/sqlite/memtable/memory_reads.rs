//! Reads and pages that the memtable answers alone, on the caller's thread.

use aspen_core::{
    Key, KeyRange, KeyValue, Projection, ReadBytes, ReadReply, Revision, ScanOrder, ScanPage,
    ScanRequest,
};
use bytes::Bytes;

use super::layers::Memtable;
use crate::state::{PageBuilder, Version};

/// The largest page that is cached. Larger ones are of exports and backups, which read a key once.
const CACHED_PAGE_KEYS_MAX: u32 = 2_000;

/// The same for a descending page, which is filled again after each block that it lacks.
const CACHED_REVERSE_KEYS_MAX: u32 = 256;

/// How many keys and blocks a page may pass, deleted ones included: writers wait meanwhile.
const PAGE_STEPS_MAX: usize = 2 * CACHED_PAGE_KEYS_MAX as usize;

/// Why the memtable cannot answer a page.
pub(crate) enum PageMiss {
    /// It lacks so many keys from this one on, at most.
    From(Bytes, usize),
    /// It lacks the keys just before this one.
    Before(Bytes),
    /// The page is for the readers of the on-disk state in any case.
    Unsuitable,
}

impl Memtable {
    /// A key at a revision; `None` when only the on-disk state knows whether it exists.
    pub(crate) fn entry(&self, key: &Key, at: Revision) -> Option<Option<KeyValue>> {
        if let Some(version) = self.in_layers(key, at) {
            return Some(version.to_key_value(key));
        }
        if self.disk_revision == Revision::ZERO {
            return Some(None);
        }
        let Some(block) = self.blocks.get(key.as_bytes(), at) else {
            return self.warm_at(key, at).map(|version| version.to_key_value(key));
        };
        block
            .search(key.as_bytes())
            .map_or(Some(None), |row| block.copied_entry(row, key).map(Some))
    }

    /// The answer to a read; `None` when it needs the on-disk state, or fails.
    pub(crate) fn read(&self, keys: &[Key], at: Option<Revision>) -> Option<ReadReply> {
        let revision = self.registers.resolve(at).ok()?;
        let (mut values, mut bytes) = (Vec::with_capacity(keys.len()), ReadBytes::default());
        for key in keys {
            let entry = self.entry(key, revision)?;
            entry.iter().try_for_each(|entry| bytes.charge(entry)).ok()?;
            values.push(entry);
        }
        Some(ReadReply { revision, values })
    }

    /// A page at a revision.
    pub(crate) fn page(&self, request: &ScanRequest, at: Revision) -> Result<ScanPage, PageMiss> {
        let range = request.remaining_range();
        let is_reverse = request.order == ScanOrder::Reverse;
        if is_reverse && request.limit > CACHED_REVERSE_KEYS_MAX
            || request.projection == Projection::CountOnly
            || request.limit > CACHED_PAGE_KEYS_MAX
            || range.is_empty()
            || self.check_no_load_after(at).is_err()
        {
            return Err(PageMiss::Unsuitable);
        }
        let mut page = PageBuilder::new(request);
        match is_reverse {
            true => self.fill_reversed(&mut page, &range, at)?,
            false => self.fill_page(&mut page, &range, at)?,
        }
        Ok(page.finish(at))
    }

    /// Merges the layers with the blocks below them.
    fn fill_page(
        &self,
        page: &mut PageBuilder,
        range: &KeyRange,
        at: Revision,
    ) -> Result<(), PageMiss> {
        let is_beyond = |key: &[u8]| range.end.as_ref().is_some_and(|end| key >= &end[..]);
        let block_at = |start: &Bytes, page: &PageBuilder| {
            self.blocks
                .get(start, at)
                .ok_or_else(|| PageMiss::From(start.clone(), page.keys_wanted()))
        };
        let mut block = block_at(&range.start, page)?;
        let (Ok(mut row) | Err(mut row)) = block.search(&range.start);
        let mut recent = self.recent(range, at).peekable();
        for _ in 0..PAGE_STEPS_MAX {
            let stored = (row < block.rows()).then(|| block.key(row));
            let is_next = |(key, _): &(&Key, Option<&Version>)| match stored {
                Some(stored) => key.as_bytes() <= stored,
                None => block.ends_after(key.as_bytes()),
            };
            let entry = match (recent.next_if(is_next), stored, &block.end) {
                (Some((_, None)), ..) => None,
                (Some((key, Some(version))), ..) => {
                    row += usize::from(stored == Some(key.as_bytes()));
                    version.to_key_value(key)
                }
                (None, Some(key), _) if !is_beyond(key) => {
                    row += 1;
                    Some(block.shared_entry(row - 1).ok_or(PageMiss::Unsuitable)?)
                }
                (None, None, Some(end)) if !is_beyond(end) => {
                    if block.rows() == 0 && self.deleted.contains(end) {
                        return Err(PageMiss::Unsuitable);
                    }
                    (block, row) = (block_at(end, page)?, 0);
                    None
                }
                (None, ..) => return Ok(()),
            };
            if entry.is_some_and(|entry| page.push(entry)) {
                return Ok(());
            }
        }
        Err(PageMiss::Unsuitable)
    }

    /// Like [`Memtable::fill_page`], descending. `row` counts the block's rows that are left.
    fn fill_reversed(
        &self,
        page: &mut PageBuilder,
        range: &KeyRange,
        at: Revision,
    ) -> Result<(), PageMiss> {
        let before =
            |end: &Bytes| self.blocks.before(end, at).ok_or_else(|| PageMiss::Before(end.clone()));
        let end = range.end.as_ref().ok_or(PageMiss::Unsuitable)?;
        let (mut start, mut block) = before(end)?;
        let (Ok(mut row) | Err(mut row)) = block.search(end);
        let mut recent = self.recent_reversed(range, at).peekable();
        for _ in 0..PAGE_STEPS_MAX {
            let stored = row.checked_sub(1).map(|last| block.key(last));
            let is_next = |(key, _): &(&Key, _)| key.as_bytes() >= stored.unwrap_or(start);
            let entry = match (recent.next_if(is_next), stored) {
                (Some((_, None)), _) => None,
                (Some((key, Some(version))), _) => {
                    row -= usize::from(stored == Some(key.as_bytes()));
                    version.to_key_value(key)
                }
                (None, Some(key)) if *key >= range.start[..] => {
                    row -= 1;
                    Some(block.shared_entry(row).ok_or(PageMiss::Unsuitable)?)
                }
                (None, None) if *start > range.start => {
                    if block.rows() == 0 && self.deleted.contains(start) {
                        return Err(PageMiss::Unsuitable);
                    }
                    (start, block) = before(start)?;
                    row = block.rows();
                    None
                }
                (None, _) => return Ok(()),
            };
            if entry.is_some_and(|entry| page.push(entry)) {
                return Ok(());
            }
        }
        Err(PageMiss::Unsuitable)
    }
}
