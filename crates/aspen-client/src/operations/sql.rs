//! Read-only SQL queries, which are retried as reads are.

mod all_shards;

use std::time::Duration;

use aspen_core::request::sql::{SqlPage, SqlStatement};
use aspen_core::{
    ClientRequest, ClientResponse, Consistency, ReadError, SqlError, SqlQuery, SqlReply, SqlRequest,
};
use async_trait::async_trait;

use crate::operations::read::{AttemptTimeout, ReadCall, affinity, revision_of, wrong_answer};
use crate::retry::deadline::Deadline;
use crate::retry::rerouting::{MovedError, retry_moved};
use crate::{Client, ShardClient};

use all_shards::AllShardsCall;

#[async_trait]
impl SqlQuery for ShardClient {
    /// The query's timeout applies on the node that runs it. Finding that node, or another one if
    /// it fails, may add up to [`crate::ClientOptions::request_timeout_ms`].
    async fn sql(&self, request: SqlRequest) -> Result<SqlReply, SqlError> {
        request.validate()?;
        let affinity = affinity(request.consistency);
        let running = Duration::from_millis(request.timeout_ms);
        let deadline = Deadline::after(running + self.shared.options.request_timeout());
        let request = ClientRequest::Sql { group: self.group(), request };
        // An attempt may take as long as the query.
        let attempt = AttemptTimeout::UntilDeadline;
        let reading = ReadCall::until(deadline, self, affinity, request, attempt);
        match reading.run().await? {
            ClientResponse::Sql(result) => result,
            _ => Err(wrong_answer().into()),
        }
    }

    async fn try_statement(&self, statement: &SqlStatement) -> Result<Option<SqlPage>, SqlError> {
        statement.validate()?;
        let call =
            AllShardsCall::new(&self.shared, statement.request.clone()).near(Some(self.group()));
        call.run_statement(SqlStatement { group: Some(self.group()), ..statement.clone() }).await
    }
}

/// A query of the newest state is run again when its shards change: their state is elsewhere then.
struct FailedQuery {
    error: SqlError,
    is_of_newest: bool,
}

impl MovedError for FailedQuery {
    fn is_moved(&self) -> bool {
        match &self.error {
            SqlError::Read(ReadError::Moved(_)) => true,
            // Queries end long before history does.
            SqlError::Read(ReadError::Compacted { .. }) => self.is_of_newest,
            _ => false,
        }
    }
}

/// A query sees all shards at one moment; a stale one sees each at a moment of its own.
/// [`Client::shard`] gives a single one.
#[async_trait]
impl SqlQuery for Client {
    /// Runs a query in the same way as a [`ShardClient`]. With multiple shards, the reply's
    /// revision is [`aspen_core::Revision::OF_SEVERAL_SHARDS`].
    async fn sql(&self, request: SqlRequest) -> Result<SqlReply, SqlError> {
        request.validate()?;
        let is_of_newest = !matches!(request.consistency, Consistency::AtRevision(_));
        let attempt = || async {
            let answer = self.sql_routed(request.clone()).await;
            answer.map_err(|error| FailedQuery { error, is_of_newest })
        };
        retry_moved(&self.shared.options, attempt).await.map_err(|failed| failed.error)
    }

    async fn try_statement(&self, statement: &SqlStatement) -> Result<Option<SqlPage>, SqlError> {
        statement.validate()?;
        let is_of_newest = statement.position.is_none();
        let attempt = || async {
            let only = self.shards.latest().and_then(|topology| topology.sharded.only());
            let call = AllShardsCall::new(&self.shared, statement.request.clone());
            let call = call.near(only.map(|shard| shard.group()));
            let page = call.run_statement(statement.clone()).await;
            page.map_err(|error| FailedQuery { error, is_of_newest })
        };
        retry_moved(&self.shared.options, attempt).await.map_err(|failed| failed.error)
    }
}

impl Client {
    async fn sql_routed(&self, request: SqlRequest) -> Result<SqlReply, SqlError> {
        let at = revision_of(request.consistency);
        match self.topology_for(at, || request.validate()).await?.sharded.only() {
            Some(shard) => shard.sql(request).await,
            None => AllShardsCall::new(&self.shared, request).run().await,
        }
    }
}
