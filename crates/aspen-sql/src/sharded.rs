//! SQL over several shards at one moment.
//!
//! The query runs on an empty database in memory with virtual tables (`table`, `cursor`). They ask
//! the shards for the ranges that the query's conditions leave (`plan`, `wanted`), each at a
//! revision that the first range fixes (`session`), and read ahead from all shards at once
//! (`pages`, `history`, `rows`). SQLite checks every condition again, so that a table may answer
//! more than was asked for, never less (`pushdown`).

mod cache;
mod cursor;
mod history;
mod home_shard;
mod inline;
mod kept;
mod minimum;
mod named;
mod one_shard;
mod pages;
mod plan;
mod pushdown;
mod rows;
mod session;
mod shard_name;
mod shard_sql;
mod slot;
mod statement;
mod streaming;
mod table;
mod text;
mod wanted;

use std::collections::BTreeMap;
use std::panic::AssertUnwindSafe;
use std::sync::Arc;

use aspen_core::access::KeySet;
use aspen_core::{
    KeyRange, KeyValue, ReadError, ReadRequest, Revision, ScanPage, ScanRequest, ShardId, SqlError,
    SqlReply, SqlRequest,
};
use async_trait::async_trait;
use rusqlite::Connection;

use self::kept::KeptConnections;
pub use self::named::{Collation, NamedTable, ReadSnapshot};
pub use self::one_shard::ShardState;
use self::pushdown::Pushdown;
use self::session::{Failure, QuerySession, Scope};
use self::shard_name::names_shard;
use self::slot::Slot;
#[doc(hidden)]
pub use self::statement::QueryAccess;
use self::streaming::PausedQueries;
pub(crate) use self::text::refuse_number_against_value;
pub use self::wanted::glob_range;
use super::errors::store_error;
use super::permits::QueryPermits;
use super::run::{answer, configure};
use super::stop::StopSignal;
use super::views::{self, Views};

/// How many times compaction may overtake a query before it fails.
const RUNS_MAX: usize = 4;

/// The shards that a query reads, wherever they are.
#[async_trait]
pub trait QueriedShards: Send + Sync + 'static {
    /// Every shard that may own a key of a range, in ascending order.
    fn owners(&self, range: &KeyRange) -> Vec<ShardId>;

    /// The part of a range that the views of keys show.
    ///
    /// # Errors
    /// If they must not be asked for that range.
    fn visible(&self, range: &KeyRange) -> Result<KeyRange, SqlError> {
        Ok(range.clone())
    }

    /// The newest revision of each owner of a range. Together they are one consistent state of
    /// that range, and of all keys if there is only one shard.
    ///
    /// # Errors
    /// As every read.
    async fn snapshot(&self, range: &KeyRange) -> Result<BTreeMap<ShardId, Revision>, ReadError>;

    /// Like [`QueriedShards::snapshot`], for all keys of one shard. It need not ask any other.
    #[doc(hidden)]
    async fn snapshot_of_shard(
        &self,
        _: ShardId,
    ) -> Result<BTreeMap<ShardId, Revision>, ReadError> {
        self.snapshot(&KeyRange::all()).await
    }

    /// Like [`QueriedShards::snapshot_of_shard`], if `keys` were then still as at `since`.
    #[doc(hidden)]
    async fn snapshot_if_unchanged(
        &self,
        _: ShardId,
        _keys: &KeySet,
        _since: &BTreeMap<ShardId, Revision>,
    ) -> Result<Option<BTreeMap<ShardId, Revision>>, ReadError> {
        Ok(None)
    }

    /// Reads a page of one shard.
    ///
    /// # Errors
    /// As every read.
    async fn scan(&self, shard: ShardId, request: ScanRequest) -> Result<ScanPage, ReadError>;

    /// Reads some keys of one shard, and returns those that exist.
    ///
    /// # Errors
    /// As every read.
    async fn read(&self, shard: ShardId, request: ReadRequest) -> Result<Vec<KeyValue>, ReadError> {
        let (mut entries, consistency) = (Vec::new(), request.consistency);
        for key in &request.keys {
            let scan = ScanRequest { consistency, ..ScanRequest::new(KeyRange::single(key)) };
            entries.extend(self.scan(shard, scan).await?.entries);
        }
        Ok(entries)
    }

    /// Asks one shard by SQL.
    ///
    /// # Errors
    /// See [`SqlError`].
    async fn sql(&self, shard: ShardId, request: SqlRequest) -> Result<SqlReply, SqlError>;
}

