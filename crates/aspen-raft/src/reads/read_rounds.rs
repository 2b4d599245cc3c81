//! ReadIndex rounds, each shared by all reads that wait for it.

use std::sync::Arc;
use std::time::Duration;

use aspen_core::trace::{Stage, Timeline};
use aspen_core::{
    Key, Lane, NodeId, PeerRequest, ReadError, ReadReply, Revision, TransportError, runtime,
};
use futures_util::future::join_all;
use futures_util::stream::{FuturesUnordered, StreamExt};
use openraft::errors::{LinearizableReadError, QuorumNotEnough, RaftError};
use openraft::{LinearizerOption, ReadPolicy};
use tokio::sync::{mpsc, oneshot};

use crate::adapter::types::TypeConfig;
use crate::pacer::Pacer;
use crate::peers::message::{self, AppendMessage, MessageKind, ReadIndexMessage, ReadIndexReply};
use crate::peers::requests::{self, check_history};
use crate::reads::leadership::confirmed_read_index;
use crate::reads::lock_wait::{check_keys, wait_for_keys};
use crate::reads::reader::in_time;
use crate::replica::Replica;
use crate::writes::in_flight::{InFlight, InFlightPermit};

pub(crate) type Keys = Vec<Key>;
pub(crate) type ReadResults = Vec<Result<ReadReply, ReadError>>;

/// How many requests one call of the state machine reads. More pays the hop to a reader thread less
/// often; fewer lets more threads share the work.
const READ_REQUESTS_MAX: usize = 64;

/// How long a follower waits for its leader's read index before it looks for the present leader.
const READ_INDEX_RETRY: Duration = Duration::from_secs(1);

/// How many rounds of one consistency may overlap.
const ROUNDS_IN_FLIGHT_MAX: usize = 128;

/// How long a simulation holds up a round.
const ROUND_DELAY: Duration = Duration::from_millis(300);

/// The rounds for reads of one consistency.
pub(crate) struct ReadRounds {
    queue: mpsc::Sender<RoundWaiter>,
    waiting: Arc<InFlight>,
}

/// One call that waits for the next round.
struct RoundWaiter {
    request: RoundRequest,
    permit: InFlightPermit,
    timeline: Option<Timeline>,
}

enum RoundRequest {
    /// Answer when the state is fresh enough.
    Confirm(oneshot::Sender<Result<(), ReadError>>),
    /// Read as soon as it is.
    Read(Vec<Keys>, oneshot::Sender<ReadResults>),
}

impl ReadRounds {
    /// Starts the task of the rounds; it ends when this is dropped.
    pub(crate) fn start(replica: Arc<Replica>, lease: bool) -> Self {
        let waiting = InFlight::new(replica.options.reads_waiting_max);
        // What waits is counted, so the queue is never full.
        let (queue, receiver) = mpsc::channel(waiting.max());
        runtime::spawn(run(replica, receiver, lease));
        Self { queue, waiting }
    }

    /// Joins the next round. Returns once this replica's state is fresh enough.
    pub(crate) async fn confirm(&self) -> Result<(), ReadError> {
        let (answer, confirmed) = oneshot::channel();
        self.join(RoundRequest::Confirm(answer))?;
        confirmed.await.unwrap_or_else(|_| Err(stopped()))
    }

    /// Joins the next round and reads after it, together with all others of the round.
    pub(crate) async fn read(&self, requests: Vec<Keys>) -> ReadResults {
        let count = requests.len();
        let (answer, results) = oneshot::channel();
        match self.join(RoundRequest::Read(requests, answer)) {
            Ok(()) => results.await.unwrap_or_else(|_| vec![Err(stopped()); count]),
            Err(error) => vec![Err(error); count],
        }
    }

    fn join(&self, request: RoundRequest) -> Result<(), ReadError> {
        let permit = self.waiting.enter(1).ok_or_else(|| {
            let max = self.waiting.max();
            ReadError::Overloaded(format!("{max} reads are waiting (reads_waiting_max)"))
        })?;
        let timeline = Timeline::current().inspect(|it| it.enter(Stage::ReadIndex));
        let waiter = RoundWaiter { request, permit, timeline };
        self.queue.try_send(waiter).map_err(|_| stopped())
    }
}

fn stopped() -> ReadError {
    ReadError::Unavailable("the group has stopped".into())
}

async fn run(replica: Arc<Replica>, mut queue: mpsc::Receiver<RoundWaiter>, lease: bool) {
    let waiting_max = replica.options.reads_waiting_max;
    let replica = &replica;
    let mut pacer = Pacer::new(1, ROUNDS_IN_FLIGHT_MAX);
    let (mut rounds, mut waiters) = (FuturesUnordered::new(), Vec::new());
    loop {
        let (start, is_wanted) = (pacer.start(rounds.len()), !waiters.is_empty());
        tokio::select! {
            biased;
            Some(()) = rounds.next() => {}
            count = queue.recv_many(&mut waiters, waiting_max), if !is_wanted => if count == 0 {
                break;
            },
            () = start, if is_wanted => {
                // Later arrivals may not use this round: its index may be older than their read.
                waiters.extend(std::iter::from_fn(|| queue.try_recv().ok()));
                let waiters = std::mem::take(&mut waiters);
                rounds.push(async move {
                    let result = in_time(replica, round(replica, lease)).await;
                    serve(replica, result, waiters.into_iter());
                });
            }
        }
    }
    while rounds.next().await.is_some() {}
}

