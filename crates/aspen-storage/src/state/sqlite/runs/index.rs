//! The index of a partition: the last key of each block, and a Bloom filter of all keys.
//!
//! It holds the number of the filter's lines, the filter, the end offset of each of those keys, and
//! the keys. An index fits a page, so that it can be evicted and read again like any block.

use super::block::BLOCK_BYTES;
use super::encoding::Malformed;

/// With long keys, an index is larger than a page instead of describing fewer blocks.
const BLOCKS_MIN: usize = if cfg!(any(test, madsim)) { 2 } else { 16 };

/// An index is full at this size, which leaves room for what the last block adds.
const INDEX_BYTES: usize = if cfg!(any(test, madsim)) { 128 } else { BLOCK_BYTES - 512 };

/// About one in a hundred absent keys passes the filter.
const FILTER_BITS_PER_KEY: usize = 10;

/// All bits of a key are in one line of the filter, and so cost one miss of the CPU's cache.
const LINE_BYTES: usize = 64;
const PROBES: u32 = 6;

const OFFSET_BYTES: usize = size_of::<u32>();

#[derive(Clone, Copy)]
pub(super) struct KeyHash(u64);

impl KeyHash {
    pub(super) fn of(key: &[u8]) -> Self {
        Self(seahash::hash(key))
    }

    /// Returns the byte and the mask of each of the key's bits, in a filter of `lines`.
    fn bits(self, lines: usize) -> impl Iterator<Item = (usize, u8)> {
        let line = ((u128::from(self.0) * lines as u128) >> u64::BITS) as usize;
        (0..PROBES).map(move |probe| {
            let bit = (self.0 >> (9 * probe)) as usize % (8 * LINE_BYTES);
            (line * LINE_BYTES + bit / 8, 1 << (bit % 8))
        })
    }
}

#[derive(Default)]
pub(super) struct IndexBuilder {
    ends: Vec<u8>,
    keys: Vec<u8>,
    hashes: Vec<KeyHash>,
}

impl IndexBuilder {
    pub(super) fn add_key(&mut self, key: &[u8]) {
        self.hashes.push(KeyHash::of(key));
    }

    pub(super) fn add_block(&mut self, last_key: &[u8]) {
        self.keys.extend_from_slice(last_key);
        self.ends.extend_from_slice(&(self.keys.len() as u32).to_le_bytes());
    }

    pub(super) fn blocks(&self) -> usize {
        self.ends.len() / OFFSET_BYTES
    }

    fn lines(&self) -> usize {
        (self.hashes.len() * FILTER_BITS_PER_KEY).div_ceil(8 * LINE_BYTES)
    }

    pub(super) fn is_full(&self) -> bool {
        let bytes = self.ends.len() + self.keys.len() + self.lines() * LINE_BYTES;
        self.blocks() >= BLOCKS_MIN && bytes >= INDEX_BYTES
    }

    pub(super) fn finish(self) -> Vec<u8> {
        let lines = self.lines();
        let mut filter = vec![0; lines * LINE_BYTES];
        for (byte, mask) in self.hashes.iter().flat_map(|hash| hash.bits(lines)) {
            filter[byte] |= mask;
        }
        [&(lines as u32).to_le_bytes()[..], &filter, &self.ends, &self.keys].concat()
    }
}

pub(super) struct Index<'a> {
    ends: &'a [[u8; OFFSET_BYTES]],
    keys: &'a [u8],
    filter: &'a [u8],
}

impl<'a> Index<'a> {
    pub(super) fn parse(bytes: &'a [u8], blocks: usize) -> Result<Self, Malformed> {
        let (lines, rest) = bytes.split_first_chunk().ok_or(Malformed)?;
        let filter_bytes = (u32::from_le_bytes(*lines) as usize).saturating_mul(LINE_BYTES);
        let (filter, rest) = rest.split_at_checked(filter_bytes).ok_or(Malformed)?;
        let ends = rest.as_chunks().0.get(..blocks).ok_or(Malformed)?;
        if filter.is_empty() || ends.is_empty() {
            return Err(Malformed);
        }
        Ok(Self { ends, keys: &rest[blocks * OFFSET_BYTES..], filter })
    }

    pub(super) fn may_contain(&self, hash: KeyHash) -> bool {
        hash.bits(self.filter.len() / LINE_BYTES).all(|(byte, mask)| self.filter[byte] & mask != 0)
    }

    /// Returns the first block that ends at or after `key`, or else the last one.
    pub(super) fn block_of(&self, key: &[u8]) -> Result<usize, Malformed> {
        let end = |block: usize| u32::from_le_bytes(self.ends[block]) as usize;
        let (mut low, mut high) = (0, self.ends.len() - 1);
        while low < high {
            let middle = low.midpoint(high);
            let last_key = self.keys.get(middle.checked_sub(1).map_or(0, end)..end(middle));
            match last_key.ok_or(Malformed)? < key {
                true => low = middle + 1,
                false => high = middle,
            }
        }
        Ok(low)
    }
}
