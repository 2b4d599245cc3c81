//! Reads and writes of a batch: those of one group share a call, and so a round of consensus.

mod admission;
pub(crate) mod backup;
pub(crate) mod checks;
pub(crate) mod closed_shard;
pub(crate) mod contended_writes;
pub(crate) mod damage;
pub(crate) mod gather;
pub(crate) mod keep_alives;
pub(crate) mod owners;

use std::collections::BTreeMap;
use std::sync::{Arc, Weak};

use aspen_core::request::RequestError;
use aspen_core::request::etcd::{DefragmentEtcd, ProposeEtcd};
use aspen_core::{
    Caller, ClientRequest, ClientResponse, Command, Consistency, GroupId, InternalCommand,
    InvalidRequest, LeaseRequest, LeaseResponse, PartsReply, PartsRequest, Proposal, ReadError,
    ReadRequest, Reply, ScanRequest, SessionStamp, SqlError, SqlReply, SqlRequest, Validation,
    WatchPoll, WatchPollError, WatchReply, WriteError, WriteFailure, runtime,
};
use aspen_raft::Group;
use futures_util::future::{BoxFuture, join_all, join3};

use self::closed_shard::RestoreGuard;
use self::contended_writes::{propose_in_turn, refuse_for_reads};
use super::Service;
use super::cluster::control;
use super::cross_shard::waiting_snapshots::SnapshotLock;
use super::cross_shard::{CrossShardState, client_clocks};
use crate::base::core::Core;
use crate::base::counters::foreground::Served;
use crate::base::locate::{led_shard, not_here, not_here_to_write};
use crate::base::peers::directory::Directory;
use crate::disk::guard::{Cost, DiskAdmission, DiskGuard};
use crate::replicas::contention::Contention;
use crate::replicas::watches::Watches;

/// The subsystems that check and track a proposal on its way to a group.
pub(crate) struct WritePath {
    pub(crate) guard: Arc<DiskGuard>,
    pub(crate) contention: Arc<Contention>,
    pub(crate) cross_shard: Arc<CrossShardState>,
}

/// A batch, sorted by what can share a call. Positions are the requests' places in it.
#[derive(Default)]
pub(super) struct Batch {
    reads: BTreeMap<GroupId, (Vec<usize>, Vec<ReadRequest>)>,
    proposals: BTreeMap<GroupId, (Vec<usize>, Vec<Proposal>)>,
    answers: Vec<(usize, ClientResponse)>,
}

pub(super) type Answers = Vec<(usize, ClientResponse)>;

impl Batch {
    /// Adds an answer.
    pub(super) fn answer(&mut self, position: usize, response: ClientResponse) {
        self.answers.push((position, response));
    }

    /// Adds a read.
    pub(super) fn read(&mut self, position: usize, group: GroupId, request: ReadRequest) {
        let (positions, requests) = self.reads.entry(group).or_default();
        positions.push(position);
        requests.push(request);
    }

    /// Adds a write, unless the shard has no room for it, or a read or snapshot goes first.
    pub(super) fn propose(
        &mut self,
        position: usize,
        group: GroupId,
        session: Option<SessionStamp>,
        command: Command,
        core: &Core,
        writes: &WritePath,
    ) {
        // No message can carry an internal command, but a client in this process passes values.
        let admitted = match command {
            Command::Internal(_) => Err(InvalidRequest::new("only a node proposes this command")),
            _ => client_clocks::admit(core, group, &command),
        };
        if let Err(refusal) = admitted {
            return self.answer(position, ClientResponse::Propose(Err(refusal.into())));
        }
        if let Some(held) = writes.cross_shard.waiting_snapshots.overtaken_by(group, &command) {
            return self
                .answer(position, ClientResponse::Propose(Ok(Reply::Rejected(held.into()))));
        }
        if let Some(refusal) = refuse_for_reads(core, &writes.contention, group, &command) {
            return self.answer(position, refusal);
        }
        let (positions, proposals) = self.proposals.entry(group).or_default();
        positions.push(position);
        proposals.push(Proposal { session, command });
    }

