//! The format of a block: the length of its values in two bytes, the values, and the *head*.
//!
//! For each record, the head has five varints: the bytes that its key shares with the previous one,
//! the key's other bytes, the length of its attributes plus one (0 for a deletion), the length of
//! its value, and its sequence number. The rest of the key and the attributes follow.

use std::cmp::Ordering;
use std::ops::Range;

use super::BlockId;
use super::encoding::{Decoder, Malformed, put_varint};
use crate::state::sqlite::checksums::page::PAGE_BYTES;

/// The largest row that SQLite keeps within one page. Only a block with a single record is larger.
/// Smaller in unit tests and simulated nodes, which write little.
pub(super) const BLOCK_BYTES: usize = if cfg!(any(test, madsim)) { 300 } else { 4_048 };

const LENGTH_BITS: u32 = 10;
const OFFSET_BITS: u32 = 12;
const VALUES_START: usize = 2;

pub(crate) const RUN_VALUE_BYTES_MAX: usize = (1 << LENGTH_BITS) - 1;

const _: () = assert!(BLOCK_BYTES < 1 << OFFSET_BITS);

/// Returns at most how much of the database a block takes. No page stays less than half full.
pub(super) fn space_bytes(block_bytes: u64) -> u64 {
    (2 * (block_bytes + 16)).min((block_bytes + 48).next_multiple_of(PAGE_BYTES as u64))
}

/// A key's entry, without its value.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Record<'a> {
    pub(crate) key: &'a [u8],
    /// Decides when a deletion [expires](super::ExpiredThrough).
    pub(crate) sequence: u64,
    /// What is cached with the key. `None` for a deletion.
    pub(crate) attributes: Option<&'a [u8]>,
}

/// The block, offset and length of a value.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct ValuePlace(pub(crate) i64);

impl ValuePlace {
    fn new(block: BlockId, offset: usize, length: usize) -> Result<Self, Malformed> {
        if offset >> OFFSET_BITS > 0 || length > RUN_VALUE_BYTES_MAX {
            return Err(Malformed);
        }
        Ok(Self((block.0 << OFFSET_BITS | offset as i64) << LENGTH_BITS | length as i64))
    }

    pub(super) fn block(self) -> BlockId {
        BlockId(self.0 >> (OFFSET_BITS + LENGTH_BITS))
    }

    pub(super) fn range(self) -> Range<usize> {
        let offset = (self.0 >> LENGTH_BITS) as usize % (1 << OFFSET_BITS);
        offset..offset + (self.0 as usize & RUN_VALUE_BYTES_MAX)
    }

    pub(crate) fn is_empty(self) -> bool {
        self.range().is_empty()
    }

    /// Returns the SQL for the value whose place is in a column. It is null if the block is gone.
    pub(crate) fn value_sql(column: &str) -> String {
        let offset = format!("({column} >> {LENGTH_BITS}) % {}", 1 << OFFSET_BITS);
        format!(
            "(SELECT substr(data, {offset} + 1, {column} & {RUN_VALUE_BYTES_MAX}) FROM main.block \
             WHERE id = {column} >> {})",
            OFFSET_BITS + LENGTH_BITS
        )
    }
}

/// Collects the records of a block in ascending order.
pub(super) struct BlockEncoder {
    data: Vec<u8>,
    head: Vec<u8>,
    /// Outlasts the block.
    pub(super) last_key: Vec<u8>,
}

impl BlockEncoder {
    pub(super) fn new() -> Self {
        Self { data: vec![0; VALUES_START], head: Vec::new(), last_key: Vec::new() }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.head.is_empty()
    }

    /// Adds a record if it fits. The first one always does.
    pub(super) fn try_push(&mut self, record: Record<'_>, value: &[u8]) -> bool {
        debug_assert!(value.len() <= RUN_VALUE_BYTES_MAX);
        let before = self.head.len();
        let shared = if before == 0 { 0 } else { shared_bytes(&self.last_key, record.key) };
        let (suffix, attributes) = (&record.key[shared..], record.attributes);
        for length in [shared, suffix.len(), attributes.map_or(0, |it| it.len() + 1), value.len()] {
            put_varint(&mut self.head, length as u64);
        }
        put_varint(&mut self.head, record.sequence);
        self.head.extend_from_slice(suffix);
        self.head.extend_from_slice(attributes.unwrap_or_default());
        if before > 0 && self.data.len() + value.len() + self.head.len() > BLOCK_BYTES {
            self.head.truncate(before);
            return false;
        }
        self.data.extend_from_slice(value);
        record.key.clone_into(&mut self.last_key);
        true
    }

    /// Passes the block and its head to `store`, and starts the next one.
    pub(super) fn finish<T>(&mut self, store: impl FnOnce(&[u8], &[u8]) -> T) -> T {
        let values_bytes = (self.data.len() - VALUES_START) as u16;
        self.data[..VALUES_START].copy_from_slice(&values_bytes.to_le_bytes());
        self.data.extend_from_slice(&self.head);
        let stored = store(&self.data, &self.head);
        self.data.truncate(VALUES_START);
        self.head.clear();
        stored
    }
}

