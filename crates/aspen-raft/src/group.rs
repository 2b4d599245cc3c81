//! One group's replica on this node, as the rest of the node uses it.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use aspen_core::request::integrity::{Pace, Verification};
use aspen_core::runtime::{self, Elapsed};
use aspen_core::{
    Command, GroupId, GroupMetrics, InternalCommand, LeaseId, LeaseRequest, LeaseResponse,
    LogIndex, NodeId, NodeRecord, PartsReply, PartsRequest, Proposal, ReadConflict, ReadError,
    ReadReply, ReadRequest, Reply, Revision, ScanPage, ScanRequest, SqlError, SqlReply, SqlRequest,
    Term, TransactionId, Validation, WriteError,
};
use aspen_storage::StateMachine;
use futures_util::future::BoxFuture;
use openraft::async_runtime::watch::WatchReceiver;
use tokio::sync::mpsc;

use crate::health::{leaderless, watchdog};
use crate::leases::clock::LeaseKeeper;
use crate::leases::write_needs::WriteNeeds;
use crate::leases::{overdue, ttl_clock};
use crate::membership::unfinished_change::joint_membership;
use crate::metrics::heard;
use crate::peers::snapshot_receiver::SnapshotReceiver;
use crate::peers::watch_interest::Listener;
use crate::reads::reader::Reader;
use crate::replica::Replica;
use crate::writes::admission;
use crate::writes::proposer::{Proposer, only_result};

/// How often [`Group::wait_metrics`] polls values that change without a notification.
const POLL_INTERVAL: Duration = Duration::from_millis(20);

/// One replica of one group: proposes, reads, and reports its state.
pub struct Group {
    pub(crate) replica: Arc<Replica>,
    pub(crate) snapshots: SnapshotReceiver,
    proposer: Proposer,
    reader: Reader,
    pub(crate) leases: Arc<LeaseKeeper>,
    /// Ends the lease expiry task when it is dropped.
    _lease_expiry: mpsc::Sender<()>,
}

impl Group {
    /// Returns the record of this replica's periodic jobs.
    #[doc(hidden)]
    pub fn upkeep(&self) -> &aspen_core::upkeep::UpkeepRecord {
        self.replica.upkeep()
    }

    /// Returns a follower whose disk is full, if this leader has no quorum without such followers.
    #[doc(hidden)]
    pub fn needed_full_follower(&self) -> Option<NodeId> {
        crate::health::disk_space::needed_full_follower(&self.replica)
    }

    pub(crate) fn new(replica: Arc<Replica>) -> Self {
        let leases = Arc::new(LeaseKeeper::new(replica.clone()));
        let (alive, while_alive) = mpsc::channel(1);
        runtime::spawn(crate::leases::expiry::run(leases.clone(), while_alive));
        Self {
            proposer: Proposer::start(leases.clone()),
            reader: Reader::start(leases.clone()),
            leases,
            _lease_expiry: alive,
            snapshots: SnapshotReceiver::default(),
            replica,
        }
    }

    /// Which group this is.
    pub fn id(&self) -> GroupId {
        self.replica.group
    }