/// Answers everyone of a round. Reads go on beside the next round.
fn serve(
    replica: &Arc<Replica>,
    result: Result<(), ReadError>,
    waiters: impl Iterator<Item = RoundWaiter>,
) {
    let mut batch = ReadBatch::default();
    for waiter in waiters {
        waiter.timeline.inspect(|timeline| timeline.enter(Stage::Read));
        match (waiter.request, &result) {
            // A caller may have gone: its answer is dropped.
            (RoundRequest::Confirm(answer), _) => drop(answer.send(result.clone())),
            (RoundRequest::Read(requests, answer), Err(error)) => {
                drop(answer.send(vec![Err(error.clone()); requests.len()]));
            }
            (RoundRequest::Read(requests, answer), Ok(())) if has_met_lock(replica, &requests) => {
                let mut locked = ReadBatch::default();
                locked.add(requests, answer, waiter.permit);
                runtime::spawn(locked.carry_out_after_locks(replica.clone()));
            }
            (RoundRequest::Read(requests, answer), Ok(())) => {
                batch.add(requests, answer, waiter.permit);
                if batch.requests.len() >= READ_REQUESTS_MAX {
                    runtime::spawn(std::mem::take(&mut batch).carry_out(replica.clone()));
                }
            }
        }
    }
    if !batch.requests.is_empty() {
        runtime::spawn(batch.carry_out(replica.clone()));
    }
}

/// Whether to wait for locks on these keys. A follower hears late that they are released.
fn has_met_lock(replica: &Replica, requests: &[Keys]) -> bool {
    replica.is_leader() && requests.iter().any(|keys| check_keys(replica, keys).is_err())
}

/// Reads of several calls that one call of the state machine serves.
#[derive(Default)]
struct ReadBatch {
    requests: Vec<(Keys, Option<Revision>)>,
    callers: Vec<(usize, oneshot::Sender<ReadResults>, InFlightPermit)>,
}

impl ReadBatch {
    fn add(
        &mut self,
        requests: Vec<Keys>,
        answer: oneshot::Sender<ReadResults>,
        permit: InFlightPermit,
    ) {
        self.callers.push((requests.len(), answer, permit));
        self.requests.extend(requests.into_iter().map(|keys| (keys, None)));
    }

    /// Carries out reads that have met locks, after a wait: most are released in a moment.
    async fn carry_out_after_locks(self, replica: Arc<Replica>) {
        // Reads whose locks are still held are refused below.
        join_all(self.requests.iter().map(|(keys, _)| wait_for_keys(&replica, keys))).await;
        self.carry_out(replica).await;
    }

    async fn carry_out(self, replica: Arc<Replica>) {
        let checked: Vec<Result<(), ReadError>> =
            self.requests.iter().map(|(keys, _)| check_keys(&replica, keys)).collect();
        let replies = replica.state.read(self.requests).await;
        // Every caller gets one result per request, whatever the state machine does.
        let missing = || Err(ReadError::Bug("a read has no result".into()));
        let replies = checked
            .into_iter()
            .zip(replies)
            .map(|(checked, reply)| checked.and_then(|()| reply.map_err(ReadError::from)));
        let mut replies = replies.chain(std::iter::repeat_with(missing));
        for (count, answer, _permit) in self.callers {
            drop(answer.send(replies.by_ref().take(count).collect()));
        }
    }
}

/// Finds the read index and waits until it is applied here.
async fn round(replica: &Replica, lease: bool) -> Result<(), ReadError> {
    if replica.is_stopping() {
        return Err(ReadError::Unavailable("the node is stopping".into()));
    }
    if runtime::planted("read-without-read-index") {
        return Ok(());
    }
    if runtime::buggify("raft-read-index-late") {
        runtime::sleep(ROUND_DELAY).await;
    }
    let index = match replica.is_leader() {
        true => local_index(replica, lease).await.map_err(|error| read_error(replica, error))?,
        false => remote_index(replica, lease).await?,
    };
    replica.applied.wait_for(index).await;
    Ok(())
}

/// The read index of a leader.
pub(crate) async fn local_index(
    replica: &Replica,
    lease: bool,
) -> Result<u64, RaftError<TypeConfig, LinearizableReadError<TypeConfig>>> {
    if lease {
        // A lease that lapsed, or that a fresh leader does not have yet, costs a round after all.
        let trusted = LinearizerOption::new(Some(replica.options.trusted_lease()), false);
        let trusted = trusted.with_wait_timeout(Duration::ZERO);
        if let Ok(linearizer) = replica.raft.get_read_linearizer(trusted).await {
            return Ok(linearizer.read_log_id().index());
        }
    }
    if let Some(index) = confirmed_read_index(replica).await {
        return Ok(index);
    }
    let linearizer = replica.raft.get_read_linearizer(ReadPolicy::ReadIndex).await?;
    Ok(linearizer.read_log_id().index())
}