/// Answers SQL over several shards, with the limits that a query of one shard has.
#[derive(Debug)]
pub struct ShardedSql {
    permits: QueryPermits,
    /// For queries that are only compiled, which must not wait for those that run.
    compiling: QueryPermits,
    paused: AssertUnwindSafe<PausedQueries>,
    kept: AssertUnwindSafe<Arc<KeptConnections>>,
}

impl Default for ShardedSql {
    fn default() -> Self {
        let (compiling, paused, kept) = Default::default();
        Self { permits: QueryPermits::outer(), compiling, paused, kept }
    }
}

impl ShardedSql {
    /// Runs a query within its time limit.
    ///
    /// # Errors
    /// See [`SqlError`]; those of one shard name it.
    pub async fn run(
        &self,
        shards: Arc<dyn QueriedShards>,
        request: SqlRequest,
    ) -> Result<SqlReply, SqlError> {
        request.validate()?;
        require_threads()?;
        let limit_ms = request.timeout_ms;
        let work = move |stop: &StopSignal| {
            run(&shards, &request, stop, Scope::FirstRange, |session, has_shard_column| {
                run_once(session, has_shard_column, &request, stop)
            })
        };
        self.permits.run_blocking(limit_ms, work).await
    }
}

fn require_threads() -> Result<(), SqlError> {
    if cfg!(madsim) {
        let detail = "cross-shard SQL needs a thread, which is not available in a simulation";
        return Err(SqlError::Unsupported(detail.to_owned()));
    }
    Ok(())
}

fn run<T>(
    shards: &Arc<dyn QueriedShards>,
    request: &SqlRequest,
    stop: &StopSignal,
    mut scope: Scope,
    mut attempt: impl FnMut(&Arc<QuerySession>, bool) -> Result<T, SqlError>,
) -> Result<T, SqlError> {
    let mut pushdown = Pushdown::of(&request.query);
    let mut has_shard_column = !names_shard(&request.query);
    let mut overtaken = 0;
    // The scope widens at most twice, and an optimization that is turned off stays off.
    loop {
        let consistency = request.consistency;
        let session = QuerySession::new(shards.clone(), consistency, stop.clone(), pushdown, scope);
        let result = attempt(&session, has_shard_column);
        match session.take_failure() {
            None if !has_shard_column && matches!(result, Err(SqlError::InvalidSql(_))) => {
                has_shard_column = true;
            }
            None => return result,
            Some(Failure::BeyondScope(wider)) => scope = wider,
            Some(Failure::Replan(fewer)) => pushdown = fewer,
            Some(Failure::Error(SqlError::Read(ReadError::Compacted { .. })))
                if overtaken + 1 < RUNS_MAX =>
            {
                overtaken += 1;
            }
            Some(Failure::Error(error)) => return Err(error),
        }
    }
}

fn run_once(
    session: &Arc<QuerySession>,
    has_shard_column: bool,
    request: &SqlRequest,
    stop: &StopSignal,
) -> Result<SqlReply, SqlError> {
    if stop.is_due() {
        return Err(stop.error());
    }
    let (connection, views) = open(&Slot::new(session), has_shard_column).map_err(store_error)?;
    answer(connection, views, request, Revision::OF_SEVERAL_SHARDS, stop)
}

/// A connection to an empty database with the virtual tables.
fn open(
    session: &Slot<QuerySession>,
    has_shard_column: bool,
) -> rusqlite::Result<(Connection, Views)> {
    let connection = crate::temporary_files::connect(":memory:")?;
    configure(&connection)?;
    let views = views::none(&connection)?;
    table::register(&connection, session, &views.column_use(), has_shard_column)?;
    connection.pragma_update(None, "query_only", true)?;
    Ok((connection, views))
}
