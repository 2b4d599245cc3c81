//! Runs a short query on its caller's thread, because a switch of threads would take longer.
//!
//! Such a run fails as soon as it would wait, or has computed for too long. The query then starts
//! again on a thread of its own.

use std::sync::Arc;
use std::time::Duration;

use aspen_core::request::sql::{SqlPage, SqlPaging, SqlStatement};
use aspen_core::{Consistency, ConsistentCut, KeyRange, SqlError};

use super::kept::RunLength;
use super::named::OpenNamed;
use super::session::Scope;
use super::statement::StatementRun;
use super::{QueriedShards, ShardedSql};
use crate::stop::StopSignal;

const INLINE_TIME_MAX: Duration = Duration::from_millis(5);

/// A function over a long text cannot be interrupted.
const INLINE_PARAMETER_BYTES_MAX: usize = 4 * 1024;

impl ShardedSql {
    /// Takes the snapshot for a statement that reads one shard, and whose last run was short.
    pub(super) async fn snapshot_if_short(
        &self,
        shards: &dyn QueriedShards,
        statement: &SqlStatement,
    ) -> Result<Option<ConsistentCut>, SqlError> {
        let SqlStatement { request, parameters, paging, position, group, .. } = statement;
        let is_short = (*paging, position, group) == (SqlPaging::Off, &None, &None)
            && request.consistency == Consistency::Linearizable
            && parameters.len_bytes() <= INLINE_PARAMETER_BYTES_MAX
            && shards.owners(&KeyRange::all()).len() == 1
            && self.kept.has(&request.query, |it| it.length == RunLength::Short);
        if !is_short {
            return Ok(None);
        }
        Ok(Some(ConsistentCut::assume_all_keys(shards.snapshot(&KeyRange::all()).await?)))
    }

    pub(super) fn run_inline(
        &self,
        shards: &Arc<dyn QueriedShards>,
        statement: &SqlStatement,
        snapshot: ConsistentCut,
        open: OpenNamed<'_>,
    ) -> Option<SqlPage> {
        let (mut stop, _caller) = StopSignal::after(INLINE_TIME_MAX);
        stop.is_inline = true;
        let mut run = StatementRun::new(statement, &self.kept, None);
        let page =
            super::run(shards, &statement.request, &stop, Scope::AllKeys, |session, has_shard| {
                session.read_at(snapshot.clone());
                run.attempt(session, has_shard, open)
            });
        page.ok()
    }
}
