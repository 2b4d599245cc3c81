//! Reads and scans, which have no effect and are retried freely.

use std::time::Duration;

use aspen_core::{
    ClientRequest, ClientResponse, Consistency, InvalidRequest, LeaseRequest, Projection,
    READ_BYTES_MAX, ReadError, ReadReply, ReadRequest, Revision, SCAN_RESULTS_MAX, ScanPage,
    ScanRequest, SqlError, runtime,
};
use aspen_net::{CallError, PeerAddress};

use crate::ShardClient;
use crate::retry::admission::Priority;
use crate::retry::attempts::{Attempts, UNAVAILABLE_RETRY_TIME};
use crate::retry::breaker::Breaker;
use crate::retry::deadline::Deadline;
use crate::routing::routes::Affinity;

impl ShardClient {
    /// The answer of a node in this process, if it has one at once.
    pub(crate) fn read_now(&self, request: &ReadRequest) -> Option<ReadReply> {
        self.shared.channel.read_now(self.group(), request).filter(|_| !self.shared.is_closed())
    }

    pub(crate) async fn read_keys(&self, request: ReadRequest) -> Result<ReadReply, ReadError> {
        if let Some(reply) = self.read_now(&request) {
            runtime::cooperate().await;
            return Ok(reply);
        }
        request.validate()?;
        let affinity = affinity(request.consistency);
        let is_past = revision_of(request.consistency).is_some();
        let answer_bytes = if request.keys.len() > 1 { READ_BYTES_MAX } else { 0 };
        let request = ClientRequest::Read { group: self.group(), request };
        let attempt = AttemptTimeout::Answer { bytes: answer_bytes };
        let reading = ReadCall::new(self, affinity, request, attempt);
        match if is_past { reading.leader_first() } else { reading }.run().await? {
            ClientResponse::Read(result) => result,
            _ => Err(wrong_answer()),
        }
    }

    pub(crate) async fn scan_page(&self, request: ScanRequest) -> Result<ScanPage, ReadError> {
        request.validate()?;
        let affinity = affinity(request.effective_consistency());
        let attempt = match request.projection {
            Projection::CountOnly => AttemptTimeout::Count,
            _ => AttemptTimeout::Answer { bytes: request.bytes_max },
        };
        let is_short = revision_of(request.consistency).is_some()
            && request.cursor.is_none()
            && request.limit < SCAN_RESULTS_MAX;
        let request = ClientRequest::Scan { group: self.group(), request };
        let reading = ReadCall::new(self, affinity, request, attempt);
        match if is_short { reading.leader_first() } else { reading }.run().await? {
            ClientResponse::Scan(result) => result,
            _ => Err(wrong_answer()),
        }
    }
}

/// Only the leader, or a node that asks it, knows the newest state; any replica can answer the
/// other reads.
pub(crate) fn affinity(consistency: Consistency) -> Affinity {
    match consistency {
        Consistency::Linearizable | Consistency::Lease => Affinity::Leader,
        Consistency::Stale | Consistency::AtRevision(_) => Affinity::Any,
    }
}

/// The revision that a read names, if it does.
pub(crate) fn revision_of(consistency: Consistency) -> Option<Revision> {
    match consistency {
        Consistency::AtRevision(revision) => Some(revision),
        Consistency::Linearizable | Consistency::Lease | Consistency::Stale => None,
    }
}

/// The timeout of one attempt of a read.
#[derive(Clone, Copy, Debug)]
pub(crate) enum AttemptTimeout {
    /// The time for a small answer, and for the transfer of so many bytes.
    Answer {
        /// How large the answer may be.
        bytes: usize,
    },
    /// Until the read's deadline.
    UntilDeadline,
    /// The time for a count, which visits every key of its range: it may take longer than the
    /// deadline once a node has begun.
    Count,
}

/// One read with its retries.
pub(crate) struct ReadCall<'a> {
    shard: &'a ShardClient,
    affinity: Affinity,
    attempts: Attempts<'a>,
    deadline: Deadline,
    request: ClientRequest,
    attempt: AttemptTimeout,
}

impl<'a> ReadCall<'a> {
    pub(crate) fn new(
        shard: &'a ShardClient,
        affinity: Affinity,
        request: ClientRequest,
        attempt: AttemptTimeout,
    ) -> Self {
        let deadline = Deadline::after(shard.shared.options.request_timeout());
        Self::until(deadline, shard, affinity, request, attempt)
    }

    /// A read with a deadline of its own.
    pub(crate) fn until(
        deadline: Deadline,
        shard: &'a ShardClient,
        affinity: Affinity,
        request: ClientRequest,
        attempt: AttemptTimeout,
    ) -> Self {
        let attempts = Attempts::new(&shard.shared, shard.group(), affinity, deadline);
        Self { shard, affinity, attempts, deadline, request, attempt }
    }

    /// Asks the leader first, which has probably given the revision to read. A follower that lacks
    /// it would ask for a notice of every commit, and so make all writes dearer.
    pub(crate) fn leader_first(mut self) -> Self {
        self.attempts.begin_with_leader();
        self
    }

