//! A reader for bbolt databases, etcd's storage format. It trusts no offset in the file.

use std::collections::BTreeSet;
use std::io::{Read, Seek, SeekFrom};

use super::snapshot::{Result, damaged};
use crate::bolt_format::{BRANCH, ELEMENT_BYTES, HEADER_BYTES, LEAF, MAGIC_AND_VERSION, fnv1a};

pub(super) const TRUNCATED: &str = "it is truncated; copy it again";

/// Bytes of the file.
#[derive(Clone, Copy, Debug)]
pub(super) struct Span {
    offset: u64,
    pub(super) len: u64,
}

/// A tree, by the offset of its root page.
#[derive(Clone, Copy)]
pub(super) struct Bucket(u64);

pub(super) struct Bolt<R> {
    file: R,
    len_bytes: u64,
    page_bytes: u64,
    root: Bucket,
}

fn number(bytes: &[u8]) -> u64 {
    bytes.iter().rev().fold(0, |number, byte| number << 8 | u64::from(*byte))
}

impl<R: Read + Seek> Bolt<R> {
    pub(super) fn open(file: R, len_bytes: u64) -> Result<Self> {
        let mut bolt = Self { file, len_bytes, page_bytes: 0, root: Bucket(0) };
        let first = bolt.meta(0)?;
        bolt.page_bytes = number(&first[8..12]);
        // In a snapshot, both meta pages are intact. The later transaction counts.
        let metas = [bolt.meta(bolt.page_bytes)?, first];
        let meta = std::cmp::max_by_key(&metas[0], &metas[1], |meta| number(&meta[48..56]));
        if bolt.page_offset(&meta[40..48]) > len_bytes {
            return Err(damaged(TRUNCATED));
        }
        bolt.root = Bucket(bolt.page_offset(&meta[16..24]));
        Ok(bolt)
    }

    fn meta(&mut self, page: u64) -> Result<Vec<u8>> {
        if page + HEADER_BYTES + 64 > self.len_bytes {
            return Err(damaged(TRUNCATED));
        }
        let meta = self.read(Span { offset: page + HEADER_BYTES, len: 64 })?;
        match number(&meta[..8]) == MAGIC_AND_VERSION && fnv1a(&meta[..56]) == number(&meta[56..]) {
            true => Ok(meta),
            false => Err(damaged("it has no valid bbolt header")),
        }
    }

    fn page_offset(&self, id: &[u8]) -> u64 {
        number(id).saturating_mul(self.page_bytes)
    }

    /// The caller limits the length.
    pub(super) fn read(&mut self, Span { offset, len }: Span) -> Result<Vec<u8>> {
        if offset.saturating_add(len) > self.len_bytes {
            return Err(damaged("an offset is past the end of the file"));
        }
        let mut bytes = vec![0; len as usize];
        self.file.seek(SeekFrom::Start(offset))?;
        self.file.read_exact(&mut bytes)?;
        Ok(bytes)
    }

    /// Returns a top-level bucket.
    pub(super) fn bucket(&mut self, name: &str) -> Result<Option<Bucket>> {
        let Some(Span { offset, .. }) = self.get(self.root, name)? else { return Ok(None) };
        let root = self.read(Span { offset, len: 8 })?;
        // A small bucket has no page of its own, and follows its header.
        Ok(Some(Bucket(if number(&root) == 0 { offset + 16 } else { self.page_offset(&root) })))
    }

    /// Finds a value in a small bucket.
    pub(super) fn get(&mut self, bucket: Bucket, name: &str) -> Result<Option<Span>> {
        let mut found = None;
        self.for_each(bucket, |bolt, key, value| {
            if key.len == name.len() as u64 && bolt.read(key)? == name.as_bytes() {
                found = Some(value);
            }
            Ok(())
        })?;
        Ok(found)
    }

    /// Visits a bucket's keys and values in order.
    pub(super) fn for_each(
        &mut self,
        bucket: Bucket,
        mut visit: impl FnMut(&mut Self, Span, Span) -> Result<()>,
    ) -> Result<()> {
        let (mut pending, mut seen) = (vec![bucket.0], BTreeSet::new());
        // Rows do not overlap, so the work is bounded by the size of the file.
        let mut unvisited = self.len_bytes;
        let mut consume = |bytes| {
            unvisited = unvisited.checked_sub(bytes).ok_or_else(|| damaged("its rows overlap"))?;
            Result::Ok(())
        };
        while let Some(page) = pending.pop() {
            let header = self.read(Span { offset: page, len: HEADER_BYTES })?;
            let (kind, len) = (number(&header[8..10]), number(&header[10..12]) * ELEMENT_BYTES);
            if !seen.insert(page) || (kind != BRANCH && kind != LEAF) {
                return Err(damaged("a tree refers to an invalid page"));
            }
            consume(len)?;
            let elements = self.read(Span { offset: page + HEADER_BYTES, len })?;
            let elements = elements.as_chunks::<{ ELEMENT_BYTES as usize }>().0.iter();
            if kind == BRANCH {
                pending.extend(elements.rev().map(|element| self.page_offset(&element[8..])));
                continue;
            }
            for (index, element) in (0..).zip(elements) {
                let offset = page + HEADER_BYTES + index * ELEMENT_BYTES + number(&element[4..8]);
                let key = Span { offset, len: number(&element[8..12]) };
                let value = Span { offset: offset + key.len, len: number(&element[12..]) };
                consume(key.len + value.len)?;
                visit(self, key, value)?;
            }
        }
        Ok(())
    }
}
