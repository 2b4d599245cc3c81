//! The leader's clock for leases: their deadlines, and the promises to their holders.
//!
//! Only a leader knows deadlines. It promises a holder that its lease lives for a whole TTL from
//! the time at which a keep-alive *arrived*, and only after a quorum has confirmed, later than
//! that, that it still leads (the round that linearizable reads use). The next leader is elected
//! later still, and gives every lease its whole TTL again, plus the longest election timeout for
//! holders that could reach no leader meanwhile. So no leader ends a lease before a promise of
//! another has passed, whatever their clocks show: each only measures durations. Private leases
//! continue on the TTL clock instead.
//!
//! The end of a lease is proposed for the leader's own term only, so that no proposal outlives the
//! knowledge that it is based on. From then on nothing keeps the lease alive until it is certain
//! whether it has ended.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use aspen_core::expiry::KeyTtl;
use aspen_core::runtime::{self, BootInstant, Instant, watch};
use aspen_core::{
    Access, KeyRange, LEASE_LIST_MAX, LEASE_TTL_MS_MIN, LeaseId, LeaseRequest, LeaseResponse,
    LeaseStatus, READ_KEYS_MAX, ReadError, SCAN_BYTES_MAX,
};
use aspen_storage::{LeaseChange, LeaseNews, LeaseTerms, LeasedKeys, StateError};
use parking_lot::Mutex;
use tokio::sync::Notify;

use crate::adapter::types::LeaderId;
use crate::leases::deadlines::{KeepAliveOutcome, LeaseDeadlines, is_shared_or_mark};
use crate::leases::group_time::GroupTime;
use crate::leases::key_ttls::KeyTtls;
use crate::leases::serving_time::ServingTime;
use crate::leases::ttl_clock;
use crate::reads::lock_wait::wait_for_earlier_locks;
use crate::reads::read_rounds::ReadRounds;
use crate::reads::reader::in_time;
use crate::replica::Replica;

/// How often an unanswered keep-alive renews its leases.
const HOLD_INTERVAL: Duration = Duration::from_millis(LEASE_TTL_MS_MIN / 5);

/// The values of [`LeaseKeeper::key_due_ns`] without a term, and without keys.
const UNKNOWN: u64 = 0;
const NEVER: u64 = u64::MAX;

/// The state of a group's leases at the replica that leads.
pub(crate) struct LeaseKeeper {
    pub(crate) replica: Arc<Replica>,
    term: Mutex<Option<LeaderTerm>>,
    time: ServingTime,
    created: BootInstant,
    /// When the next key is due, since `created`. Requests check it without locking the term.
    key_due_ns: AtomicU64,
    /// Separate from those of reads, so that a flood of reads does not crowd out renewals.
    rounds: ReadRounds,
    /// Held while changes are taken in, so that they stay in order.
    updating: tokio::sync::Mutex<()>,
    /// Held while a checkpoint is written, likewise.
    pub(super) checkpointing: tokio::sync::Mutex<()>,
    /// Held while the voters' clocks are read for a write.
    pub(super) reading_time: tokio::sync::Mutex<()>,
    /// Wakes requests that wait for a term to begin, or for the end of a lease to be certain.
    pub(crate) moved: watch::Sender<()>,
    /// Signals that leases are to be compared with their homes.
    pub(crate) unchecked: Notify,
    /// Signals that a shared lease may be due sooner.
    pub(crate) shortened: Notify,
    /// Signals that a key may be due sooner.
    pub(super) key_due: Notify,
}

/// The leases of one term as leader, once everything before the term is applied.
struct LeaderTerm {
    leader: LeaderId,
    deadlines: LeaseDeadlines,
    keys: KeyTtls,
    /// All leases must be loaded again: there were too many changes to report one by one.
    stale: bool,
}

impl LeaseKeeper {
    /// A keeper of a replica that does not lead yet.
    pub(crate) fn new(replica: Arc<Replica>) -> Self {
        Self {
            term: Mutex::default(),
            time: ServingTime::new(),
            created: BootInstant::now(),
            key_due_ns: AtomicU64::new(UNKNOWN),
            rounds: ReadRounds::start(replica.clone(), false),
            updating: tokio::sync::Mutex::default(),
            checkpointing: tokio::sync::Mutex::default(),
            reading_time: tokio::sync::Mutex::default(),
            moved: watch::Sender::new(()),
            unchecked: Notify::new(),
            shortened: Notify::new(),
            key_due: Notify::new(),
            replica,
        }
    }

    /// The time by which the deadlines of shared leases are kept.
    pub(crate) fn now(&self) -> Instant {
        self.time.now(&self.replica)
    }

    /// Must be called with every heartbeat.
    pub(crate) fn tick(&self) {
        if self.replica.is_leader() {
            self.now();
        }
    }

