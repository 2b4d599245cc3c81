//! A query over all shards, which any node answers.

use std::sync::Arc;
use std::time::Duration;

use aspen_core::request::sql::{SqlPage, SqlStatement};
use aspen_core::request::{EncodedRequest, decode_response};
use aspen_core::{
    ClientRequest, ClientResponse, Consistency, GroupId, InvalidRequest, ReadError, SqlError,
    SqlReply, SqlRequest,
};
use aspen_net::{CallError, PeerAddress};

use crate::operations::read::wrong_answer;
use crate::operations::request::read_error;
use crate::retry::attempts::{Attempts, UNAVAILABLE_RETRY_TIME};
use crate::retry::deadline::Deadline;
use crate::routing::routes::Affinity;
use crate::shared::Shared;

/// One query with its retries.
pub(super) struct AllShardsCall<'a> {
    shared: &'a Arc<Shared>,
    attempts: Attempts<'a>,
    request: SqlRequest,
    preferred: Option<Arc<PeerAddress>>,
}

impl<'a> AllShardsCall<'a> {
    pub(super) fn new(shared: &'a Arc<Shared>, request: SqlRequest) -> Self {
        let running = Duration::from_millis(request.timeout_ms);
        let deadline = Deadline::after(running + shared.options.request_timeout());
        let attempts = Attempts::new(shared, GroupId::META, Affinity::Any, deadline);
        Self { shared, attempts, request, preferred: None }
    }

    /// Asks the leader of the only shard that the query reads first, since it reads locally.
    pub(super) fn near(mut self, group: Option<GroupId>) -> Self {
        let group = group.filter(|_| self.request.consistency != Consistency::Stale);
        self.preferred = group.and_then(|group| self.shared.routes.healthy_leader(group));
        self
    }

    /// Retries until a node gives a final answer or the deadline passes.
    pub(super) async fn run(mut self) -> Result<SqlReply, SqlError> {
        while let Some(peer) = self.attempts.next().await {
            let timeout = self.attempts.remaining();
            let request = ClientRequest::SqlAllShards { request: self.request.clone() };
            match self.shared.channel.call(&peer, request, timeout).await {
                Ok(ClientResponse::Sql(Err(SqlError::Read(error)))) => self.refused(error)?,
                Ok(ClientResponse::Sql(result)) => return result,
                Ok(_) => return Err(wrong_answer().into()),
                Err(error) => self.call_failed(&peer, error)?,
            }
        }
        Err(self.expired())
    }

    /// Like [`Self::run`], for a statement. Returns `None` if its query must be sent alone.
    pub(super) async fn run_statement(
        mut self,
        mut statement: SqlStatement,
    ) -> Result<Option<SqlPage>, SqlError> {
        let paused_on = statement.position.as_mut().and_then(|position| position.node.take());
        let mut preferred =
            paused_on.and_then(|node| self.shared.routes.reachable(node)).or(self.preferred.take());
        let request = EncodedRequest::new(&statement).map_err(read_error)?;
        loop {
            let peer = match preferred.take().filter(|_| !self.shared.is_closed()) {
                Some(peer) => peer,
                None => self.attempts.next().await.ok_or_else(|| self.expired())?,
            };
            let timeout = self.attempts.remaining();
            let call = self.shared.channel.call(&peer, request.clone().into(), timeout);
            let response = self.attempts.progress().scope(call).await;
            match response.map(decode_response::<SqlStatement>) {
                Ok(Ok(Ok(mut page))) => {
                    if let Some(SqlPage { next: Some(next), .. }) = &mut page {
                        next.node = Some(peer.endpoint);
                    }
                    return Ok(page);
                }
                Ok(Ok(Err(SqlError::Read(error)))) => self.refused(error)?,
                Ok(Ok(Err(error))) => return Err(error),
                Ok(Err(error)) => self.refused(read_error(error))?,
                Err(error) => self.call_failed(&peer, error)?,
            }
        }
    }

    fn expired(&self) -> SqlError {
        let end = self.attempts.describe_end();
        if self.attempts.was_unavailable() {
            return ReadError::Unavailable(format!("deadline passed: {end}")).into();
        }
        ReadError::Timeout(end).into()
    }

    /// Decides whether another attempt may avoid the error. The node has retried what shards
    /// answered.
    fn refused(&mut self, error: ReadError) -> Result<(), SqlError> {
        match error {
            ReadError::Overloaded(_) => self.attempts.pause_before_next(&error),
            ReadError::Unavailable(_)
                if self.attempts.unavailable(&error, UNAVAILABLE_RETRY_TIME) => {}
            error => {
                if let ReadError::Moved(moved) = error {
                    self.shared.moved(moved);
                }
                return Err(error.into());
            }
        }
        Ok(())
    }

    fn call_failed(&mut self, peer: &PeerAddress, error: CallError) -> Result<(), SqlError> {
        match error {
            CallError::Denied(detail) => Err(ReadError::Denied(detail).into()),
            CallError::TooLarge { .. } => Err(InvalidRequest::new(error.to_string()).into()),
            CallError::Unreachable(_) | CallError::Lost(_) | CallError::Timeout => {
                self.attempts.call_failed(peer, &error);
                Ok(())
            }
        }
    }
}