    /// Runs everything at once and answers in the order of the positions.
    pub(super) async fn run(
        self,
        service: &Service,
        caller: Caller,
        others: Vec<(usize, ClientRequest)>,
    ) -> Vec<ClientResponse> {
        let core = &*service.core;
        let reads = self.reads.into_iter().map(|(group, (p, r))| read(core, caller, group, p, r));
        let writes = self.proposals.into_iter().map(|(group, proposals)| {
            propose_in_turn(core, &service.writes, caller, group, proposals)
        });
        let others = others.into_iter().map(|(position, request)| async move {
            vec![(position, other(service, caller, request).await)]
        });
        let (reads, writes, others) =
            join3(join_all(reads), join_all(writes), join_all(others)).await;
        let ran = reads.into_iter().chain(writes).chain(others).flatten();
        let mut answers: Answers = self.answers.into_iter().chain(ran).collect();
        answers.sort_by_key(|(position, _)| *position);
        answers.into_iter().map(|(_, response)| damage::redirect_response(core, response)).collect()
    }
}

async fn read(
    core: &Core,
    caller: Caller,
    id: GroupId,
    positions: Vec<usize>,
    requests: Vec<ReadRequest>,
) -> Answers {
    let kinds: Vec<_> = requests.iter().map(|it| (it.consistency, it.keys.is_empty())).collect();
    let results: Vec<_> = match core.host.group(id) {
        Some(group) => {
            let is_filled = closed_shard::is_filled_by(core, &group, caller);
            let restore = RestoreGuard::new(&group);
            let answers = group.read(requests).await.into_iter().zip(kinds);
            let check = |(answer, (at, has_no_keys))| match is_filled {
                true => answer,
                // Nodes confirm leaders with such reads, also during a restore.
                false if has_no_keys => closed_shard::check_read(core, &group, at, answer),
                false => restore.check(at).and(closed_shard::check_read(core, &group, at, answer)),
            };
            answers.map(check).collect()
        }
        None => requests.iter().map(|_| Err(not_here(core, id))).collect(),
    };
    let located =
        results.into_iter().map(|result| result.map_err(|error| redirect(core, id, error)));
    positions.into_iter().zip(located.map(ClientResponse::Read)).collect()
}

pub(super) async fn propose(
    core: &Core,
    writes: &WritePath,
    id: GroupId,
    positions: Vec<usize>,
    proposals: Vec<Proposal>,
) -> Answers {
    core.counters.proposals.add(id, proposals.len());
    let results: Vec<_> = match core.host.group(id) {
        Some(group) => {
            let moved = group.state().resize_number().and_then(|_| core.registry().moved(id));
            let locks = proposals.iter().map(|it| SnapshotLock::of(&it.command)).enumerate();
            let locks: Vec<_> = locks.filter_map(|(at, lock)| Some((at, lock?))).collect();
            let answers = admission::propose(core, &writes.guard, &group, proposals).await;
            for (at, lock) in locks {
                let reply = answers.get(at).and_then(|answer| answer.as_ref().ok());
                writes.cross_shard.waiting_snapshots.record(id, lock, reply);
            }
            for answer in &answers {
                if let Ok(Reply::Rejected(rejection)) = answer {
                    writes.contention.record(id, rejection);
                }
            }
            answers.into_iter().map(|answer| closed_shard::check_write(moved, answer)).collect()
        }
        None => {
            let missing = || Err(WriteError::not_applied(not_here_to_write(core, id)));
            proposals.iter().map(|_| missing()).collect()
        }
    };
    let located =
        results.into_iter().map(|result| result.map_err(|e| locate_write(&core.directory, e)));
    positions.into_iter().zip(located.map(ClientResponse::Propose)).collect()
}

pub(super) async fn propose_etcd(
    core: &Core,
    guard: &DiskGuard,
    caller: Caller,
    ProposeEtcd { session, command }: ProposeEtcd,
) -> Result<Result<Reply, WriteError>, RequestError> {
    let stored_bytes = command.stored_bytes();
    let proposing = async {
        let group = etcd_replica(core)?;
        let mut disk = DiskAdmission::new(guard, &core.host, &group);
        let command = InternalCommand::etcd(command).into();
        disk.admit(Cost::of(&command)).await?;
        core.counters.proposals.add(GroupId::ETCD, 1);
        group.propose_one(Proposal { session: Some(session), command }).await
    };
    let (began, result) = (runtime::now(), proposing.await);
    core.counters.foreground.record(caller.endpoint, Served::write(stored_bytes), began);
    Ok(result.map_err(|error| locate_write(&core.directory, error)))
}

