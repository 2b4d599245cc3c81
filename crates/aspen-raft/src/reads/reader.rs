//! Reads of one group, each as fresh as its consistency requires.
//!
//! A linearizable read waits until this replica has applied what the leader had committed when a
//! quorum confirmed the leader, after the read arrived (Raft dissertation, section 6.4). Reads that
//! arrive during a round wait together for the next one. A follower asks its leader for the index
//! and then answers from its own state, so that reads scale with replicas.

use std::sync::Arc;
use std::time::Duration;

use aspen_core::runtime::BootInstant;
use aspen_core::runtime::memory::RequestMemory;
use aspen_core::runtime::trace::{Stage, Timeline};
use aspen_core::{
    Access, Consistency, KeyRange, PartsReply, PartsRequest, Projection, ReadConflict, ReadError,
    ReadReply, ReadRequest, Rejection, Revision, SCAN_BYTES_MAX, ScanPage, ScanRequest, SqlError,
    SqlReply, SqlRequest, Validation, runtime,
};
use aspen_sql::ShardedSql;

use super::{parts, sole_member};
use crate::leases::clock::LeaseKeeper;
use crate::leases::overdue::{self, GET_GRACE};
use crate::reads::key_reads::{self, ReadResults, compacted_meanwhile, past};
use crate::reads::lagging::{NEWEST_LAG_MAX, REVISION_LAG_MAX, unless_lagging};
use crate::reads::lock_wait::{clean_range, respects_locks, wait_for_earlier_locks};
use crate::reads::read_rounds::ReadRounds;
use crate::replica::Replica;

/// How many clean revisions a scan tries if each is compacted while it runs.
const SCAN_TRIES: u32 = 8;

/// Entry point for reads of one group.
pub(crate) struct Reader {
    replica: Arc<Replica>,
    leases: Arc<LeaseKeeper>,
    linearizable: ReadRounds,
    lease: ReadRounds,
    sql: ShardedSql,
}

impl Reader {
    pub(crate) fn start(leases: Arc<LeaseKeeper>) -> Self {
        let replica = leases.replica.clone();
        let linearizable = ReadRounds::start(replica.clone(), false);
        let lease = ReadRounds::start(replica.clone(), true);
        Self { replica, leases, linearizable, lease, sql: ShardedSql::default() }
    }

    /// Reads at once, if that needs no round and no I/O, and succeeds.
    pub(crate) fn read_now(&self, request: &ReadRequest) -> Option<ReadReply> {
        let (replica, consistency) = (&*self.replica, request.consistency);
        match consistency {
            Consistency::Linearizable | Consistency::Lease => {
                sole_member::is_current(replica).then_some(())?
            }
            Consistency::Stale if !replica.is_leader() && self.checks_ttls(consistency) => {
                return None;
            }
            Consistency::Stale => replica.watch_interest.renew(),
            Consistency::AtRevision(_) => {}
        }
        request.validate().ok()?;
        let due = self.leases.any_key_due().filter(|_| self.checks_ttls(consistency));
        due.is_none_or(|now| overdue::is_caught_up(&self.leases, now, grace_of(request)))
            .then_some(())?;
        let at = key_reads::revision_now(replica, &request.keys, consistency).ok()?;
        let reply = replica.state.read_in_memory(&request.keys, at)?;
        due.is_none_or(|now| overdue::is_live(&self.leases, &reply, now)).then_some(reply)
    }

    /// Returns one result per request, in order. Each waits for the round that it needs.
    pub(crate) async fn read(&self, requests: Vec<ReadRequest>) -> ReadResults {
        match self.leases.any_key_due() {
            Some(now) => Box::pin(self.read_unexpired(requests, now)).await,
            None => self.read_once(requests).await,
        }
    }

    /// Reads again after the deletion, if a key that was found is due at `now`.
    async fn read_unexpired(&self, requests: Vec<ReadRequest>, now: BootInstant) -> ReadResults {
        let current: Vec<bool> =
            requests.iter().map(|it| self.checks_ttls(it.consistency)).collect();
        let results = self.read_once(requests.clone()).await;
        let checked = results.iter().zip(&current).filter(|(_, is_current)| **is_current);
        let mut replies = checked.filter_map(|(result, _)| result.as_ref().ok());
        if replies.all(|reply| overdue::is_live(&self.leases, reply, now)) {
            return results;
        }
        // After a failure, only the reads of expired keys fail.
        let _ = overdue::catch_up_to(&self.leases, now, Duration::ZERO).await;
        let check = |(result, is_current): (Result<ReadReply, ReadError>, bool)| match result {
            Ok(reply) if is_current => overdue::check(&self.leases, &reply, now).map(|()| reply),
            other => other,
        };
        self.read_once(requests).await.into_iter().zip(current).map(check).collect()
    }

