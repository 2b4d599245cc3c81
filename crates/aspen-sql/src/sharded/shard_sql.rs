//! SQL that a query over several shards sends to one of them.

use std::collections::BTreeMap;
use std::time::Duration;

use aspen_core::{
    Consistency, KeyRange, ReadError, Revision, SQL_TIMEOUT_MS_MAX, ShardId, SqlError, SqlReply,
    SqlRequest, runtime,
};
use futures_util::future::try_join_all;

use super::{QueriedShards, ShardedSql};

/// The pause before another replica is asked for what the last one did not have in its database.
const BEHIND_PAUSE: Duration = Duration::from_millis(20);

/// Begins these queries. It is a comment, so that SQLite ignores it.
const SUBQUERY_MARK: &str = "/* aspen subquery */ ";

impl ShardedSql {
    /// Returns whether a cross-shard query has sent this request. It reads history up to a revision
    /// that is already fixed, so transaction locks do not concern it.
    #[doc(hidden)]
    pub fn is_subquery(request: &SqlRequest) -> bool {
        request.query.starts_with(SUBQUERY_MARK)
    }
}

/// Asks a shard until it answers from a state that has the revision. The caller limits the time.
pub(super) async fn ask(
    shards: &dyn QueriedShards,
    shard: ShardId,
    request: &SqlRequest,
    at: Revision,
) -> Result<SqlReply, SqlError> {
    loop {
        match shards.sql(shard, request.clone()).await {
            Ok(reply) if reply.revision >= at => return Ok(reply),
            Ok(_) => runtime::sleep(BEHIND_PAUSE).await,
            // The shard has waited a while already. Whoever holds the lock has not committed by the
            // revision.
            Err(SqlError::Read(ReadError::LockHeld(_))) => {}
            Err(SqlError::Read(error)) => return Err(in_shard(shard, error).into()),
            Err(error) => return Err(error),
        }
    }
}

/// A request that takes at most the rest of the query's time.
pub(super) fn request(query: String, consistency: Consistency, limit: Duration) -> SqlRequest {
    let query = format!("{SUBQUERY_MARK}{query}");
    let limit_ms = u64::try_from(limit.as_millis()).unwrap_or(SQL_TIMEOUT_MS_MAX);
    let timeout_ms = limit_ms.clamp(1, SQL_TIMEOUT_MS_MAX);
    SqlRequest { timeout_ms, consistency, ..SqlRequest::new(query) }
}

/// The revision that some replica of each owner of the range has in its database.
pub(super) async fn held_revisions(
    shards: &dyn QueriedShards,
    range: &KeyRange,
    limit: Duration,
) -> Result<BTreeMap<ShardId, Revision>, SqlError> {
    let request = request("SELECT 1".to_owned(), Consistency::Stale, limit);
    let asked = shards.owners(range).into_iter().map(async |shard| {
        let reply = ask(shards, shard, &request, Revision::ZERO).await?;
        Ok::<_, SqlError>((shard, reply.revision))
    });
    Ok(try_join_all(asked).await?.into_iter().collect())
}

/// Adds the shard to the errors that do not name it.
pub(super) fn in_shard(shard: ShardId, error: ReadError) -> ReadError {
    let named = |detail| format!("shard {shard}: {detail}");
    match error {
        ReadError::Unavailable(detail) => ReadError::ShardUnavailable { shard, detail },
        ReadError::Timeout(detail) => ReadError::Timeout(named(detail)),
        ReadError::Overloaded(detail) => ReadError::Overloaded(named(detail)),
        ReadError::Corrupt(detail) => ReadError::Corrupt(named(detail)),
        other => other,
    }
}