pub(super) async fn defragment_etcd(
    core: &Core,
    _: Caller,
    DefragmentEtcd(revision): DefragmentEtcd,
) -> Result<(), RequestError> {
    etcd_replica(core)?.propose_one(InternalCommand::EtcdDefragment(revision).into()).await?;
    Ok(())
}

fn etcd_replica(core: &Core) -> Result<Arc<Group>, WriteError> {
    let missing = || WriteError::not_applied(not_here_to_write(core, GroupId::ETCD));
    let group = core.host.group(GroupId::ETCD).ok_or_else(missing)?;
    if group.is_disputed() {
        let detail = "the replicas differ; see `aspen doctor`".to_owned();
        return Err(WriteError::not_applied(WriteFailure::Unavailable(detail)));
    }
    Ok(group)
}

async fn other(service: &Service, caller: Caller, request: ClientRequest) -> ClientResponse {
    let core = &*service.core;
    match request {
        ClientRequest::Scan { group, request } => {
            let page = scan(core, caller, group, request).await;
            ClientResponse::Scan(page.map_err(|error| redirect(core, group, error)))
        }
        ClientRequest::Control(request) => {
            ClientResponse::Control(control::run(service, caller, request).await)
        }
        ClientRequest::Watch { group, poll } => {
            ClientResponse::Watch(watch(core, &service.watches, caller, group, poll).await)
        }
        ClientRequest::Lease { group, request } => {
            let answer = lease(core, caller, group, request).await;
            ClientResponse::Lease(answer.map_err(|error| locate(&core.directory, error)))
        }
        ClientRequest::Sql { group, request } => {
            ClientResponse::Sql(Box::pin(sql_with_layers(service, group, request)).await)
        }
        ClientRequest::SqlAllShards { request } => {
            ClientResponse::Sql(sql_all_shards(service, request).await)
        }
        ClientRequest::Validate { group, reads } => {
            let answer = validate(core, &service.writes.contention, group, |replica| {
                replica.validate(reads)
            })
            .await;
            ClientResponse::Validate(answer.map_err(|error| locate(&core.directory, error)))
        }
        ClientRequest::Parts { group, request } => {
            let answer = parts(core, group, request).await;
            ClientResponse::Parts(answer.map_err(|error| locate(&core.directory, error)))
        }
        // The sorting in `handle` sends no other request here.
        ClientRequest::Read { .. } | ClientRequest::Propose { .. } | ClientRequest::Encoded(_) => {
            let misrouted = ReadError::Bug("a request reached the wrong handler".to_owned());
            ClientResponse::Read(Err(misrouted))
        }
    }
}

pub(super) async fn validate(
    core: &Core,
    contention: &Contention,
    id: GroupId,
    check: impl FnOnce(&Group) -> BoxFuture<'_, Result<Validation, ReadError>>,
) -> Result<Validation, ReadError> {
    let group = core.host.group(id).ok_or(ReadError::NoSuchGroup(id))?;
    let restore = RestoreGuard::new(&group);
    let answer = check(&group).await;
    restore.check(Consistency::Linearizable)?;
    if let Ok(Validation::Refused(rejection)) = &answer {
        contention.record(id, rejection);
    }
    closed_shard::check_read(core, &group, Consistency::Linearizable, answer)
}

async fn parts(core: &Core, id: GroupId, request: PartsRequest) -> Result<PartsReply, ReadError> {
    let group = core.host.group(id).ok_or_else(|| not_here(core, id))?;
    group.parts(request).await
}

async fn watch(
    core: &Core,
    watches: &Watches,
    caller: Caller,
    id: GroupId,
    mut poll: WatchPoll,
) -> Result<WatchReply, WatchPollError> {
    let group = core.host.group(id).ok_or_else(|| not_here(core, id))?;
    let is_new = poll.add.iter().any(|add| add.after.is_none());
    if let Some(refusal) = closed_shard::refuse_read(core, &group).filter(|_| is_new) {
        return Err(refusal.into());
    }
    let was_past = closed_shard::is_past(core, &group);
    if was_past {
        // This replica must have the last changes before it says that it has told all.
        let caught_up = group.read_revision().await;
        caught_up.map_err(|error| locate(&core.directory, error))?;
        poll.wait_ms = 0;
    }
    let session = (id, caller.endpoint, poll.session);
    let polled = tokio::select! {
        biased;
        error = group.stalled() => Err(error.into()),
        polled = watches.poll(&group, caller.endpoint, poll) => polled,
    };
    let reply = polled.map_err(|error| match error {
        WatchPollError::Read(error) => WatchPollError::Read(locate(&core.directory, error)),
        other => other,
    })?;
    // Keys that have moved while the poll waited may have had changes that this replica lacks.
    let has_told_all = was_past && closed_shard::has_told_all(&group, &reply);
    let Some(moved) = core.registry().moved(id).filter(|_| has_told_all) else { return Ok(reply) };
    // Its watches need the room in the new shards.
    watches.remove(session);
    Err(ReadError::Moved(moved).into())
}

