//! The rows of a table, of all shards that are wanted.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use aspen_core::{
    Key, KeyRange, Projection, ReadError, Revision, SQL_REPLY_BYTES_MAX, ScanOrder, ShardId,
    SqlError, SqlValue,
};
use futures_util::future::try_join_all;

use super::history::HistoryPages;
use super::pages::{KeyVersion, LivePages, READ_AHEAD_BYTES, ShardVersions};
use super::plan::{Table, TablePlan};
use super::session::{Failure, QuerySession};
use super::wanted::Wanted;
use super::{QueriedShards, shard_sql};

/// How many shards' histories are read at a time. Each holds two pages, and a page may be as large
/// as an answer to a query.
const HISTORIES_READ_MAX: usize = READ_AHEAD_BYTES / (2 * SQL_REPLY_BYTES_MAX);

const _: () = assert!(HISTORIES_READ_MAX > 0);

/// One row.
#[derive(Clone)]
pub(super) enum Row {
    /// A key's present or past state.
    Version { version: KeyVersion, shard: ShardId },
    /// A shard's state.
    State { revision: Revision, horizon: Revision, shard: ShardId },
    /// A row of which no column is needed.
    Counted,
}

/// Rows that are still to come.
pub(super) enum Rows {
    /// The keys that exist, merged in their order: the next version of each shard.
    ByKey { order: ScanOrder, next: BTreeMap<Key, (KeyVersion, ShardVersions)> },
    /// History, one shard after the other: those that are read, and the rest.
    ByShard { begun: VecDeque<ShardVersions>, rest: VecDeque<HistoryPages> },
    /// So many rows without columns.
    Counted(u64),
    /// Rows in memory, and the index of the next.
    Listed(Arc<[Row]>, usize),
}

impl Rows {
    /// Begins to read a table.
    pub(super) fn read(
        session: &QuerySession,
        table: Table,
        plan: TablePlan,
        wanted: Wanted,
    ) -> Result<Self, Failure> {
        let range = match table {
            Table::KvState => wanted.range.clone(),
            _ => session.shards.visible(&wanted.range)?,
        };
        if range.is_empty() {
            return Ok(Self::Counted(0));
        }
        let mut shards = session.revisions(&range)?;
        let is_wanted = |shard: ShardId| wanted.shard.is_none_or(|it| it == i64::from(shard.get()));
        shards.retain(|(shard, _)| is_wanted(*shard));
        match table {
            Table::KvState => states(session, shards),
            Table::KvHistory => Ok(history(session, &shards, &range, plan)),
            Table::Kv | Table::KvRaw if plan.projection == Projection::CountOnly => {
                count(session, shards, &range, plan)
            }
            Table::Kv | Table::KvRaw => merged(session, &shards, &range, plan),
        }
    }

    /// The next row; blocks until there is one.
    pub(super) fn next(&mut self, session: &QuerySession) -> Result<Option<Row>, Failure> {
        match self {
            Self::ByKey { order, next } => {
                let first = match order {
                    ScanOrder::Forward => next.pop_first(),
                    ScanOrder::Reverse => next.pop_last(),
                };
                let Some((_, (version, rest))) = first else { return Ok(None) };
                let shard = rest.shard;
                insert(next, rest, session)?;
                Ok(Some(Row::Version { version, shard }))
            }
            Self::ByShard { begun, rest } => {
                while let Some(first) = begun.front_mut() {
                    if let Some(version) = first.next(session)? {
                        return Ok(Some(Row::Version { version, shard: first.shard }));
                    }
                    begun.pop_front();
                    begun.extend(rest.pop_front().map(|next| begin(session, next)));
                }
                Ok(None)
            }
            Self::Counted(0) => Ok(None),
            Self::Counted(count) => {
                *count -= 1;
                Ok(Some(Row::Counted))
            }
            Self::Listed(rows, next) => {
                *next += 1;
                Ok(rows.get(*next - 1).cloned())
            }
        }
    }
}

fn merged(
    session: &QuerySession,
    shards: &[(ShardId, Revision)],
    range: &KeyRange,
    plan: TablePlan,
) -> Result<Rows, Failure> {
    let read = |at: &(ShardId, Revision)| {
        let pages = LivePages::new(session.shards.clone(), *at, range.clone(), plan, shards.len());
        ShardVersions::read(session, at.0, pages)
    };
    // All of them begin before the first is waited for.
    let begun: Vec<ShardVersions> = shards.iter().map(read).collect();
    let mut next = BTreeMap::new();
    for versions in begun {
        insert(&mut next, versions, session)?;
    }
    Ok(Rows::ByKey { order: plan.order, next })
}

/// Puts a shard where its next key belongs; drops it when it has none.
fn insert(
    next: &mut BTreeMap<Key, (KeyVersion, ShardVersions)>,
    mut versions: ShardVersions,
    session: &QuerySession,
) -> Result<(), Failure> {
    let Some(version) = versions.next(session)? else { return Ok(()) };
    let key = version.entry.key.clone();
    match next.insert(key.clone(), (version, versions)) {
        None => Ok(()),
        Some(_) => {
            let error = ReadError::Bug(format!("two shards have the key {key:?}"));
            Err(SqlError::from(error).into())
        }
    }
}

fn history(
    session: &QuerySession,
    shards: &[(ShardId, Revision)],
    range: &KeyRange,
    plan: TablePlan,
) -> Rows {
    let read = |at: &(ShardId, Revision)| {
        let live = LivePages::new(session.shards.clone(), *at, range.clone(), plan, shards.len());
        HistoryPages::new(session, *at, range.clone(), plan, live)
    };
    let mut rest: VecDeque<HistoryPages> = shards.iter().map(read).collect();
    let first = rest.drain(..rest.len().min(HISTORIES_READ_MAX));
    let begun = first.map(|pages| begin(session, pages)).collect();
    Rows::ByShard { begun, rest }
}

fn begin(session: &QuerySession, pages: HistoryPages) -> ShardVersions {
    ShardVersions::read(session, pages.shard, pages)
}

/// Lets every shard count, instead of its keys.
fn count(
    session: &QuerySession,
    shards: Vec<(ShardId, Revision)>,
    range: &KeyRange,
    plan: TablePlan,
) -> Result<Rows, Failure> {
    let (among, range) = (session.shards.clone(), range.clone());
    let counts = session.wait(async move {
        let count = async |at: (ShardId, Revision)| {
            LivePages::new(among.clone(), at, range.clone(), plan, 1).count().await
        };
        try_join_all(shards.into_iter().map(count)).await
    })?;
    Ok(Rows::Counted(counts.into_iter().sum()))
}

fn states(session: &QuerySession, shards: Vec<(ShardId, Revision)>) -> Result<Rows, Failure> {
    let query = "SELECT horizon FROM kv_state".to_owned();
    let request = shard_sql::request(query, session.consistency, session.stop.remaining());
    let among: Arc<dyn QueriedShards> = session.shards.clone();
    let states = session.wait(async move {
        let state = async |(shard, revision): (ShardId, Revision)| {
            let reply = shard_sql::ask(&*among, shard, &request, revision).await?;
            let horizon = match reply.rows.first().and_then(|row| row.0.first()) {
                Some(SqlValue::Integer(horizon)) => Revision::new(horizon.cast_unsigned()),
                _ => return Err(ReadError::Bug(format!("shard {shard} has no horizon")).into()),
            };
            Ok::<_, SqlError>(Row::State { revision, horizon: horizon.min(revision), shard })
        };
        try_join_all(shards.into_iter().map(state)).await
    })?;
    Ok(Rows::Listed(states.into(), 0))
}
