//! A writer for bbolt databases. It builds each tree once, bottom-up from sorted rows.

use std::io::{self, Write};

use crate::bolt_format::{
    BRANCH, ELEMENT_BYTES, FREE_LIST, HEADER_BYTES, LEAF, MAGIC_AND_VERSION, META, fnv1a,
};

pub(super) const BOLT_PAGE_BYTES: u64 = 4_096;
const FREE_LIST_PAGE: u64 = 2;

/// A leaf spans several pages, or values just above a page's size would double the file.
const LEAF_BYTES: u64 = 8 * BOLT_PAGE_BYTES;

/// This many revisions fit into a page.
const BRANCH_CHILDREN: usize = 100;
/// bbolt panics when it rebalances below a branch with fewer children.
const BRANCH_CHILDREN_MIN: usize = 2;

/// Marks the value of a leaf's element as a bucket.
const BUCKET_FLAG: u64 = 1;

pub(super) type Row = (Vec<u8>, Vec<u8>);

/// The first key and the page of a subtree.
type Child = (Vec<u8>, u64);

pub(super) struct BoltWriter<W> {
    out: W,
    pages: u64,
    buckets: Vec<Row>,
    /// For each level of the current tree, the subtrees that have no parent yet.
    levels: Vec<Vec<Child>>,
}

impl<W: Write> BoltWriter<W> {
    /// The file starts with its number of pages, which [`BoltWriter::finish`] of a dry run returns.
    pub(super) fn new(out: W, pages: u64) -> io::Result<Self> {
        let mut writer = Self { out, pages: 0, buckets: Vec::new(), levels: Vec::new() };
        let root = pages.saturating_sub(1);
        for transaction in [0, 1] {
            let meta = words([
                MAGIC_AND_VERSION,
                BOLT_PAGE_BYTES,
                root,
                0,
                FREE_LIST_PAGE,
                pages,
                transaction,
            ]);
            writer.page(META, 0, [&meta, &words([fnv1a(&meta)])])?;
        }
        writer.page(FREE_LIST, 0, [&[], &[]])?;
        Ok(writer)
    }

    /// Writes a bucket from rows in key order.
    pub(super) fn bucket(
        &mut self,
        name: &str,
        rows: impl IntoIterator<Item = io::Result<Row>>,
    ) -> io::Result<()> {
        let (mut leaf, mut leaf_bytes) = (Vec::new(), HEADER_BYTES);
        for row in rows {
            let row = row?;
            let row_bytes = ELEMENT_BYTES + (row.0.len() + row.1.len()) as u64;
            if !leaf.is_empty() && leaf_bytes + row_bytes > LEAF_BYTES {
                self.leaf(std::mem::take(&mut leaf), 0)?;
                leaf_bytes = HEADER_BYTES;
            }
            leaf_bytes += row_bytes;
            leaf.push(row);
        }
        self.leaf(leaf, 0)?;
        let mut level = 0;
        while self.levels[level].len() > 1 {
            self.branch(level, self.levels[level].len())?;
            level += 1;
        }
        self.buckets.push((name.into(), words([self.levels[level][0].1, 0])));
        self.levels.clear();
        Ok(())
    }

    /// Writes the list of buckets, which must fit into the last page. Returns the number of pages.
    pub(super) fn finish(mut self) -> io::Result<u64> {
        let mut buckets = std::mem::take(&mut self.buckets);
        buckets.sort();
        self.leaf(buckets, BUCKET_FLAG).map(|()| self.pages)
    }

    fn leaf(&mut self, rows: Vec<Row>, flags: u64) -> io::Result<()> {
        let (mut elements, mut data) = (Vec::new(), Vec::new());
        for (index, (key, value)) in rows.iter().enumerate() {
            let offset = (rows.len() - index) as u64 * ELEMENT_BYTES + data.len() as u64;
            elements.extend(words([
                flags | offset << 32,
                key.len() as u64 | (value.len() as u64) << 32,
            ]));
            data.extend_from_slice(key);
            data.extend_from_slice(value);
        }
        let page = self.page(LEAF, rows.len(), [&elements, &data])?;
        self.add_child(0, (rows.into_iter().next().unwrap_or_default().0, page))
    }

    /// Gives the first subtrees of a level their parent.
    fn branch(&mut self, level: usize, count: usize) -> io::Result<()> {
        let first_key = self.levels[level][0].0.clone();
        let (mut elements, mut keys) = (Vec::new(), Vec::new());
        for (index, (key, page)) in self.levels[level].drain(..count).enumerate() {
            let offset = (count - index) as u64 * ELEMENT_BYTES + keys.len() as u64;
            elements.extend(words([offset | (key.len() as u64) << 32, page]));
            keys.extend(key);
        }
        let page = self.page(BRANCH, count, [&elements, &keys])?;
        self.add_child(level + 1, (first_key, page))
    }

    fn add_child(&mut self, level: usize, child: Child) -> io::Result<()> {
        if level == self.levels.len() {
            self.levels.push(Vec::new());
        }
        self.levels[level].push(child);
        if self.levels[level].len() == BRANCH_CHILDREN + BRANCH_CHILDREN_MIN {
            self.branch(level, BRANCH_CHILDREN)?;
        }
        Ok(())
    }

    /// Writes a page with its overflow pages, and returns its id.
    fn page(&mut self, kind: u64, count: usize, [elements, data]: [&[u8]; 2]) -> io::Result<u64> {
        let len = HEADER_BYTES + (elements.len() + data.len()) as u64;
        let (id, pages) = (self.pages, len.div_ceil(BOLT_PAGE_BYTES));
        let header = words([id, kind | (count as u64) << 16 | (pages - 1) << 32]);
        let padding = vec![0; (pages * BOLT_PAGE_BYTES - len) as usize];
        [&header, elements, data, &padding]
            .into_iter()
            .try_for_each(|part| self.out.write_all(part))?;
        self.pages += pages;
        Ok(id)
    }
}

fn words<const N: usize>(words: [u64; N]) -> Vec<u8> {
    words.map(u64::to_le_bytes).concat()
}
