//! Reads the rows at a list of keys, in its order and in batches.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use aspen_core::{Consistency, Key, KeyRange, KeyValue, ReadError, ReadRequest, SqlError};
use futures_util::future::try_join_all;

use super::super::session::{Failure, QuerySession};
use super::super::shard_sql::in_shard;

/// The first batch is small, because the size of the rows is not known yet.
const FIRST_BATCH_ROWS: usize = 32;
const FULL_BATCH_ROWS: usize = 512;
const BATCH_BYTES_TARGET: usize = 2 * 1024 * 1024;

pub(super) struct KeyedRows {
    pub(super) session: Arc<QuerySession>,
    keys: VecDeque<Key>,
    entries: VecDeque<KeyValue>,
    batch_rows: usize,
}

impl KeyedRows {
    pub(super) fn new(session: Arc<QuerySession>, keys: Vec<Key>) -> Self {
        Self { session, keys: keys.into(), entries: VecDeque::new(), batch_rows: FIRST_BATCH_ROWS }
    }

    pub(super) fn next(&mut self) -> Result<Option<KeyValue>, Failure> {
        while self.entries.is_empty() && !self.keys.is_empty() {
            let count = self.batch_rows.min(self.keys.len());
            match self.read(count) {
                // The rows exceed the size of a reply.
                Err(Failure::Error(SqlError::Read(ReadError::Invalid(_)))) if count > 1 => {
                    self.batch_rows = count.div_ceil(8);
                }
                entries => {
                    self.entries = entries?.into();
                    self.keys.drain(..count);
                    let bytes: usize = self.entries.iter().map(KeyValue::len_bytes).sum();
                    self.batch_rows =
                        (count * BATCH_BYTES_TARGET / bytes.max(1)).clamp(1, FULL_BATCH_ROWS);
                }
            }
        }
        Ok(self.entries.pop_front())
    }

    fn read(&self, count: usize) -> Result<Vec<KeyValue>, Failure> {
        let mut by_owner = BTreeMap::<_, Vec<Key>>::new();
        for key in self.keys.iter().take(count) {
            for owner in self.session.revisions(&KeyRange::single(key))? {
                by_owner.entry(owner).or_default().push(key.clone());
            }
        }
        let shards = self.session.shards.clone();
        let replies = self.session.wait(async move {
            let reads = by_owner.into_iter().map(async |((shard, revision), keys)| {
                let request = ReadRequest { keys, consistency: Consistency::AtRevision(revision) };
                shards.read(shard, request).await.map_err(|error| in_shard(shard, error))
            });
            Ok(try_join_all(reads).await?)
        })?;
        let mut entries: BTreeMap<Key, KeyValue> =
            replies.into_iter().flatten().map(|entry| (entry.key.clone(), entry)).collect();
        Ok(self.keys.iter().take(count).filter_map(|key| entries.remove(key)).collect())
    }
}
