//! Sequences of unique numbers.

use std::ops::Range;
use std::sync::Arc;

use aspen_core::InvalidRequest;
use tokio::sync::Mutex;

use super::CoordinationError;
use super::counter::add_if;
use super::keyspace::Keyspace;

/// The maximum number of values that a sequence reserves at a time. Values that are reserved but
/// never returned leave gaps.
pub const SEQUENCE_BLOCK_MAX: u32 = 1_000_000;

/// A generator of unique numbers. With a block size of 1, it returns 0, 1, 2 and so on.
///
/// With larger blocks, one round trip reserves many numbers. Each handle then returns increasing
/// numbers, and handles interleave block by block. Numbers that a handle reserves but does not
/// return are never used. Clones share a block. A write with an unknown outcome also leaves a gap.
#[derive(Clone, Debug)]
pub struct Sequence {
    keyspace: Keyspace,
    block: u32,
    left: Arc<Mutex<Range<u64>>>,
}

impl Sequence {
    pub(super) fn new(keyspace: Keyspace, block: u32) -> Self {
        Self { keyspace, block, left: Arc::default() }
    }

    /// Returns a number that has never been returned before, and is higher than all earlier numbers
    /// from this handle.
    ///
    /// # Errors
    /// See [`CoordinationError`]; also when there are no numbers left, or a clear or a restore has
    /// reset the sequence.
    pub async fn next(&self) -> Result<u64, CoordinationError> {
        let mut left = self.left.lock().await;
        if left.is_empty() {
            let block = self.take_block().await?;
            if block.start < left.end {
                // Every later block is below this, so the handle keeps failing.
                *left = u64::MAX..u64::MAX;
                let problem = "the sequence was reset by a clear or a restore; open it again";
                return Err(InvalidRequest::new(problem).into());
            }
            *left = block;
        }
        let number = left.start;
        left.start += 1;
        Ok(number)
    }

    async fn take_block(&self) -> Result<Range<u64>, CoordinationError> {
        let block = u64::from(self.block);
        let end = add_if(&self.keyspace, None, block.to_le_bytes()).await?;
        let end = end.map_or(0, u64::from_le_bytes);
        let start = end.checked_sub(block);
        let start = start.ok_or_else(|| InvalidRequest::new("the sequence is exhausted"))?;
        Ok(start..end)
    }
}