    /// Begins a term as leader, with the leases that were loaded for it.
    pub(super) fn begin(
        &self,
        leader: LeaderId,
        leases: Vec<(LeaseId, LeaseTerms)>,
        time: Option<GroupTime>,
    ) {
        let keys = KeyTtls::begin(&as_changes(&leases), time, BootInstant::now());
        let grace = Duration::from_millis(self.replica.options.election_ms_max);
        let deadlines = if runtime::planted("lease-expires-early") {
            LeaseDeadlines::begin(without_time(leases), self.now(), Duration::ZERO)
        } else {
            LeaseDeadlines::begin(leases, self.now(), grace)
        };
        *self.term.lock() = Some(LeaderTerm { leader, deadlines, keys, stale: false });
        self.with_keys(|_| ());
        self.moved.send_replace(());
    }

    /// Forgets all deadlines: this replica does not lead any more.
    pub(crate) fn end(&self) {
        *self.term.lock() = None;
        self.key_due_ns.store(UNKNOWN, Ordering::Release);
        self.replica.state.leases().lease_feed().ignore();
        self.moved.send_replace(());
    }

    /// Runs a function on the deadlines of the present term; `None` when this replica does not
    /// lead.
    pub(crate) fn with_deadlines<T>(
        &self,
        look: impl FnOnce(&mut LeaseDeadlines) -> T,
    ) -> Option<T> {
        self.term.lock().as_mut().map(|term| look(&mut term.deadlines))
    }

    /// Like [`Self::with_deadlines`], for the private leases.
    pub(super) fn with_keys<T>(&self, look: impl FnOnce(&mut KeyTtls) -> T) -> Option<T> {
        let mut term = self.term.lock();
        let keys = &mut term.as_mut()?.keys;
        let found = look(keys);
        let due = keys.first_due().map(|due| due.saturating_duration_since(self.created));
        let due_ns = due.and_then(|due| u64::try_from(due.as_nanos()).ok()).unwrap_or(NEVER);
        self.key_due_ns.store(due_ns, Ordering::Release);
        Some(found)
    }

    /// Returns the current instant if this replica leads and a key may be due.
    pub(crate) fn any_key_due(&self) -> Option<BootInstant> {
        self.now_if_due().filter(|_| self.replica.is_leader())
    }

    /// Returns whether a key is due, or this replica does not know the deadlines.
    pub(super) fn may_have_due_keys(&self) -> bool {
        self.now_if_due().is_some()
    }

    fn now_if_due(&self) -> Option<BootInstant> {
        let due_ns = Some(self.key_due_ns.load(Ordering::Acquire)).filter(|it| *it != NEVER)?;
        let (due, now) = (self.created + Duration::from_nanos(due_ns), BootInstant::now());
        (due <= now).then_some(now)
    }

    /// Takes in which leases were granted or have ended since the last call. Everything that was
    /// acknowledged before this call is included.
    pub(crate) async fn update(&self) -> Result<(), StateError> {
        let _in_order = self.updating.lock().await;
        match self.replica.state.leases().lease_feed().take() {
            LeaseNews::Everything => self.term.lock().iter_mut().for_each(|it| it.stale = true),
            LeaseNews::Changes(changes) if changes.is_empty() => {}
            LeaseNews::Changes(changes) => {
                self.with_keys(|keys| keys.apply(&changes, BootInstant::now()));
                if changes.iter().any(|(lease, _)| is_shared_or_mark(*lease)) {
                    let now = self.now();
                    self.with_deadlines(|deadlines| deadlines.apply(changes, now));
                    self.shortened.notify_one();
                }
            }
        }
        if self.term.lock().as_ref().is_some_and(|term| term.stale) {
            let leases = self.replica.timed_read(self.replica.state.leases().all()).await?;
            self.with_keys(|keys| keys.load(&as_changes(&leases), BootInstant::now()));
            let now = self.now();
            if let Some(term) = self.term.lock().as_mut() {
                term.deadlines.load(leases, now);
                term.stale = false;
            }
            self.shortened.notify_one();
        }
        if self.with_deadlines(|deadlines| deadlines.has_unchecked()) == Some(true) {
            self.unchecked.notify_one();
        }
        Ok(())
    }

    /// Answers a request about leases.
    pub(crate) async fn answer(&self, request: LeaseRequest) -> Result<LeaseResponse, ReadError> {
        let arrived = self.now();
        request.validate()?;
        if let LeaseRequest::TimeToLive { lease, with_keys: false } = request
            && !self.replica.is_leader()
            && runtime::timeout(self.replica.options.vote_timeout(), self.has_ended(lease))
                .await
                .unwrap_or(false)
        {
            return Ok(LeaseResponse::TimeToLive(None));
        }
        in_time(&self.replica, self.answer_as_leader(request, arrived)).await
    }

