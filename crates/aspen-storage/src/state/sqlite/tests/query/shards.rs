//! Several state machines as the shards of one store, which notes what it is asked.

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use aspen_core::{
    Consistency, KeyRange, Operation, ReadError, Revision, ScanPage, ScanRequest, ShardId,
    SqlError, SqlReply, SqlRequest,
};
use aspen_sql::{QueriedShards, ShardedSql};
use async_trait::async_trait;
use parking_lot::Mutex;
use tokio::sync::RwLock;

use super::Queried;
use crate::state::SqliteStateMachine;
use crate::state::StateMachine;
use crate::state::sqlite::tests::support::{entry, open, transaction};

/// A store whose keys belong to shards by their last byte.
pub(super) struct Shards {
    sql: ShardedSql,
    pub(super) inner: Arc<Inner>,
}

pub(super) struct Inner {
    pub(super) machines: Vec<Arc<SqliteStateMachine>>,
    entries: AtomicU64,
    /// Held by writes, so that a snapshot sees each of them whole.
    writing: RwLock<()>,
    /// Held while a page is read.
    answering: RwLock<()>,
    /// Every page that was asked for.
    pub(super) scans: Mutex<Vec<(u16, ScanRequest)>>,
    /// The ranges whose revisions were asked for.
    pub(super) snapshots: Mutex<Vec<KeyRange>>,
    /// The error of every further page.
    pub(super) fails: Mutex<Option<ReadError>>,
}

impl Shards {
    pub(super) fn open(dir: &Path, count: u16) -> Arc<Self> {
        let machine = |shard| open(&dir.join(format!("shard-{shard}")));
        Arc::new(Self::of((0..count).map(machine).collect()))
    }

    pub(super) fn of(machines: Vec<Arc<SqliteStateMachine>>) -> Self {
        let inner = Inner {
            machines,
            entries: AtomicU64::default(),
            writing: RwLock::default(),
            answering: RwLock::default(),
            scans: Mutex::default(),
            snapshots: Mutex::default(),
            fails: Mutex::default(),
        };
        Self { sql: ShardedSql::default(), inner: Arc::new(inner) }
    }

    /// Writes everything at one moment.
    pub(super) async fn write(&self, operations: Vec<Operation>) {
        let mut parts = BTreeMap::<ShardId, Vec<Operation>>::new();
        for operation in operations {
            let (Operation::Put { key, .. } | Operation::Delete { key }) = &operation else {
                panic!("only keys here")
            };
            parts.entry(self.inner.owner(key.as_bytes())).or_default().push(operation);
        }
        let _writing = self.inner.writing.read().await;
        for (shard, part) in parts {
            let index = self.inner.entries.fetch_add(1, Ordering::Relaxed) + 1;
            let machine = &self.inner.machines[usize::from(shard.get())];
            machine.apply(vec![entry(index, vec![transaction(part)])]).await.unwrap();
        }
    }
}

impl Inner {
    fn owner(&self, key: &[u8]) -> ShardId {
        let count = u16::try_from(self.machines.len()).unwrap();
        ShardId::new(u16::from(*key.last().unwrap_or(&0)) % count)
    }

    /// Lets every page wait.
    pub(super) async fn block(&self) -> tokio::sync::RwLockWriteGuard<'_, ()> {
        self.answering.write().await
    }

    fn machine(&self, shard: ShardId) -> &SqliteStateMachine {
        &self.machines[usize::from(shard.get())]
    }
}

#[async_trait]
impl Queried for Shards {
    async fn query(&self, request: SqlRequest) -> Result<SqlReply, SqlError> {
        self.sql.run(self.inner.clone(), request).await
    }
}

#[async_trait]
impl QueriedShards for Inner {
    fn owners(&self, range: &KeyRange) -> Vec<ShardId> {
        let successor = [&range.start[..], b"\0"].concat();
        match &range.end {
            Some(end) if end[..] == successor => vec![self.owner(&range.start)],
            _ => (0..).map(ShardId::new).take(self.machines.len()).collect(),
        }
    }

    async fn snapshot(&self, range: &KeyRange) -> Result<BTreeMap<ShardId, Revision>, ReadError> {
        self.snapshots.lock().push(range.clone());
        let _unchanged = self.writing.write().await;
        let revision = |shard: ShardId| (shard, self.machine(shard).revision());
        Ok(self.owners(range).into_iter().map(revision).collect())
    }

    async fn scan(&self, shard: ShardId, request: ScanRequest) -> Result<ScanPage, ReadError> {
        self.scans.lock().push((shard.get(), request.clone()));
        let _answering = self.answering.read().await;
        if let Some(error) = self.fails.lock().clone() {
            return Err(error);
        }
        let Consistency::AtRevision(at) = request.effective_consistency() else {
            panic!("every page is read at a revision")
        };
        Ok(self.machine(shard).scan(request, Some(at)).await?)
    }

    async fn sql(&self, shard: ShardId, request: SqlRequest) -> Result<SqlReply, SqlError> {
        self.machine(shard).sql(request).await
    }
}
