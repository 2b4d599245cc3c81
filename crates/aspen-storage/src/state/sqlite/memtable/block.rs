//! Blocks of neighbouring keys of the on-disk state, packed into one allocation.

use std::num::NonZeroU64;

use aspen_core::{Key, KeyValue, LeaseId, Revision, Value};
use bytes::Bytes;

use crate::state::Summary;

/// What a block costs beside its rows and bounds: allocations, and its place in the cache.
const BLOCK_OVERHEAD_BYTES: usize = 256;

/// All keys that exist in a range of the on-disk state, at one revision of it.
#[derive(Debug)]
pub(crate) struct Block {
    /// The end of the range, exclusive; `None` for the end of all keys.
    pub(crate) end: Option<Bytes>,
    pub(crate) revision: Revision,
    /// The keys, then the values: a search touches few cache lines.
    data: Bytes,
    keys_bytes: usize,
    places: Box<[RowPlace]>,
    counters: Box<[RowCounters]>,
}

/// The ends of a row's key among the keys, and of its value among the values.
#[derive(Clone, Copy, Debug, Default)]
struct RowPlace {
    key_end: u32,
    value_end: u32,
}

#[derive(Clone, Copy, Debug)]
pub(crate) struct RowCounters {
    pub(crate) mod_revision: Revision,
    pub(crate) create_revision: Revision,
    pub(crate) version: u64,
    /// No lease has the id 0.
    pub(crate) lease: Option<NonZeroU64>,
}

/// Collects the rows of a block in ascending order.
#[derive(Default)]
pub(crate) struct BlockBuilder {
    keys: Vec<u8>,
    values: Vec<u8>,
    places: Vec<RowPlace>,
    counters: Vec<RowCounters>,
}

impl BlockBuilder {
    pub(crate) fn push(&mut self, key: &[u8], value: &[u8], counters: RowCounters) {
        self.keys.extend_from_slice(key);
        self.values.extend_from_slice(value);
        self.places.push(RowPlace {
            key_end: self.keys.len() as u32,
            value_end: self.values.len() as u32,
        });
        self.counters.push(counters);
    }

    pub(crate) fn finish(self, end: Option<Bytes>, revision: Revision) -> Block {
        let keys_bytes = self.keys.len();
        let data = [self.keys, self.values].concat().into();
        Block {
            end,
            revision,
            data,
            keys_bytes,
            places: self.places[..].into(),
            counters: self.counters[..].into(),
        }
    }
}

impl Block {
    pub(crate) fn rows(&self) -> usize {
        self.places.len()
    }

    /// Includes a third more for the allocator's rounding and free pages, which are large for
    /// blocks of many sizes that come and go.
    pub(crate) fn memory_bytes(&self) -> usize {
        let rows = size_of_val(&*self.places) + size_of_val(&*self.counters);
        (self.data.len() + rows) * 4 / 3
            + self.end.as_ref().map_or(0, Bytes::len)
            + BLOCK_OVERHEAD_BYTES
    }

    pub(crate) fn ends_after(&self, key: &[u8]) -> bool {
        self.end.as_ref().is_none_or(|end| key < &end[..])
    }

    /// The row of a key, or else the first one after it.
    pub(crate) fn search(&self, key: &[u8]) -> Result<usize, usize> {
        let (mut low, mut high) = (0, self.rows());
        while low < high {
            let middle = low.midpoint(high);
            match self.key(middle).cmp(key) {
                std::cmp::Ordering::Less => low = middle + 1,
                std::cmp::Ordering::Equal => return Ok(middle),
                std::cmp::Ordering::Greater => high = middle,
            }
        }
        Err(low)
    }

    pub(crate) fn key(&self, row: usize) -> &[u8] {
        &self.data[self.before(row).key_end as usize..self.places[row].key_end as usize]
    }

    fn value(&self, row: usize) -> &[u8] {
        &self.data[self.keys_bytes..]
            [self.before(row).value_end as usize..self.places[row].value_end as usize]
    }

    fn before(&self, row: usize) -> RowPlace {
        row.checked_sub(1).map_or_else(RowPlace::default, |row| self.places[row])
    }

    /// A row that shares the block's memory. `None` when the database held no valid key there.
    pub(crate) fn shared_entry(&self, row: usize) -> Option<KeyValue> {
        let key = Key::new(self.data.slice_ref(self.key(row))).ok()?;
        self.entry(row, key, self.data.slice_ref(self.value(row)))
    }

    /// A row with a value of its own: who keeps a single value must not keep the whole block.
    pub(crate) fn copied_entry(&self, row: usize, key: &Key) -> Option<KeyValue> {
        self.entry(row, key.clone(), Bytes::copy_from_slice(self.value(row)))
    }

    pub(crate) fn summary(&self, row: usize) -> Summary {
        let RowCounters { mod_revision, create_revision, version, .. } = self.counters[row];
        Summary { mod_revision, live: Some((version, create_revision)), lease: self.lease(row) }
    }

    fn entry(&self, row: usize, key: Key, value: Bytes) -> Option<KeyValue> {
        let RowCounters { mod_revision, create_revision, version, .. } = self.counters[row];
        let (value, lease) = (Value::new(value).ok()?, self.lease(row));
        Some(KeyValue { key, value, version, create_revision, mod_revision, lease })
    }

    fn lease(&self, row: usize) -> Option<LeaseId> {
        self.counters[row].lease.map(|id| LeaseId::new(id.get()))
    }
}