    async fn read_once(&self, requests: Vec<ReadRequest>) -> ReadResults {
        if let Err(error) = self.replica.check_storage() {
            return vec![Err(error); requests.len()];
        }
        let mut results = vec![None; requests.len()];
        let mut ready = Vec::with_capacity(requests.len());
        let grace = requests.iter().map(grace_of).min().unwrap_or_default();
        let mut needed = NeededRounds { grace, ..NeededRounds::default() };
        for (position, request) in requests.into_iter().enumerate() {
            if let Err(error) = request.validate() {
                results[position] = Some(Err(error.into()));
                continue;
            }
            needed.add(request.consistency, self.replica.state.revision());
            ready.push((position, request));
        }
        let outcomes = self.run_rounds(needed).await;
        self.answer(ready, outcomes, &mut results).await;
        let missing = || Err(ReadError::Bug("a read has no result".into()));
        results.into_iter().map(|result| result.unwrap_or_else(missing)).collect()
    }

    /// Reads a page.
    pub(crate) async fn scan(&self, request: ScanRequest) -> Result<ScanPage, ReadError> {
        request.validate()?;
        let consistency = request.effective_consistency();
        self.admit_range_read(consistency).await?;
        if !respects_locks(consistency) {
            return self.scan_at(request, past(consistency)).await;
        }
        for _ in 0..SCAN_TRIES {
            // Later pages read the same revision, so it must be clean beyond this page too.
            let clean = clean_range(&self.replica, &request.range).await?;
            match self.scan_at(request.clone(), Some(clean)).await {
                Err(ReadError::Compacted { .. }) => {}
                page => return page,
            }
        }
        Err(compacted_meanwhile())
    }

    /// Returns the revision at which a linearizable scan of a range would read.
    pub(crate) async fn clean_revision(&self, range: &KeyRange) -> Result<Revision, ReadError> {
        self.admit_range_read(Consistency::Linearizable).await?;
        clean_range(&self.replica, range).await
    }

    async fn admit_range_read(&self, consistency: Consistency) -> Result<(), ReadError> {
        self.replica.check_storage()?;
        let mut needed = NeededRounds::default();
        needed.add(consistency, self.replica.state.revision());
        self.run_rounds(needed).await.of(consistency)?;
        self.refuse_stuck_keys(consistency)
    }

    fn refuse_stuck_keys(&self, consistency: Consistency) -> Result<(), ReadError> {
        match consistency {
            Consistency::Stale => Ok(()),
            _ => overdue::require_none_stuck(&self.leases),
        }
    }

    /// Returns whether a read must not find expired keys. While they cannot be deleted, even a
    /// revision that was chosen after their expiry has them.
    fn checks_ttls(&self, consistency: Consistency) -> bool {
        match consistency {
            Consistency::Linearizable | Consistency::Lease => true,
            Consistency::Stale => overdue::binds_stale_reads(&self.leases),
            Consistency::AtRevision(_) => overdue::is_stuck(&self.leases),
        }
    }

    async fn scan_at(
        &self,
        request: ScanRequest,
        at: Option<Revision>,
    ) -> Result<ScanPage, ReadError> {
        // A count takes as long as its range is large, so it is not timed.
        let is_count = request.projection == Projection::CountOnly;
        let (replica, state) = (&self.replica, &self.replica.state);
        let Some(memory) = RequestMemory::current().filter(|_| !is_count) else {
            let page = state.scan(request, at);
            return Ok(if is_count { page.await } else { replica.timed_read(page).await }?);
        };
        let bytes_max = request.bytes_max.min(SCAN_BYTES_MAX) + key_reads::ENTRY_BYTES;
        let read = || replica.timed_read(state.scan(request.clone(), at));
        let bytes_of = |page: &Result<ScanPage, _>| {
            page.iter().flat_map(|page| &page.entries).map(key_reads::bytes_of).sum()
        };
        Ok(memory.respond(bytes_max, read, bytes_of).await??)
    }