    /// A follower knows no deadlines, but it can confirm that a lease has ended. The lease's copies
    /// depend on that if their leader cannot reach this group's.
    async fn has_ended(&self, lease: LeaseId) -> bool {
        let is_absent = || async { matches!(self.leased(lease, 0).await, Ok(None)) };
        is_absent().await
            && self.rounds.confirm().await.is_ok()
            // The lease may exist elsewhere while a resize has closed the shard.
            && self.replica.state.resize_number().is_none()
            && is_absent().await
    }

    /// See [`crate::Group::hold_leases`].
    pub(crate) async fn hold(&self, leases: &[LeaseId]) {
        while !runtime::planted("outages-count-for-leases") {
            self.renew(leases, self.now());
            runtime::sleep(HOLD_INTERVAL).await;
        }
    }

    /// See [`aspen_core::Leases::aged_ttls`].
    pub(crate) async fn aged_ttls(
        &self,
        leases: &[LeaseId],
    ) -> Result<Vec<Option<u64>>, ReadError> {
        in_time(&self.replica, self.confirm_term()).await?;
        self.ttls(leases, |keys, lease| keys.aged_ttl(lease, BootInstant::now()))
    }

    fn ttls(
        &self,
        leases: &[LeaseId],
        of_key: impl Fn(&KeyTtls, LeaseId) -> Option<u64>,
    ) -> Result<Vec<Option<u64>>, ReadError> {
        let ttls = self.term.lock().as_ref().map(|term| {
            let ttl_of = |id: &LeaseId| term.deadlines.ttl_ms(*id).or(of_key(&term.keys, *id));
            leases.iter().map(ttl_of).collect()
        });
        ttls.ok_or_else(|| self.not_leader())
    }

    /// See [`crate::Group::lease_count`].
    pub(crate) fn count(&self) -> Option<usize> {
        self.term.lock().as_ref().map(|term| term.deadlines.count() + term.keys.count())
    }

    /// Confirms that this replica leads, and brings the deadlines up to date.
    async fn confirm_term(&self) -> Result<LeaderId, ReadError> {
        let leader = self.wait_for_term().await?;
        self.rounds.confirm().await?;
        // Leadership of a term that is lost never comes back, so the round was about this one.
        self.check_term(leader)?;
        self.update().await?;
        Ok(leader)
    }

    async fn answer_as_leader(
        &self,
        request: LeaseRequest,
        arrived: Instant,
    ) -> Result<LeaseResponse, ReadError> {
        let leader = self.confirm_term().await?;
        match request {
            LeaseRequest::KeepAlive { leases } => {
                let kept = self.keep_alive(leader, &leases, arrived).await?;
                if leases.iter().zip(&kept).any(|(id, ttl)| id.is_private() && ttl.is_some()) {
                    // The next leader would continue from the earlier deadline.
                    Box::pin(ttl_clock::checkpoint(self, leader)).await?;
                }
                Ok(LeaseResponse::KeptAlive(kept))
            }
            LeaseRequest::TimeToLive { lease, with_keys } => {
                let keys_max = if with_keys { READ_KEYS_MAX } else { 0 };
                if with_keys {
                    self.wait_for_transactions().await?;
                }
                Ok(LeaseResponse::TimeToLive(self.status(lease, keys_max).await?))
            }
            LeaseRequest::List { after } => {
                let listed = self.with_deadlines(|it| it.list(after, LEASE_LIST_MAX));
                let (leases, more) = listed.ok_or_else(|| self.not_leader())?;
                Ok(LeaseResponse::List { leases, more })
            }
            LeaseRequest::Ttls { leases } => {
                Ok(LeaseResponse::Ttls(self.ttls(&leases, KeyTtls::ttl_ms)?))
            }
        }
    }

    /// Waits until this replica, which leads, knows all leases of its term.
    pub(super) async fn wait_for_term(&self) -> Result<LeaderId, ReadError> {
        let mut moved = self.moved.subscribe();
        loop {
            let leader = leading(&self.replica).ok_or_else(|| self.not_leader())?;
            if self.term.lock().as_ref().is_some_and(|term| term.leader == leader) {
                return Ok(leader);
            }
            moved.changed().await.map_err(|_| stopped())?;
        }
    }

    pub(super) fn check_term(&self, leader: LeaderId) -> Result<(), ReadError> {
        let is_loaded = self.term.lock().as_ref().is_some_and(|term| term.leader == leader);
        match is_loaded && leading(&self.replica) == Some(leader) {
            true => Ok(()),
            false => Err(self.not_leader()),
        }
    }

    fn not_leader(&self) -> ReadError {
        self.replica.not_leader().into()
    }