    /// Waits for admission, and then sends the read.
    pub(crate) async fn run(mut self) -> Result<ClientResponse, ReadError> {
        let ShardClient { shared, group } = self.shard;
        let (admission, what) = match &self.request {
            ClientRequest::Lease { request: LeaseRequest::KeepAlive { .. }, .. } => {
                (&group.keep_alives, "keep-alives")
            }
            _ => (&group.reads, "reads"),
        };
        let is_short = matches!(self.attempt, AttemptTimeout::Answer { .. });
        let breakers = if is_short { &group.read_breakers } else { &group.query_breakers };
        let breaker = &breakers[self.affinity as usize];
        let pass = self.shard.pass(Some(breaker)).map_err(ReadError::Unavailable)?;
        let permit =
            admission.enter(1, Priority::Normal, self.deadline).await.ok_or_else(|| {
                let limit = shared.options.reads_in_flight_max;
                ReadError::Overloaded(format!(
                    "{limit} {what} are in flight, and too many are waiting"
                ))
            })?;
        let response = self.retry(breaker).await;
        permit.finish();
        pass.end_read(response.as_ref().err());
        response
    }

    /// Retries until a node gives a final answer or the deadline passes.
    async fn retry(&mut self, breaker: &Breaker) -> Result<ClientResponse, ReadError> {
        let (shared, began) = (&self.shard.shared, runtime::now());
        while let Some(peer) = self.attempts.next().await {
            let timeout = self.attempt_timeout(&peer);
            let progress = self.attempts.progress();
            let call = shared.channel.call(&peer, self.request.clone(), timeout);
            let call = progress.clone().scope(call);
            let result = match (self.attempts.affinity(), self.attempt) {
                (Affinity::Leader, AttemptTimeout::Answer { .. }) => {
                    self.shard.unless_deposed(&peer, Some(&progress), call).await
                }
                (Affinity::Any, AttemptTimeout::Answer { bytes }) => {
                    let usual = self.attempts.timeout(bytes);
                    let answer = self.attempts.unless_slow(&peer, usual, &progress, call);
                    let Some(result) = answer.await else {
                        continue;
                    };
                    result
                }
                _ => call.await,
            };
            if result.is_err() && progress.last().is_some() {
                self.attempts.allow_for_transfer();
            }
            match result {
                Ok(response) => {
                    if let Some(response) = self.check(&peer, response)? {
                        return Ok(response);
                    }
                }
                Err(error) => self.call_failed(&peer, error)?,
            }
            self.shard.check_retry(breaker, began).map_err(ReadError::Unavailable)?;
        }
        let end = self.attempts.describe_end();
        Err(match self.attempts.was_unavailable() {
            true => ReadError::Unavailable(format!("deadline passed: {end}")),
            false => ReadError::Timeout(end),
        })
    }

    fn attempt_timeout(&self, peer: &PeerAddress) -> Duration {
        match self.attempt {
            AttemptTimeout::Answer { bytes } => self.attempts.timeout_at(peer, bytes),
            AttemptTimeout::UntilDeadline => self.attempts.remaining(),
            AttemptTimeout::Count => self.shard.shared.options.count_timeout(),
        }
    }

    /// A final answer, `None` to retry, or an error that another attempt would not avoid.
    fn check(
        &mut self,
        peer: &PeerAddress,
        response: ClientResponse,
    ) -> Result<Option<ClientResponse>, ReadError> {
        let error = match &response {
            ClientResponse::Read(Err(error))
            | ClientResponse::Scan(Err(error))
            | ClientResponse::Lease(Err(error))
            | ClientResponse::Validate(Err(error))
            | ClientResponse::Parts(Err(error))
            | ClientResponse::Sql(Err(SqlError::Read(error))) => error.clone(),
            ClientResponse::Encoded(Err(error)) => match error.not_leader() {
                Some(hint) => hint.clone().into(),
                None => return Ok(Some(response)),
            },
            _ => {
                if self.affinity == Affinity::Leader {
                    self.attempts.answered(peer);
                }
                return Ok(Some(response));
            }
        };
        match error {
            ReadError::NotLeader(hint) => self.attempts.not_leader(peer, &hint),
            ReadError::FutureRevision { .. } if self.may_lag(peer) => {
                self.attempts.prefer_leader();
                self.attempts.try_another(&error);
            }
            ReadError::Unavailable(_) | ReadError::ShardUnavailable { .. } => {
                if !self.attempts.unavailable(&error, UNAVAILABLE_RETRY_TIME) {
                    return Err(error);
                }
            }
            ReadError::NoSuchGroup(_) | ReadError::Timeout(_) => self.attempts.try_another(&error),
            ReadError::Overloaded(_) => self.attempts.pause_before_next(&error),
            ReadError::Moved(moved) => {
                self.shard.shared.moved(moved);
                return Err(error);
            }
            error => return Err(error),
        }
        Ok(None)
    }

    /// Whether the peer may be a follower that has not reached the revision yet. Only when the
    /// leader or every node of the round says so is the revision really in the future.
    fn may_lag(&self, peer: &PeerAddress) -> bool {
        let routes = &self.shard.shared.routes;
        !routes.is_leader(self.shard.group(), peer.endpoint) && !self.attempts.round_is_over()
    }

    fn call_failed(&mut self, peer: &PeerAddress, error: CallError) -> Result<(), ReadError> {
        match error {
            CallError::Denied(detail) => Err(ReadError::Denied(detail)),
            CallError::TooLarge { .. } => {
                Err(ReadError::Invalid(InvalidRequest::new(error.to_string())))
            }
            CallError::Unreachable(_) | CallError::Lost(_) | CallError::Timeout => {
                self.attempts.call_failed(peer, &error);
                Ok(())
            }
        }
    }
}

pub(crate) fn wrong_answer() -> ReadError {
    ReadError::Bug("the response type does not match the request".to_owned())
}