fn shared_bytes(a: &[u8], b: &[u8]) -> usize {
    a.iter().zip(b).take_while(|(a, b)| a == b).count()
}

pub(super) fn head_of(block: &[u8]) -> Result<&[u8], Malformed> {
    let (values_bytes, rest) = block.split_first_chunk().ok_or(Malformed)?;
    rest.get(usize::from(u16::from_le_bytes(*values_bytes))..).ok_or(Malformed)
}

/// A record as a head has it.
struct HeadEntry<'a> {
    shared: usize,
    suffix: &'a [u8],
    sequence: u64,
    attributes: Option<&'a [u8]>,
    value: ValuePlace,
}

struct Entries<'a> {
    block: BlockId,
    rest: Decoder<'a>,
    value_offset: usize,
}

impl<'a> Entries<'a> {
    fn new(block: BlockId, head: &'a [u8]) -> Self {
        Self { block, rest: Decoder(head), value_offset: VALUES_START }
    }

    #[inline]
    fn next(&mut self) -> Result<Option<HeadEntry<'a>>, Malformed> {
        let rest = &mut self.rest;
        if rest.0.is_empty() {
            return Ok(None);
        }
        let (shared, suffix, attributes) = (rest.length()?, rest.length()?, rest.length()?);
        let (value_bytes, sequence) = (rest.length()?, rest.varint()?);
        let suffix = rest.bytes(suffix)?;
        let attributes = attributes.checked_sub(1).map(|length| rest.bytes(length)).transpose()?;
        let value = ValuePlace::new(self.block, self.value_offset, value_bytes)?;
        self.value_offset += value_bytes;
        Ok(Some(HeadEntry { shared, suffix, sequence, attributes, value }))
    }
}

/// Searches a head without rebuilding its keys.
pub(super) fn find<'a>(
    block: BlockId,
    head: &'a [u8],
    key: &'a [u8],
) -> Result<Option<(Record<'a>, ValuePlace)>, Malformed> {
    // The bytes that `key` shares with the previous key, which was smaller.
    let (mut entries, mut matched) = (Entries::new(block, head), 0);
    while let Some(HeadEntry { shared, suffix, sequence, attributes, value }) = entries.next()? {
        match shared.cmp(&matched).reverse().then_with(|| suffix.cmp(&key[matched..])) {
            Ordering::Less if shared == matched => matched += shared_bytes(suffix, &key[matched..]),
            Ordering::Less => {}
            Ordering::Equal => return Ok(Some((Record { key, sequence, attributes }, value))),
            Ordering::Greater => break,
        }
    }
    Ok(None)
}

/// The records of a head, for access in any order.
#[derive(Default)]
pub(super) struct DecodedHead {
    /// Each key, followed by its attributes.
    bytes: Vec<u8>,
    rows: Vec<Row>,
}

struct Row {
    key: Range<usize>,
    attributes_end: Option<usize>,
    sequence: u64,
    value: ValuePlace,
}

impl DecodedHead {
    /// Replaces the contents. A head has at least one record.
    pub(super) fn decode(&mut self, block: BlockId, head: &[u8]) -> Result<(), Malformed> {
        self.bytes.clear();
        self.rows.clear();
        // Enough for short keys, so that a new cursor allocates once.
        self.bytes.reserve(2 * head.len());
        self.rows.reserve(head.len() / 12);
        let (mut entries, mut key) = (Entries::new(block, head), 0..0);
        while let Some(HeadEntry { shared, suffix, sequence, attributes, value }) =
            entries.next()?
        {
            if shared > key.len() {
                return Err(Malformed);
            }
            let start = self.bytes.len();
            self.bytes.extend_from_within(key.start..key.start + shared);
            self.bytes.extend_from_slice(suffix);
            key = start..self.bytes.len();
            self.bytes.extend_from_slice(attributes.unwrap_or_default());
            let attributes_end = attributes.map(|_| self.bytes.len());
            self.rows.push(Row { key: key.clone(), attributes_end, sequence, value });
        }
        if self.rows.is_empty() { Err(Malformed) } else { Ok(()) }
    }

    pub(super) fn len(&self) -> usize {
        self.rows.len()
    }

    /// Returns how many keys are smaller than `key`.
    pub(super) fn rank(&self, key: &[u8]) -> usize {
        self.rows.partition_point(|row| &self.bytes[row.key.clone()] < key)
    }

    pub(super) fn key(&self, row: usize) -> &[u8] {
        &self.bytes[self.rows[row].key.clone()]
    }

    pub(super) fn record(&self, row: usize) -> Record<'_> {
        let Row { key, attributes_end, sequence, .. } = &self.rows[row];
        let attributes = attributes_end.map(|end| &self.bytes[key.end..end]);
        Record { key: self.key(row), sequence: *sequence, attributes }
    }

    pub(super) fn value(&self, row: usize) -> ValuePlace {
        self.rows[row].value
    }
}