    /// Gives leases their TTL again. Waits for those whose end is being decided.
    async fn keep_alive(
        &self,
        leader: LeaderId,
        leases: &[LeaseId],
        arrived: Instant,
    ) -> Result<Vec<Option<u64>>, ReadError> {
        let mut moved = self.moved.subscribe();
        loop {
            self.check_term(leader)?;
            let kept = self.renew(leases, arrived).ok_or_else(|| self.not_leader())?;
            if !kept.contains(&KeepAliveOutcome::Ending) {
                return Ok(kept.into_iter().map(ttl_of).collect());
            }
            moved.changed().await.map_err(|_| stopped())?;
        }
    }

    fn renew(&self, leases: &[LeaseId], from: Instant) -> Option<Vec<KeepAliveOutcome>> {
        let renew = |lease: LeaseId| {
            if lease.is_private() {
                self.with_keys(|keys| keys.keep_alive(lease, BootInstant::now()))
            } else {
                self.with_deadlines(|deadlines| deadlines.keep_alive(lease, from))
            }
        };
        leases.iter().copied().map(renew).collect()
    }

    /// Waits for the transactions over several shards that have been prepared: they may have been
    /// acknowledged, and attach or delete keys of leases.
    async fn wait_for_transactions(&self) -> Result<(), ReadError> {
        let all = [Access::read_range(&KeyRange::all())];
        Ok(wait_for_earlier_locks(&self.replica, &all).await?)
    }

    async fn leased(
        &self,
        lease: LeaseId,
        keys_max: usize,
    ) -> Result<Option<LeasedKeys>, StateError> {
        self.replica.timed_read(self.replica.state.leases().leased(lease, keys_max)).await
    }

    async fn status(
        &self,
        lease: LeaseId,
        keys_max: usize,
    ) -> Result<Option<LeaseStatus>, ReadError> {
        // The copies of an ended lease should not wait for this disk.
        if self.ttls(&[lease], KeyTtls::ttl_ms).is_ok_and(|ttls| ttls == [None]) {
            return Ok(None);
        }
        let Some(leased) = self.leased(lease, keys_max).await? else {
            return Ok(None);
        };
        let Some((ttl_ms, left)) = self.remaining(lease).await? else {
            return Ok(None);
        };
        let mut bytes = 0;
        let mut keys = leased.keys;
        keys.retain(|key| {
            bytes += key.as_bytes().len();
            bytes <= SCAN_BYTES_MAX
        });
        let remaining_ms = u64::try_from(left.as_millis()).unwrap_or(u64::MAX);
        let is_dated = matches!(KeyTtl::decode(ttl_ms), KeyTtl::Until(_));
        let ttl_ms = if is_dated { remaining_ms } else { ttl_ms };
        let keys_attached = leased.count as u64;
        Ok(Some(LeaseStatus { lease, ttl_ms, remaining_ms, keys_attached, keys }))
    }

    /// Returns a lease's encoded TTL, and how long it has left.
    async fn remaining(&self, lease: LeaseId) -> Result<Option<(u64, Duration)>, ReadError> {
        let remaining = if lease.is_private() {
            if self.with_keys(|keys| keys.lacks_time()) == Some(true) {
                Box::pin(ttl_clock::read_time(self)).await?;
            }
            self.with_keys(|keys| keys.ttl_ms(lease).zip(keys.remaining(lease, BootInstant::now())))
        } else {
            let now = self.now();
            self.with_deadlines(|deadlines| deadlines.remaining(lease, now))
        };
        remaining.ok_or_else(|| self.not_leader())
    }
}

fn as_changes(leases: &[(LeaseId, LeaseTerms)]) -> Vec<LeaseChange> {
    leases.iter().map(|(lease, terms)| (*lease, Some(*terms))).collect()
}

fn ttl_of(kept: KeepAliveOutcome) -> Option<u64> {
    match kept {
        KeepAliveOutcome::Alive(ttl_ms) => Some(ttl_ms),
        KeepAliveOutcome::Gone | KeepAliveOutcome::Ending => None,
    }
}

pub(super) fn stopped() -> ReadError {
    ReadError::Unavailable("the group has stopped".into())
}

/// The term in which this replica leads, as far as it knows.
pub(super) fn leading(replica: &Replica) -> Option<LeaderId> {
    replica
        .with_metrics(|metrics| metrics.state.is_leader().then_some(metrics.vote.leader_id))
        .filter(|_| replica.is_leader())
}

/// The leases as a planted bug has them: all out of time.
fn without_time(mut leases: Vec<(LeaseId, LeaseTerms)>) -> Vec<(LeaseId, LeaseTerms)> {
    leases.iter_mut().for_each(|(_, terms)| terms.ttl_ms = 0);
    leases
}