    /// Answers SQL.
    pub(crate) async fn sql(&self, request: SqlRequest) -> Result<SqlReply, SqlError> {
        request.validate()?;
        let mut needed = NeededRounds::default();
        needed.add(request.consistency, self.replica.state.revision());
        self.run_rounds(needed).await.of(request.consistency)?;
        self.refuse_stuck_keys(request.consistency)?;
        let state = &self.replica.state;
        let Some(shard) = self.replica.group.shard_id() else { return state.sql(request).await };
        if !respects_locks(request.consistency) || ShardedSql::is_subquery(&request) {
            return self.sql.run_on_shard(shard, state, request).await;
        }
        // Installing a snapshot resets the count of prepares.
        let prepares = || (state.locks().prepares(), state.integrity().unconfirmed_copy());
        let before = prepares();
        let clean = clean_range(&self.replica, &KeyRange::all()).await?;
        // The views are faster, but read the revision that is on disk by then.
        let reply = self.sql.run_on_shard(shard, state, request.clone()).await?;
        if reply.revision == clean || prepares() == before {
            return Ok(reply);
        }
        match self.sql.run_on_shard_at(shard, state, clean, request).await {
            Err(SqlError::Read(ReadError::Compacted { .. })) => Err(compacted_meanwhile().into()),
            reply => reply,
        }
    }

    /// Checks that nothing of what was read has changed, or is locked to be changed.
    pub(crate) async fn validate(&self, reads: Vec<ReadConflict>) -> Result<Validation, ReadError> {
        self.confirm(&self.linearizable).await?;
        let prepares = self.replica.state.locks().prepares();
        let accesses: Vec<Access> = match self.replica.state.locks().prepared_transactions() {
            0 => Vec::new(),
            _ => reads.iter().map(Access::of_conflict).collect(),
        };
        let (replica, state) = (&self.replica, &self.replica.state);
        let first = state.locks().lock_on(&mut accesses.iter().cloned(), prepares);
        let remaining = wait_for_earlier_locks(replica, &accesses).await.err();
        // While slow transactions come and go, a retry would meet new locks, and never learn that
        // the keys have changed.
        if remaining.is_some() && remaining != first {
            let without_locks =
                replica.timed_read(state.locks().validate(reads.clone(), 0)).await?;
            if without_locks != Validation::Unchanged {
                return Ok(without_locks);
            }
        }
        // Locks that were not released in time make this check fail.
        Ok(replica.timed_read(state.locks().validate(reads, prepares)).await?)
    }

    /// Like `validate`, but refuses locked keys without waiting.
    pub(crate) async fn validate_now(
        &self,
        reads: Vec<ReadConflict>,
    ) -> Result<Validation, ReadError> {
        if runtime::planted("validation-waits-for-locks") {
            return self.validate(reads).await;
        }
        self.confirm(&self.linearizable).await?;
        let prepares = if runtime::planted("validation-ignores-locks") { 0 } else { u64::MAX };
        let replica = &self.replica;
        let validation =
            replica.timed_read(replica.state.locks().validate(reads, prepares)).await?;
        if matches!(validation, Validation::Refused(Rejection::LockHeld(_))) {
            replica.lock_contended.notify_one();
        }
        Ok(validation)
    }

    /// Lists what was applied of transactions over several shards.
    pub(crate) async fn parts(&self, request: PartsRequest) -> Result<PartsReply, ReadError> {
        self.confirm(&self.linearizable).await?;
        parts::list(&self.replica, request).await
    }

    /// The revision after a ReadIndex round.
    pub(crate) async fn read_revision(&self) -> Result<Revision, ReadError> {
        self.linearizable.confirm().await?;
        if self.replica.group.shard_id().is_some() {
            overdue::catch_up(&self.leases, Duration::ZERO).await?;
        }
        Ok(self.replica.state.revision())
    }

    /// Waits for the rounds that the requests need, and for the deletion of expired keys.
    async fn run_rounds(&self, needed: NeededRounds) -> RoundOutcomes {
        let mut outcomes = self.confirm_all(needed).await;
        let is_confirmed = (needed.linearizable && outcomes.linearizable.is_ok())
            || (needed.lease && outcomes.lease.is_ok());
        if is_confirmed && let Err(error) = overdue::catch_up(&self.leases, needed.grace).await {
            (outcomes.linearizable, outcomes.lease) = (Err(error.clone()), Err(error));
        }
        if needed.stale && overdue::binds_stale_reads(&self.leases) {
            let deleted = overdue::catch_up_to(&self.leases, BootInstant::now(), needed.grace);
            outcomes.stale = Box::pin(deleted).await;
        }
        outcomes
    }