fn read_error(
    replica: &Replica,
    error: RaftError<TypeConfig, LinearizableReadError<TypeConfig>>,
) -> ReadError {
    match error {
        RaftError::APIError(LinearizableReadError::ForwardToLeader(forward)) => {
            replica.redirect(forward.leader_id, forward.leader_node.as_ref()).into()
        }
        RaftError::APIError(LinearizableReadError::QuorumNotEnough(error)) => {
            ReadError::Unavailable(no_majority(replica, &error))
        }
        RaftError::Fatal(fatal) => ReadError::Unavailable(fatal.to_string()),
    }
}

/// The error text that names the voters which answer this leader.
fn no_majority(replica: &Replica, error: &QuorumNotEnough<TypeConfig>) -> String {
    let list = |nodes: &mut dyn Iterator<Item = u64>| {
        let nodes: Vec<String> = nodes.map(|node| node.to_string()).collect();
        nodes.join(", ")
    };
    let voters = replica.with_metrics(|metrics| list(&mut metrics.membership_config.voter_ids()));
    let got = list(&mut error.got.iter().copied());
    format!("{} has no majority: of the voters {voters} only {got} answer", replica.group)
}

/// The leader's read index, requested over the network. Without an answer the leader may have died
/// and another been elected meanwhile: the request is repeated until the round's time is over.
async fn remote_index(replica: &Replica, lease: bool) -> Result<u64, ReadError> {
    loop {
        let this = replica.node;
        let leader = replica.leader().filter(|leader| *leader != this);
        let Some(leader) = leader else { return Err(replica.not_leader().into()) };
        match ask_leader(replica, leader, lease).await {
            Err(ReadError::Timeout(_)) => {}
            answer => return answer,
        }
    }
}

async fn ask_leader(replica: &Replica, leader: NodeId, lease: bool) -> Result<u64, ReadError> {
    let payload = message::encode(&ReadIndexMessage { lease });
    let payload = payload.map_err(|error| ReadError::Bug(error.to_string()))?;
    let kind = MessageKind::ReadIndex as u8;
    let request = PeerRequest { group: replica.group, kind, payload };
    let timeout = replica.options.read_timeout().min(READ_INDEX_RETRY);
    let answer = replica.transport.call(leader, Lane::Consensus, request, timeout).await;
    let answer = answer.map_err(|error| unreachable_leader(leader, &error))?;
    match message::decode(&answer).map_err(|error| ReadError::Bug(error.to_string()))? {
        ReadIndexReply::Index(index, notice) => {
            // The index is valid only if the leader's log agrees with what is committed here.
            if let Err(problem) = check_history(replica, leader, &notice.header()) {
                return Err(ReadError::Unavailable(format!("leader {leader}: {problem}")));
            }
            if !replica.applied.has(index) {
                // If it fails, the next entry or heartbeat tells of the commit.
                let _ = requests::append(replica, leader, notice).await;
            }
            Ok(index)
        }
        ReadIndexReply::NotLeader(known) => Err(replica.redirect(known, None).into()),
        ReadIndexReply::NoQuorum(detail) => Err(ReadError::Unavailable(detail)),
    }
}

fn unreachable_leader(leader: NodeId, error: &TransportError) -> ReadError {
    match error {
        TransportError::Timeout { .. } => ReadError::Timeout(error.to_string()),
        _ => ReadError::Unavailable(format!("leader {leader} gives no read index: {error}")),
    }
}

/// Answers a follower that asks for the read index.
pub(crate) async fn answer_read_index(
    replica: &Replica,
    from: NodeId,
    question: ReadIndexMessage,
) -> ReadIndexReply {
    // The follower checks for locks in its own state, and does not report which it meets.
    if replica.state.prepared_transactions() > 0 {
        replica.lock_contended.notify_one();
    }
    if let Some(problem) = replica.log_conflicts.with(from) {
        return ReadIndexReply::NoQuorum(format!("{from} may not answer: {problem}"));
    }
    match local_index(replica, question.lease).await {
        Ok(index) => {
            replica.shared_index.raise(index);
            ReadIndexReply::Index(index, AppendMessage::without_entries(replica.known_commit()))
        }
        Err(RaftError::APIError(LinearizableReadError::ForwardToLeader(forward))) => {
            ReadIndexReply::NotLeader(forward.leader_id)
        }
        Err(RaftError::APIError(LinearizableReadError::QuorumNotEnough(error))) => {
            ReadIndexReply::NoQuorum(no_majority(replica, &error))
        }
        Err(RaftError::Fatal(fatal)) => ReadIndexReply::NoQuorum(fatal.to_string()),
    }
}
