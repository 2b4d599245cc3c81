//! Proposal of one command to a group's leader, with retries until the deadline.

use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use aspen_core::access::quota;
use aspen_core::etcd::EtcdCommand;
use aspen_core::request::etcd::ProposeEtcd;
use aspen_core::request::{EncodedRequest, RequestError, decode_response};
use aspen_core::{
    Applied, ClientRequest, ClientResponse, Command, ErrorKind, InvalidRequest, Moved, Rejection,
    Reply, SESSION_COUNT_MAX, SESSION_RESULTS_MAX, SessionStamp, WriteError, WriteFailure, runtime,
};
use aspen_net::{CallError, PeerAddress};

use crate::ShardClient;
use crate::retry::attempts::{Attempts, DISK_FULL_RETRY_TIME, UNAVAILABLE_RETRY_TIME};
use crate::retry::deadline::Deadline;
use crate::routing::routes::Affinity;

/// The client cannot see a write cross the links between the nodes, and a retry would queue another
/// copy on them. From this size on, it leaves the attempt's timeout to the leader, which can.
/// An import has a hundred writes in flight, which fill a slow link for seconds even at this size.
const BULK_BYTES: usize = 4 * 1024;

/// A restore or resize is large once its steps add up to this size.
const BULK_LOAD_BYTES: u64 = 32 * 1024;

/// How long the leader may take for a step of a large restore or resize.
const BULK_LOAD_TIMEOUT: Duration = Duration::from_secs(20 * 60);

/// The group's answer to a proposal.
#[derive(Debug)]
pub(crate) struct ProposalAnswer {
    pub(crate) reply: Reply,
    /// Whether an attempt before the answered one may have reached the group.
    pub(crate) sent_before: bool,
}

#[derive(Clone)]
pub(crate) enum AnyCommand {
    Native(Command),
    Etcd(EtcdCommand),
}

/// One command with its retries. Every attempt repeats the same stamp.
pub(crate) struct ProposeCall<'a> {
    shard: &'a ShardClient,
    attempts: Attempts<'a>,
    request: ClientRequest,
    bytes: usize,
    /// Whether it is a step of a large load. Even a small step then waits behind the others.
    is_bulk_load: bool,
    sent_before: bool,
    /// The last refusal that waiting is unlikely to end.
    obstacle: Option<WriteFailure>,
}

impl<'a> ProposeCall<'a> {
    pub(crate) fn new(
        shard: &'a ShardClient,
        session: Option<SessionStamp>,
        command: Command,
        deadline: Deadline,
    ) -> Self {
        let (shared, group) = (&shard.shared, shard.group());
        let attempts = Attempts::new(shared, group, Affinity::Leader, deadline);
        let bytes = match &command {
            Command::Load(step) => step.len_bytes(),
            other => transaction_bytes(other),
        };
        let is_bulk_load = matches!(command, Command::Load(_))
            && shared.loaded_bytes.fetch_add(bytes as u64, Relaxed) + bytes as u64
                >= BULK_LOAD_BYTES;
        let request = ClientRequest::Propose { group, session, command };
        Self { shard, attempts, request, bytes, is_bulk_load, sent_before: false, obstacle: None }
    }

    pub(crate) fn etcd(
        shard: &'a ShardClient,
        session: SessionStamp,
        command: EtcdCommand,
        deadline: Deadline,
    ) -> Result<Self, WriteError> {
        let request =
            EncodedRequest::new(&ProposeEtcd { session, command }).map_err(write_error)?;
        let attempts = Attempts::new(&shard.shared, shard.group(), Affinity::Leader, deadline);
        let (bytes, request) = (request.len_bytes(), request.into());
        Ok(Self {
            shard,
            attempts,
            request,
            bytes,
            is_bulk_load: false,
            sent_before: false,
            obstacle: None,
        })
    }

    async fn send(&self, peer: &PeerAddress) -> Result<ClientResponse, CallError> {
        let channel = &self.shard.shared.channel;
        let timeout = if self.is_bulk_load {
            BULK_LOAD_TIMEOUT
        } else if self.bytes >= BULK_BYTES {
            self.attempts.remaining()
        } else {
            self.attempts.timeout_at(peer, self.bytes)
        };
        match channel.call(peer, self.request.clone(), timeout).await? {
            response @ ClientResponse::Encoded(_) => {
                let reply = decode_response::<ProposeEtcd>(response).map_err(write_error);
                Ok(ClientResponse::Propose(reply.flatten()))
            }
            response => Ok(response),
        }
    }

    /// Retries until the group answers, the deadline passes or another attempt cannot help.
    pub(crate) async fn run(mut self) -> Result<ProposalAnswer, WriteError> {
        let began = runtime::now();
        while let Some(peer) = self.attempts.next().await {
            if let Some(reply) = self.attempt(&peer).await? {
                return Ok(ProposalAnswer { reply, sent_before: self.sent_before });
            }
            if let Err(reason) = self.shard.check_retry(&self.shard.group.write_breaker, began)
                && !self.sent_before
                && let ClientRequest::Propose { command, .. } = &self.request
                && !is_clean_up(command)
            {
                return Err(self.fail(WriteFailure::Unavailable(reason)));
            }
            if self.is_bulk_load {
                self.attempts.allow_for_transfer();
            }
        }
        // The caller's timeout must not hide that it has to free space.
        if let Some(full @ WriteFailure::DiskFull(_)) = self.obstacle.take()
            && !self.sent_before
        {
            return Err(self.fail(full));
        }
        let end = self.attempts.describe_end();
        Err(self.fail(match self.attempts.was_unavailable() {
            true => WriteFailure::Unavailable(format!("deadline passed: {end}")),
            false => WriteFailure::Timeout(end),
        }))
    }