async fn scan(
    core: &Core,
    caller: Caller,
    id: GroupId,
    request: ScanRequest,
) -> Result<aspen_core::ScanPage, ReadError> {
    let group = core.host.group(id).ok_or_else(|| not_here(core, id))?;
    let consistency = request.effective_consistency();
    let restore = RestoreGuard::new(&group);
    let answer = group.scan(request).await;
    restore.check(consistency)?;
    match closed_shard::is_filled_by(core, &group, caller) {
        true => answer,
        false => closed_shard::check_read(core, &group, consistency, answer),
    }
}

async fn lease(
    core: &Core,
    caller: Caller,
    id: GroupId,
    request: LeaseRequest,
) -> Result<LeaseResponse, ReadError> {
    let group = core.host.group(id).ok_or_else(|| not_here(core, id))?;
    // Whoever copies the keys asks for their leases, also after the shard was closed.
    let is_copier = core.directory.is_node(caller.endpoint)
        && !matches!(request, LeaseRequest::KeepAlive { .. })
        && !closed_shard::is_past(core, &group);
    let answer = group.lease(request).await;
    match is_copier {
        true => answer,
        false => closed_shard::check_read(core, &group, Consistency::Linearizable, answer),
    }
}

async fn sql_with_layers(
    service: &Service,
    id: GroupId,
    request: SqlRequest,
) -> Result<SqlReply, SqlError> {
    if let Some(all_shards) = service.all_shards.get().and_then(Weak::upgrade) {
        let reply = all_shards.run_if_of_tables(Some(id), &request).await;
        if let Some(reply) = reply.map_err(|it| all_shards.retry_elsewhere_if_stopping(it))? {
            return Ok(reply);
        }
    }
    sql(&service.core, id, request).await
}

async fn sql(core: &Core, id: GroupId, request: SqlRequest) -> Result<SqlReply, SqlError> {
    let group = core.host.group(id).ok_or_else(|| not_here(core, id))?;
    let consistency = request.consistency;
    let restore = RestoreGuard::new(&group);
    let answer = group.sql(request).await;
    restore.check(consistency)?;
    if let Some(refusal) = closed_shard::refuse_read(core, &group)
        && !owners::is_past_state(consistency)
    {
        return Err(refusal.into());
    }
    answer.map_err(|error| match error {
        SqlError::Read(error) => SqlError::Read(match redirect(core, id, error) {
            // Clients do not retry a query that has met a lock, but they do retry this.
            ReadError::LockHeld(held) => ReadError::Overloaded(held.to_string()),
            other => other,
        }),
        other => other,
    })
}

async fn sql_all_shards(service: &Service, request: SqlRequest) -> Result<SqlReply, SqlError> {
    match service.all_shards.get().and_then(Weak::upgrade) {
        Some(all_shards) => all_shards.sql(request).await,
        None => Err(ReadError::Unavailable("the node is starting or stopping".to_owned()).into()),
    }
}

/// Sends a read that has met a lock on a follower to the leader, which can hold back new locks.
fn redirect(core: &Core, id: GroupId, mut error: ReadError) -> ReadError {
    if matches!(error, ReadError::LockHeld(_))
        && let Err(ReadError::NotLeader(hint)) = led_shard(core, id)
        && hint.leader.is_some()
    {
        error = hint.into();
    }
    locate(&core.directory, error)
}

fn locate(directory: &Directory, error: ReadError) -> ReadError {
    match error {
        ReadError::NotLeader(hint) => ReadError::NotLeader(directory.locate(hint)),
        other => other,
    }
}

fn locate_write(directory: &Directory, mut error: WriteError) -> WriteError {
    if let WriteFailure::NotLeader(hint) = error.failure {
        error.failure = WriteFailure::NotLeader(directory.locate(hint));
    }
    error
}
