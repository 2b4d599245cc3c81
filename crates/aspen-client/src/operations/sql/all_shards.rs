//! A query over all shards, which any node answers.

use std::sync::Arc;
use std::time::Duration;

use aspen_core::request::sql::{SqlPage, SqlStatement};
use aspen_core::request::{EncodedRequest, RequestError, decode_response};
use aspen_core::{
    ClientRequest, ClientResponse, ControlRequest, ErrorKind, GroupId, InvalidRequest, ReadError,
    SqlError, SqlReply, SqlRequest,
};
use aspen_net::{CallError, PeerAddress};

use crate::operations::read::wrong_answer;
use crate::retry::attempts::{Attempts, UNAVAILABLE_RETRY_TIME};
use crate::retry::deadline::Deadline;
use crate::routing::routes::Affinity;
use crate::shared::Shared;

/// The error when no node knows the request.
const ALL_NODES: &str = "SQL over several shards; all nodes must run this version for it. Until \
                         then, ask one shard at a time";

/// One query with its retries.
pub(super) struct AllShardsCall<'a> {
    shared: &'a Arc<Shared>,
    attempts: Attempts<'a>,
    request: SqlRequest,
    /// Whether a node of an earlier version was asked.
    met_earlier: bool,
}

impl<'a> AllShardsCall<'a> {
    pub(super) fn new(shared: &'a Arc<Shared>, request: SqlRequest) -> Self {
        let running = Duration::from_millis(request.timeout_ms);
        let deadline = Deadline::after(running + shared.options.request_timeout());
        let attempts = Attempts::new(shared, GroupId::META, Affinity::Any, deadline);
        Self { shared, attempts, request, met_earlier: false }
    }

    /// Retries until a node gives a final answer or the deadline passes.
    pub(super) async fn run(mut self) -> Result<SqlReply, SqlError> {
        while let Some(peer) = self.attempts.next().await {
            let timeout = self.attempts.remaining();
            match self.ask(&peer, self.request.clone(), timeout).await {
                Ok(ClientResponse::Sql(Err(SqlError::Read(error)))) => self.refused(error)?,
                Ok(ClientResponse::Sql(result)) => return result,
                Ok(_) => return Err(wrong_answer().into()),
                Err(error) => self.call_failed(&peer, error).await?,
            }
            if self.met_earlier && self.attempts.round_is_over() {
                return Err(SqlError::Unsupported(ALL_NODES.to_owned()));
            }
        }
        Err(self.expired())
    }

    /// Like [`Self::run`], for a statement. Returns `None` if the nodes are too old for it.
    pub(super) async fn run_statement(
        mut self,
        mut statement: SqlStatement,
    ) -> Result<Option<SqlPage>, SqlError> {
        let paused_on = statement.position.as_mut().and_then(|position| position.node.take());
        let mut preferred = paused_on.and_then(|node| self.shared.routes.reachable(node));
        let request = EncodedRequest::new(&statement).map_err(read_error)?;
        let mut met_current = false;
        loop {
            let peer = match preferred.take().filter(|_| !self.shared.is_closed()) {
                Some(peer) => peer,
                None => self.attempts.next().await.ok_or_else(|| self.expired())?,
            };
            let timeout = self.attempts.remaining();
            let call = self.shared.channel.request(&peer, request.clone(), timeout);
            let response = self.attempts.progress().scope(call).await;
            met_current |= match &response {
                Ok(Err(error)) => !is_unknown(error),
                other => other.is_ok(),
            };
            match response.map(decode_response::<SqlStatement>) {
                Ok(Ok(Ok(mut page))) => {
                    if let Some(SqlPage { next: Some(next), .. }) = &mut page {
                        next.node = Some(peer.endpoint);
                    }
                    return Ok(page);
                }
                Ok(Ok(Err(SqlError::Read(error)))) => self.refused(error)?,
                Ok(Ok(Err(error))) => return Err(error),
                Ok(Err(error)) if is_unknown(&error) => self.met_earlier = true,
                Ok(Err(error)) => self.refused(read_error(error))?,
                Err(error @ CallError::Lost(_)) => self.attempts.call_failed(&peer, &error),
                Err(error) => self.call_failed(&peer, error).await?,
            }
            let is_last = || !met_current && self.attempts.round_is_over();
            if self.met_earlier && (statement.is_plain() || is_last()) {
                return Ok(None);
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

    async fn ask(
        &self,
        peer: &PeerAddress,
        request: SqlRequest,
        timeout: Duration,
    ) -> Result<ClientResponse, CallError> {
        self.shared.channel.call(peer, ClientRequest::SqlAllShards { request }, timeout).await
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

    async fn call_failed(&mut self, peer: &PeerAddress, error: CallError) -> Result<(), SqlError> {
        match error {
            CallError::Denied(detail) => Err(ReadError::Denied(detail).into()),
            CallError::TooLarge { .. } => Err(InvalidRequest::new(error.to_string()).into()),
            CallError::Lost(_) if self.is_earlier(peer).await => {
                self.met_earlier = true;
                self.attempts.try_another(&ALL_NODES);
                Ok(())
            }
            CallError::Unreachable(_) | CallError::Lost(_) | CallError::Timeout => {
                self.attempts.call_failed(peer, &error);
                Ok(())
            }
        }
    }

    /// Whether a node does not know the request: it answers another one, but ends the stream of
    /// this one, even for the simplest query.
    async fn is_earlier(&self, peer: &PeerAddress) -> bool {
        let timeout = self.attempts.timeout(0);
        let known = ControlRequest::Metrics { group: GroupId::META };
        let known = self.shared.channel.call(peer, ClientRequest::Control(known), timeout).await;
        let simplest = SqlRequest::new("SELECT 1");
        known.is_ok() && matches!(self.ask(peer, simplest, timeout).await, Err(CallError::Lost(_)))
    }
}

/// Converts the refusal of a statement that has not started.
fn read_error(error: RequestError) -> ReadError {
    let wrap: fn(String) -> ReadError = match error.kind() {
        ErrorKind::Denied => ReadError::Denied,
        ErrorKind::Retry => ReadError::Overloaded,
        ErrorKind::Refresh | ErrorKind::Unavailable => ReadError::Unavailable,
        ErrorKind::Invalid => |detail| InvalidRequest::new(detail).into(),
        _ => ReadError::Bug,
    };
    // The message may already start with the variant's heading.
    let heading = wrap(String::new()).to_string();
    wrap(error.message().trim_start_matches(heading.as_str()).to_owned())
}

/// Returns whether the node, or an application's own transport, does not know the request.
fn is_unknown(error: &RequestError) -> bool {
    let methods = ["Channel::request", "Links::request", "RequestHandler::handle_encoded"];
    error.is_unsupported() || methods.map(RequestError::not_carried).contains(error)
}
