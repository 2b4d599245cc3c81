//! Queries of one shard that name the `shard` column, or read a given revision.
//!
//! A view cannot hide a column from `SELECT *`, so a shard's own views have no such column. A query
//! that fails for that reason runs again on the virtual tables, which do.

use std::collections::BTreeMap;
use std::sync::Arc;

use aspen_core::{
    Consistency, KeyRange, KeyValueStore, MemoryStore, ReadError, Revision, ScanPage, ScanRequest,
    ShardId, SqlError, SqlQuery, SqlReply, SqlRequest,
};
use async_trait::async_trait;
use parking_lot::Mutex;

use super::shard_name::ShardName;
use super::{QueriedShards, ShardedSql};
use crate::state::StateMachine;

impl ShardedSql {
    /// Runs a query on one shard as [`StateMachine::sql`] does, but with the `shard` column.
    ///
    /// # Errors
    /// See [`SqlError`].
    pub async fn run_on_shard(
        &self,
        shard: ShardId,
        state: &Arc<dyn StateMachine>,
        request: SqlRequest,
    ) -> Result<SqlReply, SqlError> {
        let result = state.sql(request.clone()).await;
        self.retry(result, shard, Source::State(state.clone(), None), request).await
    }

    /// Runs a query on one shard as it was at a revision.
    ///
    /// # Errors
    /// See [`SqlError`].
    pub async fn run_on_shard_at(
        &self,
        shard: ShardId,
        state: &Arc<dyn StateMachine>,
        revision: Revision,
        request: SqlRequest,
    ) -> Result<SqlReply, SqlError> {
        self.run_on_source(shard, Source::State(state.clone(), Some(revision)), request).await
    }

    /// Runs a query of a `MemoryStore` again if its result says that it needs the `shard` column.
    pub(in super::super) async fn retry_in_memory(
        &self,
        result: Result<SqlReply, SqlError>,
        store: MemoryStore,
        request: SqlRequest,
    ) -> Result<SqlReply, SqlError> {
        self.retry(result, ShardId::new(0), Source::Memory(store), request).await
    }

    async fn retry(
        &self,
        result: Result<SqlReply, SqlError>,
        shard: ShardId,
        source: Source,
        request: SqlRequest,
    ) -> Result<SqlReply, SqlError> {
        match (ShardName::in_query(&request.query), &result) {
            (ShardName::AliasOrColumn, Err(SqlError::InvalidSql(_))) | (ShardName::Column, _) => {}
            _ => return result,
        }
        self.run_on_source(shard, source, request).await
    }

    async fn run_on_source(
        &self,
        shard: ShardId,
        source: Source,
        request: SqlRequest,
    ) -> Result<SqlReply, SqlError> {
        let revision = Mutex::new(source.revision());
        let one = Arc::new(OneShard { shard, source, revision });
        // Makes the query take its revision from `snapshot`, which only reads local state.
        let request = SqlRequest { consistency: Consistency::Linearizable, ..request };
        let reply = self.run(one.clone(), request).await?;
        Ok(SqlReply { revision: *one.revision.lock(), ..reply })
    }
}

/// Returns an empty shard, for a query that is only compiled.
pub(super) fn empty() -> Arc<dyn QueriedShards> {
    let (source, revision) = (Source::Memory(MemoryStore::new()), Mutex::new(Revision::ZERO));
    Arc::new(OneShard { shard: ShardId::new(0), source, revision })
}

enum Source {
    /// A state machine, and the revision to read if not the newest.
    State(Arc<dyn StateMachine>, Option<Revision>),
    Memory(MemoryStore),
}

impl Source {
    fn revision(&self) -> Revision {
        match self {
            Self::State(state, at) => at.unwrap_or_else(|| state.revision()),
            Self::Memory(store) => store.revision(),
        }
    }
}

struct OneShard {
    shard: ShardId,
    source: Source,
    /// The revision of the latest snapshot.
    revision: Mutex<Revision>,
}

#[async_trait]
impl QueriedShards for OneShard {
    fn owners(&self, _: &KeyRange) -> Vec<ShardId> {
        vec![self.shard]
    }

    async fn snapshot(&self, _: &KeyRange) -> Result<BTreeMap<ShardId, Revision>, ReadError> {
        let revision = self.source.revision();
        *self.revision.lock() = revision;
        Ok([(self.shard, revision)].into())
    }

    async fn scan(&self, _: ShardId, request: ScanRequest) -> Result<ScanPage, ReadError> {
        let at = match request.effective_consistency() {
            Consistency::AtRevision(at) => Some(at),
            _ => None,
        };
        match &self.source {
            Source::State(state, _) => Ok(state.scan(request, at).await?),
            Source::Memory(store) => store.scan(request).await,
        }
    }

    async fn sql(&self, _: ShardId, request: SqlRequest) -> Result<SqlReply, SqlError> {
        match &self.source {
            Source::State(state, _) => state.sql(request).await,
            Source::Memory(store) => store.sql(request).await,
        }
    }
}
