//! Access to the shards of a store for transactions and snapshots, whether one or several.

use std::collections::BTreeMap;

use aspen_core::{
    CommitHints, Consistency, Key, KeyRange, KeyValue, KeyValueStore, ReadAt, ReadError,
    ReadRequest, Revision, ScanPage, ScanRequest, ShardId, Shards, Transaction, WriteCommand,
    WriteError,
};

/// The id that the shard of [`ShardAccess::One`] has here, whatever its id in the store.
pub(crate) const SOLE_SHARD: ShardId = ShardId::new(0);

/// The revision at which each shard is read.
pub(crate) type Revisions = BTreeMap<ShardId, Revision>;

/// The shards that a transaction or a snapshot may use.
#[derive(Clone, Copy)]
pub(crate) enum ShardAccess<'a> {
    /// One shard: the store has no other, or its transactions cannot span shards.
    One(&'a dyn KeyValueStore),
    /// All shards of a store whose transactions can span them.
    All(&'a dyn Shards),
}

impl ShardAccess<'_> {
    /// Every shard that may own a key of a range.
    pub(crate) fn owners(self, range: &KeyRange) -> Vec<ShardId> {
        match self {
            Self::One(_) => vec![SOLE_SHARD],
            Self::All(shards) => shards.owners(range),
        }
    }

    /// Reads keys, in each shard at its revision in `at`, or linearizably if it has none there.
    pub(crate) async fn read_at(
        self,
        keys: Vec<Key>,
        at: &Revisions,
    ) -> Result<ReadAt<Vec<Option<KeyValue>>>, ReadError> {
        match self {
            Self::One(store) => {
                let reply = store.read(ReadRequest { keys, consistency: sole(at) }).await?;
                let revisions = Revisions::from([(SOLE_SHARD, reply.revision)]);
                Ok(ReadAt { found: reply.values, revisions })
            }
            Self::All(shards) => shards.read_at(keys, at).await,
        }
    }

    /// Reads the first page of a range in the same way.
    pub(crate) async fn scan_at(
        self,
        request: ScanRequest,
        at: &Revisions,
    ) -> Result<ReadAt<ScanPage>, ReadError> {
        match self {
            Self::One(store) => {
                let request = ScanRequest { consistency: sole(at), cursor: None, ..request };
                let page = store.scan(request).await?;
                let revisions = Revisions::from([(SOLE_SHARD, page.revision)]);
                Ok(ReadAt { found: page, revisions })
            }
            Self::All(shards) => shards.scan_at(request, at).await,
        }
    }

    /// Commits a part in each shard, in all of them or in none. The deciding shard is that of the
    /// first write.
    pub(crate) async fn commit(
        self,
        deciding_shard: ShardId,
        mut parts: BTreeMap<ShardId, Transaction>,
        hints: &CommitHints,
    ) -> Result<Revision, WriteError> {
        match self {
            Self::One(store) => {
                let part = parts.remove(&SOLE_SHARD).unwrap_or_default();
                Ok(store.write(WriteCommand::Transaction(part)).await?.revision)
            }
            Self::All(shards) => shards.commit_with(deciding_shard, parts, hints).await,
        }
    }
}

fn sole(at: &Revisions) -> Consistency {
    at.get(&SOLE_SHARD).copied().map_or(Consistency::Linearizable, Consistency::AtRevision)
}