    /// Replicates proposals: the same order, one result per proposal. All that wait together share
    /// one log entry, in which internal commands are applied after the others. Only the leader
    /// proposes; other replicas answer with the leader.
    ///
    /// A write is answered once it is durable on a majority and applied here. Dropping the future
    /// does not cancel the write. A command that the state refuses, such as after a conflict, gives
    /// `Ok(Reply::Rejected(_))`.
    ///
    /// # Errors
    /// Each result says by [`aspen_core::Applied`] whether its write may have happened. The bound
    /// on what is in flight is `operations_in_flight_max`, counted in proposals.
    pub fn propose(
        &self,
        mut proposals: Vec<Proposal>,
    ) -> BoxFuture<'_, Vec<Result<Reply, WriteError>>> {
        proposals.iter_mut().for_each(|proposal| self.draw_lease(&mut proposal.command));
        let needs = WriteNeeds::of(proposals.iter().map(|proposal| &proposal.command));
        let is_admitted = |it: &Proposal| admission::check(&self.replica, &it.command).is_ok();
        if needs.are_met(&self.leases) && proposals.iter().all(is_admitted) {
            return Box::pin(self.proposer.propose(proposals));
        }
        Box::pin(async move {
            if let Err(error) = needs.before(&self.leases).await {
                return vec![Err(error); proposals.len()];
            }
            let results = admission::propose(&self.leases, &self.proposer, proposals).await;
            needs.after(&self.leases).await;
            results
        })
    }

    /// Calls [`Group::propose`] with one proposal.
    ///
    /// # Errors
    /// As [`Group::propose`].
    pub async fn propose_one(&self, proposal: Proposal) -> Result<Reply, WriteError> {
        only_result(self.propose(vec![proposal]).await)
    }

    pub(crate) fn proposals_in_flight(&self) -> usize {
        self.proposer.in_flight()
    }

    /// Reads: the same order, one result per request. All linearizable requests share one ReadIndex
    /// round. Any replica answers: one that does not lead asks its leader for the read index, waits
    /// until it has applied that much and answers from its own state. A follower that lags
    /// redirects to the leader instead of waiting. One that knows no leader, as just after a start,
    /// fails at once; [`Group::wait_metrics`] can wait for one.
    ///
    /// # Errors
    /// See [`ReadError`].
    pub fn read(
        &self,
        requests: Vec<ReadRequest>,
    ) -> BoxFuture<'_, Vec<Result<ReadReply, ReadError>>> {
        Box::pin(self.reader.read(requests))
    }

    /// Answers a read at once, if that needs neither other nodes nor the disk. With `None`,
    /// [`Group::read`] has the answer or the error.
    pub fn read_now(&self, request: &ReadRequest) -> Option<ReadReply> {
        self.reader.read_now(request)
    }

    /// Reads a page of a range, as fresh as [`Group::read`] would be.
    ///
    /// # Errors
    /// See [`ReadError`].
    pub fn scan(&self, request: ScanRequest) -> BoxFuture<'_, Result<ScanPage, ReadError>> {
        Box::pin(self.reader.scan(request))
    }

    /// Returns the revision at which a linearizable [`Group::scan`] of a range would read.
    ///
    /// # Errors
    /// See [`ReadError`].
    pub fn clean_revision<'a>(
        &'a self,
        range: &'a aspen_core::KeyRange,
    ) -> BoxFuture<'a, Result<Revision, ReadError>> {
        Box::pin(self.reader.clean_revision(range))
    }

    /// Answers read-only SQL, as fresh as [`Group::read`] would be. Any replica answers.
    ///
    /// # Errors
    /// See [`SqlError`].
    pub fn sql(&self, request: SqlRequest) -> BoxFuture<'_, Result<SqlReply, SqlError>> {
        Box::pin(self.reader.sql(request))
    }

    /// Checks, linearizably and without writing anything, that no read conflict has changed since
    /// it was read, or is locked to be changed. Any replica answers.
    ///
    /// # Errors
    /// See [`ReadError`].
    pub fn validate(
        &self,
        reads: Vec<ReadConflict>,
    ) -> BoxFuture<'_, Result<Validation, ReadError>> {
        Box::pin(self.reader.validate(reads))
    }

    /// Like [`Group::validate`], but refuses locked keys without waiting.
    ///
    /// # Errors
    /// See [`ReadError`].
    #[doc(hidden)]
    pub fn validate_now(
        &self,
        reads: Vec<ReadConflict>,
    ) -> BoxFuture<'_, Result<Validation, ReadError>> {
        Box::pin(self.reader.validate_now(reads))
    }

    /// Lists what this group has applied of transactions over several shards, linearizably. Any
    /// replica answers.
    ///
    /// # Errors
    /// See [`ReadError`].
    pub fn parts(&self, request: PartsRequest) -> BoxFuture<'_, Result<PartsReply, ReadError>> {
        Box::pin(self.reader.parts(request))
    }

    /// Returns whether a transaction's prepare should be refused for now, because it would lock
    /// keys that a read has long been waiting for.
    #[doc(hidden)]
    pub fn holds_back_prepare(&self, transaction: &aspen_core::Transaction) -> bool {
        self.replica.prepare_gate.refuses(transaction, aspen_core::runtime::now())
    }

    /// How many transactions over several shards hold locks here, as far as this replica knows.
    pub fn prepared_transactions(&self) -> usize {
        self.replica.state.locks().prepared_transactions()
    }

    /// The revision that a linearizable read would see at least: that of everything acknowledged
    /// before the call. This replica has applied it by the time this returns.
    ///
    /// # Errors
    /// See [`ReadError`].
    pub fn read_revision(&self) -> BoxFuture<'_, Result<Revision, ReadError>> {
        Box::pin(self.reader.read_revision())
    }

    /// Like [`Group::read_revision`], but also succeeds during an election if no write is in
    /// flight. It then asks a majority of the voters, so it suits groups that rarely change.
    ///
    /// # Errors
    /// See [`ReadError`].
    pub fn read_revision_without_leader(&self) -> BoxFuture<'_, Result<Revision, ReadError>> {
        Box::pin(leaderless::read_revision(&self.replica, &self.reader))
    }

    /// Waits until this replica is a follower whose storage has stalled, and returns the error for
    /// its clients. Returns at once if its apply lag is as long as a stall.
    pub fn stalled(&self) -> BoxFuture<'_, ReadError> {
        let lag = || {
            let ailment = self.replica.lag_ailment().filter(|_| !self.replica.is_leader())?;
            Some(ReadError::Unavailable(format!("node {}: {}", self.replica.node, ailment.detail)))
        };
        let stall = move || self.replica.check_storage().err().or_else(lag);
        Box::pin(runtime::wait_for(&self.replica.standing.stalled, stall))
    }

    /// Asks a follower about its disk and its links, and returns whether it would lead no worse
    /// than this replica does.
    #[doc(hidden)]
    pub fn would_lead_as_well(&self, node: NodeId) -> BoxFuture<'_, bool> {
        Box::pin(watchdog::would_lead_as_well(&self.replica, node))
    }

    /// Keeps leases alive, or reports their state. Only the leader knows it; other replicas answer
    /// with the leader, or confirm that a lease has ended.
    ///
    /// # Errors
    /// See [`ReadError`]; after any, some of the leases may have been kept alive.
    pub fn lease(&self, request: LeaseRequest) -> BoxFuture<'_, Result<LeaseResponse, ReadError>> {
        Box::pin(self.leases.answer(request))
    }

    /// Answers [`aspen_core::Leases::aged_ttls`] at the leader.
    ///
    /// # Errors
    /// See [`ReadError`].
    #[doc(hidden)]
    pub fn aged_ttls<'a>(
        &'a self,
        leases: &'a [LeaseId],
    ) -> BoxFuture<'a, Result<Vec<Option<u64>>, ReadError>> {
        Box::pin(self.leases.aged_ttls(leases))
    }

    /// Waits until a sole voter has deleted the keys that have expired, which even `Stale` reads
    /// then miss. The caller must bound the wait.
    #[doc(hidden)]
    pub fn overdue_keys_deleted(&self) -> BoxFuture<'_, ()> {
        Box::pin(overdue::wait_until_deleted(&self.leases))
    }

    /// Keeps renewing leases until it is dropped, if this replica leads. Unlike the answer to a
    /// keep-alive, this promises nothing.
    #[doc(hidden)]
    pub fn hold_leases<'a>(&'a self, leases: &'a [LeaseId]) -> BoxFuture<'a, ()> {
        Box::pin(self.leases.hold(leases))
    }

    /// How many leases are in force; `None` when this replica does not lead.
    pub fn lease_count(&self) -> Option<usize> {
        self.leases.count()
    }

    /// Returns the cross-shard transactions whose locks keep expired leases from ending. Empty if
    /// this replica does not lead.
    #[doc(hidden)]
    pub fn transactions_blocking_expiry(&self) -> BoxFuture<'_, BTreeSet<TransactionId>> {
        Box::pin(crate::leases::expiry::blocking_transactions(&self.leases))
    }

    /// Returns whether this replica leads a shard that a restore has closed.
    pub fn is_being_restored(&self) -> bool {
        self.leases.with_deadlines(|deadlines| deadlines.is_being_restored()) == Some(true)
    }

    /// Registers watch interest in this replica's changes. Until the [`Listener`] is dropped, and a
    /// few seconds longer, this replica hears of commits at once and not with the next entry or
    /// heartbeat.
    #[doc(hidden)]
    pub fn listen(&self) -> Listener {
        self.replica.watch_interest.listen()
    }

    /// Holds back the compaction of history by its age while this replica leads, or lets it go on.
    /// Somebody who reads a past revision for long needs it; a replica that is opened compacts.
    #[doc(hidden)]
    pub fn keep_history(&self, keep: bool) {
        self.replica.keeps_history.store(keep, Ordering::Relaxed);
    }

    /// What this replica knows of its group.
    pub fn metrics(&self) -> GroupMetrics {
        self.replica.metrics()
    }

    /// The other members that have answered this leader within the longest election timeout; none
    /// when it does not lead. A node may be reachable while its replica takes no messages.
    pub fn heard(&self) -> BTreeSet<NodeId> {
        let within = self.replica.options.election_time_max();
        self.replica.with_metrics(|metrics| heard(metrics, within))
    }

    /// Whether the group has its first members, as far as this replica knows.
    pub fn is_initialized(&self) -> bool {
        self.replica.with_metrics(|metrics| {
            metrics.membership_config.membership().voter_ids().next().is_some()
        })
    }

    /// Whether the group is in a joint membership, as far as this replica knows: until the change
    /// of voters is finished, the old voters and the new ones each need a majority.
    pub fn is_changing_voters(&self) -> bool {
        self.replica.with_metrics(joint_membership).is_some()
    }

    /// Returns the voters that are neither being promoted nor being demoted.
    pub fn settled_voters(&self) -> BTreeSet<NodeId> {
        self.replica.with_metrics(|metrics| {
            let memberships = [&metrics.membership_config, &metrics.committed_membership_config];
            let sets = memberships.iter().flat_map(|stored| stored.membership().get_joint_config());
            let voters = metrics.membership_config.membership().voter_ids();
            voters.filter(|id| sets.clone().all(|set| set.contains(id))).map(NodeId::new).collect()
        })
    }

    /// The members' records, by id.
    pub fn members(&self) -> Vec<NodeRecord> {
        self.replica.members(|_| true)
    }

    /// The records of the members that `wanted` selects, by id.
    #[doc(hidden)]
    pub fn members_where(&self, wanted: impl Fn(NodeId) -> bool) -> Vec<NodeRecord> {
        self.replica.members(wanted)
    }

    /// The group's leader as far as this replica knows.
    pub fn leader(&self) -> Option<NodeId> {
        self.replica.leader()
    }

    /// Returns how many changes of the leader this replica has seen since it was opened.
    pub fn leader_changes(&self) -> u64 {
        self.replica.leader_changes.load(Ordering::Relaxed)
    }

    /// Returns this replica's term.
    pub fn term(&self) -> Term {
        self.replica.with_metrics(|metrics| Term::new(metrics.current_term))
    }

    /// Whether this replica leads its group, or has heard from the leader within the longest
    /// election timeout. A leader may be known from before a restart without having been heard.
    pub fn hears_leader(&self) -> bool {
        let Replica { options, heard, .. } = &*self.replica;
        self.replica.is_leader() || heard.is_within(options.election_time_max())
    }

    /// Whether the group can commit, as far as this replica knows: it leads and a majority answers
    /// it, or it hears from the leader. A loss is noticed within the longest election timeout,
    /// unless this node is slow.
    pub fn hears_majority(&self) -> bool {
        let delay = self.replica.vitals.answer_delay();
        self.replica.hears_majority(self.replica.options.lease() * 2 + delay)
    }

    /// Returns how long the oldest entry that another leader has committed has waited for `apply`.
    #[doc(hidden)]
    pub fn apply_lag(&self) -> Duration {
        self.replica.apply_lag()
    }

    /// Returns whether this is a follower whose log or state is at least `lag` behind.
    #[doc(hidden)]
    pub fn lags_by(&self, lag: Duration) -> bool {
        !self.replica.is_leader() && self.replica.read_lag() >= lag
    }

    /// The last committed entry that the leader has reported; this replica may lack it.
    #[doc(hidden)]
    pub fn committed_by_leader(&self) -> Option<LogIndex> {
        let count = self.replica.leader_commit_end.load(Ordering::Relaxed);
        count.checked_sub(1).map(LogIndex::new)
    }

    /// The members whose log contradicts this replica's, each with the problem. Such a replica does
    /// not recover automatically: remove its node, and let it join again.
    #[doc(hidden)]
    pub fn log_conflicts(&self) -> Vec<(NodeId, String)> {
        self.replica.log_conflicts.all()
    }

    /// Compares the digests of all replicas, and marks those as damaged that differ from a majority
    /// of the voters. A second call ends a comparison that is still running.
    ///
    /// # Errors
    /// As [`Group::propose`].
    pub fn verify(&self, pace: Pace) -> BoxFuture<'_, Result<Verification, WriteError>> {
        Box::pin(crate::integrity::compare::compare(self, pace))
    }

    /// Returns when this replica was opened or last computed a digest, in Unix milliseconds.
    #[doc(hidden)]
    pub fn verified_ms(&self) -> u64 {
        self.replica.digests.digested_ms().unwrap_or(self.replica.upkeep().verified_ms())
    }

    /// Returns whether a check of the only replica was interrupted, and the next will continue it.
    #[doc(hidden)]
    pub fn has_unfinished_verification(&self) -> bool {
        self.replica.upkeep().scan_position().is_some()
    }

    /// Returns whether a comparison found that the replicas differ and none can be overruled.
    pub fn is_disputed(&self) -> bool {
        self.replica.state.integrity().is_disputed()
    }

    /// Waits until `what` holds for the metrics.
    ///
    /// # Errors
    /// When it does not within `timeout`.
    pub async fn wait_metrics(
        &self,
        timeout: Duration,
        what: impl Fn(&GroupMetrics) -> bool,
    ) -> Result<GroupMetrics, Elapsed> {
        wait_metrics(&self.replica, timeout, what).await
    }

    /// The group's state.
    pub fn state(&self) -> &Arc<dyn StateMachine> {
        &self.replica.state
    }

    /// Draws a random id for a lease whose client has not chosen one. `apply` must not draw it,
    /// since it has to do the same on every replica. This group is to be its home, which need not
    /// ask another one when it expires.
    fn draw_lease(&self, command: &mut Command) {
        if let Command::Internal(internal) = command
            && let InternalCommand::UseLeaseReserve(command) = &mut **internal
        {
            self.draw_lease(command);
        } else if let Command::GrantLease { lease, .. } = command
            && *lease == LeaseId::UNCHOSEN
        {
            let homes = self.replica.homes();
            let is_home =
                |lease| homes.as_ref().is_none_or(|it| it.is_home(self.id(), lease) != Some(false));
            *lease = LeaseId::draw_until(is_home);
        }
    }

    /// Refuses new work, waits for writes in flight for at most `patience`, and stops. Without a
    /// majority no write can finish, and none is waited for.
    pub(crate) async fn stop(&self, patience: Duration) {
        self.replica.stopping.store(true, Ordering::Release);
        let is_idle = tokio::select! {
            biased;
            () = self.proposer.idle() => true,
            () = self.majority_is_lost() => false,
            () = runtime::sleep(patience) => false,
        };
        if is_idle {
            tokio::select! {
                biased;
                () = Box::pin(ttl_clock::save(&self.leases)) => {}
                () = self.majority_is_lost() => {}
            }
        } else {
            tracing::warn!(group = %self.id(), "stopping with writes still in flight");
        }
        self.replica.durability.stop();
        if let Err(error) = self.replica.raft.try_shutdown().await {
            tracing::warn!(group = %self.id(), %error, "consensus did not stop cleanly");
        }
        // The log may be reopened next. A failed append has been reported already.
        let _ = self.replica.durability.wait_durable().await;
    }

    async fn majority_is_lost(&self) {
        while self.replica.hears_majority(self.replica.options.lease()) {
            runtime::sleep(POLL_INTERVAL).await;
        }
    }
}

impl std::fmt::Debug for Group {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Group").field("id", &self.id()).finish_non_exhaustive()
    }
}

pub(crate) async fn wait_metrics(
    replica: &Replica,
    timeout: Duration,
    what: impl Fn(&GroupMetrics) -> bool,
) -> Result<GroupMetrics, Elapsed> {
    let mut changes = replica.raft.metrics();
    runtime::timeout(timeout, async {
        loop {
            let metrics = replica.metrics();
            if what(&metrics) {
                return metrics;
            }
            // The revision changes without a notification, and after openraft has stopped there are
            // none at all.
            match runtime::timeout(POLL_INTERVAL, changes.changed()).await {
                Ok(Ok(())) | Err(Elapsed) => {}
                Ok(Err(_)) => runtime::sleep(POLL_INTERVAL).await,
            }
        }
    })
    .await
}