    /// One attempt: an answer, `None` to retry, or an error that ends the request.
    async fn attempt(&mut self, peer: &PeerAddress) -> Result<Option<Reply>, WriteError> {
        let began = runtime::now();
        let call = self.attempts.progress().scope(self.send(peer));
        match self.shard.unless_deposed(peer, None, call).await {
            Ok(ClientResponse::Propose(Ok(Reply::Rejected(
                rejection @ (Rejection::TooManySessions { limit }
                | Rejection::TooManyResults { limit }),
            )))) => {
                let quotas = [SESSION_COUNT_MAX, SESSION_RESULTS_MAX].map(|it| quota(it) as u64);
                let note =
                    if quotas.contains(&limit) { ", which is this ticket's quota" } else { "" };
                self.attempts.pause_before_next(&format!("{rejection}{note}"));
                Ok(None)
            }
            Ok(ClientResponse::Propose(Ok(reply))) => {
                self.attempts.answered(peer);
                self.shard.shared.claims.note_write(runtime::elapsed(began));
                Ok(Some(reply))
            }
            Ok(ClientResponse::Propose(Err(error))) => self.refused(peer, error).map(|()| None),
            Ok(_) => Err(self.fail(WriteFailure::Bug("unexpected response type".to_owned()))),
            Err(error) => self.call_failed(peer, error).map(|()| None),
        }
    }

    /// Handles a node's answer that the write failed.
    fn refused(&mut self, peer: &PeerAddress, error: WriteError) -> Result<(), WriteError> {
        self.sent_before |= error.applied == Applied::Maybe;
        match error.failure {
            WriteFailure::NotLeader(hint) => self.attempts.not_leader(peer, &hint),
            WriteFailure::NoSuchGroup(_) => self.attempts.try_another(&error.failure),
            WriteFailure::Unavailable(_) | WriteFailure::ShardUnavailable { .. } => {
                return self.unavailable(error.failure, UNAVAILABLE_RETRY_TIME);
            }
            WriteFailure::DiskFull(_) => {
                return self.unavailable(error.failure, DISK_FULL_RETRY_TIME);
            }
            WriteFailure::Timeout(_) => self.attempts.try_another(&error.failure),
            WriteFailure::Overloaded(_) => self.attempts.pause_before_next(&error.failure),
            WriteFailure::Moved(moved) => {
                self.shard.shared.moved(moved);
                if self.sent_before && moved.shard == Moved::GROUP_FORGOTTEN {
                    let detail = "the shard that may have applied the write was removed".to_owned();
                    return Err(self.fail(WriteFailure::Unavailable(detail)));
                }
                // The group answers a retry of what it has applied, and applies nothing more: no
                // earlier attempt had an effect, or will have one.
                return Err(error);
            }
            WriteFailure::Rejected(_)
            | WriteFailure::Invalid(_)
            | WriteFailure::Denied(_)
            | WriteFailure::TooManyShards { .. }
            | WriteFailure::Bug(_) => return Err(self.fail(error.failure)),
        }
        Ok(())
    }

    /// Gives up when waiting does not help. When the write may have happened, only an answer can
    /// tell, so it is retried until the deadline.
    fn unavailable(
        &mut self,
        failure: WriteFailure,
        retry_time: Duration,
    ) -> Result<(), WriteError> {
        if !self.attempts.unavailable(&failure, retry_time) && !self.sent_before {
            return Err(self.fail(failure));
        }
        self.obstacle = Some(failure);
        Ok(())
    }

    fn call_failed(&mut self, peer: &PeerAddress, error: CallError) -> Result<(), WriteError> {
        match error {
            CallError::Denied(detail) => return Err(self.fail(WriteFailure::Denied(detail))),
            CallError::TooLarge { .. } => {
                let invalid = InvalidRequest::new(error.to_string());
                return Err(self.fail(WriteFailure::Invalid(invalid)));
            }
            CallError::Lost(_) | CallError::Timeout => self.sent_before = true,
            CallError::Unreachable(_) => {}
        }
        self.attempts.call_failed(peer, &error);
        Ok(())
    }

    fn fail(&self, failure: WriteFailure) -> WriteError {
        let applied = if self.sent_before { Applied::Maybe } else { Applied::No };
        WriteError { failure, applied }
    }
}

/// Returns whether a command finishes, resolves or forgets a transaction. No breaker refuses these.
pub(crate) fn is_clean_up(command: &Command) -> bool {
    matches!(command, Command::Commit(step) if step.transaction().is_none())
}

pub(crate) fn transaction_bytes(command: &Command) -> usize {
    command.transaction().map_or(0, |it| it.len_bytes())
}

fn write_error(error: RequestError) -> WriteError {
    let detail = error.message().to_owned();
    let failure = match error.kind() {
        ErrorKind::Invalid => InvalidRequest::new(detail).into(),
        ErrorKind::Denied => WriteFailure::Denied(detail),
        ErrorKind::Bug => WriteFailure::Bug(detail),
        _ => WriteFailure::Unavailable(detail),
    };
    let applied = if error.may_have_happened() { Applied::Maybe } else { Applied::No };
    WriteError { failure, applied }
}