    async fn confirm_all(&self, needed: NeededRounds) -> RoundOutcomes {
        // These reads see what has been applied here.
        if needed.stale || needed.future {
            self.replica.watch_interest.renew();
        }
        if !(needed.linearizable || needed.lease || needed.future)
            || sole_member::is_current(&self.replica)
        {
            Timeline::enter_current(Stage::Read);
            return RoundOutcomes {
                linearizable: Ok(()),
                lease: Ok(()),
                stale: Ok(()),
                behind: None,
            };
        }
        let linearizable = match needed.linearizable {
            true => self.confirm(&self.linearizable).await,
            false => Ok(()),
        };
        let lease = match needed.lease {
            true => self.confirm(&self.lease).await,
            false => Ok(()),
        };
        // A revision that this replica has not seen may exist: catch up once before refusing it.
        let caught_up = if needed.future && !needed.linearizable {
            self.catch_up().await
        } else {
            linearizable.clone()
        };
        let behind = caught_up.err().map(|error| (self.replica.state.revision(), error));
        RoundOutcomes { linearizable, lease, stale: Ok(()), behind }
    }

    /// Waits for a revision that is not here yet, unless other replicas would have it far sooner.
    async fn catch_up(&self) -> Result<(), ReadError> {
        if self.replica.vitals.slowness().is_some() && !self.replica.is_leader() {
            let node = self.replica.node;
            return Err(ReadError::Unavailable(format!("node {node} is slow, and is behind")));
        }
        unless_lagging(&self.replica, REVISION_LAG_MAX, self.linearizable.confirm()).await?
    }

    /// Waits for a round on behalf of a read that the leader could answer instead.
    async fn confirm(&self, rounds: &ReadRounds) -> Result<(), ReadError> {
        unless_lagging(&self.replica, NEWEST_LAG_MAX, rounds.confirm()).await?
    }

    /// One call of the state machine for all requests whose round has succeeded.
    async fn answer(
        &self,
        requests: Vec<(usize, ReadRequest)>,
        outcomes: RoundOutcomes,
        results: &mut [Option<Result<ReadReply, ReadError>>],
    ) {
        let mut positions = Vec::with_capacity(requests.len());
        let mut batch = Vec::with_capacity(requests.len());
        for (position, request) in requests {
            match outcomes.of(request.consistency) {
                Err(error) => results[position] = Some(Err(error)),
                Ok(()) => {
                    positions.push(position);
                    batch.push((request.keys, request.consistency));
                }
            }
        }
        if batch.is_empty() {
            return;
        }
        let replies = key_reads::read(&self.replica, batch).await;
        for (position, reply) in positions.into_iter().zip(replies) {
            results[position] = Some(reply);
        }
    }
}

/// The keys that a get finds are checked one by one. A read of no keys asks for a revision at which
/// to read any.
fn grace_of(request: &ReadRequest) -> Duration {
    if request.keys.is_empty() { Duration::ZERO } else { GET_GRACE }
}

/// The rounds that a set of read requests needs.
#[derive(Clone, Copy, Default)]
struct NeededRounds {
    linearizable: bool,
    lease: bool,
    stale: bool,
    future: bool,
    /// See [`overdue::catch_up`].
    grace: Duration,
}

impl NeededRounds {
    fn add(&mut self, consistency: Consistency, current: Revision) {
        match consistency {
            Consistency::Linearizable => self.linearizable = true,
            Consistency::Lease => self.lease = true,
            Consistency::Stale => self.stale = true,
            Consistency::AtRevision(revision) => self.future |= revision > current,
        }
    }
}

/// The outcome of each kind of round.
struct RoundOutcomes {
    linearizable: Result<(), ReadError>,
    lease: Result<(), ReadError>,
    stale: Result<(), ReadError>,
    /// This replica's revision and the error, if it could not learn whether later ones exist.
    behind: Option<(Revision, ReadError)>,
}

impl RoundOutcomes {
    fn of(&self, consistency: Consistency) -> Result<(), ReadError> {
        match consistency {
            Consistency::Linearizable => self.linearizable.clone(),
            Consistency::Lease => self.lease.clone(),
            Consistency::AtRevision(wanted) => match &self.behind {
                Some((reached, error)) if wanted > *reached => Err(error.clone()),
                _ => Ok(()),
            },
            Consistency::Stale => self.stale.clone(),
        }
    }
}

/// The error of a read that has run out of time.
pub(crate) fn timed_out(replica: &Replica) -> ReadError {
    let limit = replica.options.read_timeout_ms;
    ReadError::Timeout(format!("no read index within {limit} ms (read_timeout_ms)"))
}

/// Runs a step of a read within its time.
pub(crate) async fn in_time<T>(
    replica: &Replica,
    step: impl Future<Output = Result<T, ReadError>>,
) -> Result<T, ReadError> {
    match runtime::timeout(replica.options.read_timeout(), step).await {
        Ok(result) => result,
        Err(_) => Err(timed_out(replica)),
    }
}
