//! The leader's part in ordering contending transactions; see [`aspen_core::turn`].
//!
//! None of this state is replicated, because only progress depends on it. Every claim expires, and
//! a new leader starts with none.

mod hot_keys;
mod protections;
mod queue;
#[cfg(all(test, not(madsim)))]
mod tests;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use aspen_core::access::{TicketTag, quota};
use aspen_core::request::RequestError;
use aspen_core::request::contention::{
    ContendedKey, EndClaim, GetContendedKeys, ProtectReads, TURN_POLL_MS, TakeTurn,
};
use aspen_core::turn::{Claim, Footprint, Grant, HOLD_MS_MAX};
use aspen_core::{
    Access, Caller, Command, Consistency, EndpointKey, ErrorKind, GroupId, InvalidRequest,
    Proposal, ReadError, ReadReply, ReadRequest, Rejection, Transaction, TransactionId, runtime,
};
use aspen_raft::Group;
use parking_lot::Mutex;

use self::hot_keys::HotKeys;
pub(crate) use self::protections::Protections;
use self::queue::{Place, TurnQueue};
use crate::base::core::Core;
use crate::base::locate::led_shard;
use crate::base::peers::remote;

/// How many claims of one kind a shard keeps, and their total size.
const CLAIMS_MAX: usize = 4_096;
const CLAIM_BYTES_MAX: usize = 64 * 1024 * 1024;

/// How often a waiting request looks for expired turns, and checks that this node still leads.
const EXPIRY_INTERVAL: Duration = Duration::from_millis(100);

/// A grant carries the values of at most this many keys, which spares the next attempt its read.
const PREFETCHED_KEYS_MAX: usize = 64;

/// A node's claims, and its statistics of contention.
#[derive(Default)]
pub(crate) struct Contention {
    queues: Mutex<BTreeMap<GroupId, TurnQueue>>,
    pub(crate) protections: Protections,
    hot_keys: HotKeys,
    pub(crate) counters: ContentionCounters,
}

/// What this node has seen as a leader.
#[derive(Default)]
pub(crate) struct ContentionCounters {
    pub(crate) conflicts: AtomicU64,
    pub(crate) lock_rejections: AtomicU64,
    /// Claims that joined a queue.
    pub(crate) turns: AtomicU64,
    /// Those of them that had to wait, and for how long.
    pub(crate) turn_waits: AtomicU64,
    pub(crate) turn_wait_us: AtomicU64,
    pub(crate) expired_turns: AtomicU64,
    pub(crate) protections: AtomicU64,
    pub(crate) delayed_writes: AtomicU64,
}

/// A claim with its owner.
struct OwnedClaim {
    owner: EndpointKey,
    /// The owner's ticket, if it is scoped.
    scope: Option<TicketTag>,
    id: TransactionId,
    footprint: Footprint,
    len_bytes: usize,
    hold: Duration,
}

impl OwnedClaim {
    fn new(owner: EndpointKey, claim: Claim) -> Result<Arc<Self>, ReadError> {
        let Claim { id, footprint, hold_ms } = claim;
        InvalidRequest::check_limit("HOLD_MS_MAX", HOLD_MS_MAX, hold_ms)?;
        let (scope, len_bytes) = (TicketTag::of(owner.as_bytes()), footprint.len_bytes());
        let hold = Duration::from_millis(hold_ms);
        Ok(Arc::new(Self { owner, scope, id, footprint, len_bytes, hold }))
    }

    fn is(&self, owner: EndpointKey, id: TransactionId) -> bool {
        self.id == id && self.owner == owner
    }

    /// Checks that this claim fits beside `others`. Scoped tickets together get half of the room.
    fn check_room<'a>(&self, others: impl Iterator<Item = &'a Self>) -> Result<(), ReadError> {
        let [mut all, mut scoped, mut own] = [(1, self.len_bytes); 3];
        for other in others {
            let add = |(count, bytes): (usize, usize)| (count + 1, bytes + other.len_bytes);
            all = add(all);
            scoped = if other.scope.is_some() { add(scoped) } else { scoped };
            own = if other.scope == self.scope { add(own) } else { own };
        }
        let fits = |(count, bytes), share: fn(usize) -> usize| {
            count <= share(CLAIMS_MAX) && bytes <= share(CLAIM_BYTES_MAX)
        };
        let within_quota = fits(scoped, |limit| limit / 2) && fits(own, quota);
        if fits(all, |limit| limit) && (self.scope.is_none() || within_quota) {
            return Ok(());
        }
        Err(ReadError::Overloaded("too many transactions are waiting (CLAIMS_MAX)".to_owned()))
    }
}

impl Contention {
    /// Counts a shard's rejection of a commit or of a validation.
    pub(crate) fn record(&self, group: GroupId, rejection: &Rejection) {
        match rejection {
            Rejection::Conflict(conflict) if group.shard_id().is_some() => {
                self.counters.conflicts.fetch_add(1, Relaxed);
                self.hot_keys.add_conflict(conflict.key.as_bytes());
            }
            Rejection::LockHeld(_) => drop(self.counters.lock_rejections.fetch_add(1, Relaxed)),
            _ => {}
        }
    }

    /// Returns how many transactions are waiting for a turn.
    #[cfg(not(madsim))]
    pub(crate) fn waiting(&self) -> usize {
        let mut queues = self.queues.lock();
        queues.values_mut().for_each(|queue| queue.expire(runtime::now(), &self.counters));
        queues.retain(|_, queue| !queue.is_empty());
        queues.values().map(TurnQueue::waiting).sum()
    }

    pub(crate) fn close_group(&self, group: GroupId) {
        self.queues.lock().remove(&group);
        self.protections.close_group(group);
    }

    /// Returns the turns of a client that these proposals would complete, with their positions.
    pub(crate) fn turns_of<'a>(
        &self,
        group: GroupId,
        owner: EndpointKey,
        proposals: impl Iterator<Item = (usize, &'a Proposal)>,
    ) -> Vec<(usize, TransactionId)> {
        let held = self.queues.lock().get(&group).map(|queue| queue.held_by(owner));
        let Some(held) = held.filter(|held| !held.is_empty()) else { return Vec::new() };
        let turn_of = |(position, proposal): (usize, &Proposal)| {
            let Command::Transaction(write) = &proposal.command else { return None };
            let footprint = Footprint::of(std::iter::once(write));
            Some((position, held.iter().find(|claim| claim.footprint == footprint)?.id))
        };
        proposals.filter_map(turn_of).collect()
    }

    /// Ends a turn and its protection.
    pub(crate) fn end(&self, group: GroupId, owner: EndpointKey, id: TransactionId) {
        self.protections.remove(group, owner, id);
        self.with_queue(group, |queue| queue.leave(owner, id, runtime::now()));
    }

    fn with_queue<T>(&self, group: GroupId, action: impl FnOnce(&mut TurnQueue) -> T) -> T {
        let mut queues = self.queues.lock();
        let queue = queues.entry(group).or_default();
        queue.expire(runtime::now(), &self.counters);
        action(queue)
    }

    /// Waits in a queue for one poll. Returns how many turns the claim waited for, once it has its
    /// own.
    async fn wait(
        &self,
        core: &Core,
        group: GroupId,
        claim: &Arc<OwnedClaim>,
    ) -> Result<Option<u32>, ReadError> {
        let began = runtime::now();
        let mut place = self.with_queue(group, |queue| {
            queue.join(claim, began, |blocking_key| {
                self.counters.turns.fetch_add(1, Relaxed);
                if let Some(key) = blocking_key {
                    self.counters.turn_waits.fetch_add(1, Relaxed);
                    self.hot_keys.add_wait(key);
                }
            })
        })?;
        loop {
            let wake = match place {
                Place::Granted { waits } => return Ok(Some(waits)),
                Place::Waiting(wake)
                    if runtime::now() < began + Duration::from_millis(TURN_POLL_MS) =>
                {
                    wake
                }
                Place::Waiting(_) | Place::Absent => return Ok(None),
            };
            let since = runtime::now();
            let _ = runtime::timeout(EXPIRY_INTERVAL, wake.notified()).await;
            let waited = runtime::now().saturating_duration_since(since);
            self.counters.turn_wait_us.fetch_add(waited.as_micros() as u64, Relaxed);
            led_shard(core, group)?;
            place = self.with_queue(group, |queue| queue.place_of(claim.owner, claim.id));
        }
    }
}

pub(crate) async fn take_turn(
    core: &Core,
    contention: &Contention,
    caller: Caller,
    TakeTurn { group, claim }: TakeTurn,
    read: fn(&Core, GroupId, &ReadRequest) -> Option<ReadReply>,
) -> Result<Option<Grant>, RequestError> {
    let (replica, claim) = (led_shard(core, group)?, OwnedClaim::new(caller.endpoint, claim)?);
    let waits = contention.wait(core, group, &claim).await?;
    let values = || read(core, group, &prefetch(&replica, &claim.footprint)?);
    Ok(waits.map(|waits| Grant { waits, values: values() }))
}

/// Reads a claim's keys, if they are in memory and no cross-shard transaction is writing them.
fn prefetch(group: &Group, footprint: &Footprint) -> Option<ReadRequest> {
    let (keys, state) = (footprint.read_keys(), group.state());
    let is_wanted = !footprint.is_cross_shard() && (1..=PREFETCHED_KEYS_MAX).contains(&keys.len());
    if !is_wanted || state.locks().lock_on(&mut keys.iter().map(Access::read), u64::MAX).is_some() {
        return None;
    }
    let consistency = Consistency::AtRevision(state.revision());
    Some(ReadRequest { keys: keys.to_vec(), consistency })
}

pub(crate) async fn protect_reads(
    core: &Core,
    contention: &Contention,
    caller: Caller,
    ProtectReads { group, claim }: ProtectReads,
) -> Result<(), RequestError> {
    let (replica, claim) = (led_shard(core, group)?, OwnedClaim::new(caller.endpoint, claim)?);
    if contention.protections.insert(group, claim, runtime::now())? {
        contention.counters.protections.fetch_add(1, Relaxed);
        // Writes that are already in flight would invalidate the next read. This one follows them.
        let command = Command::Transaction(Transaction::default());
        let written = replica.propose(vec![Proposal { session: None, command }]).await.pop();
        written.ok_or_else(|| RequestError::new(ErrorKind::Bug, "a proposal has no reply"))??;
    }
    Ok(())
}

pub(crate) async fn end_claim(
    core: &Core,
    contention: &Contention,
    caller: Caller,
    EndClaim { group, id }: EndClaim,
) -> Result<(), RequestError> {
    led_shard(core, group)?;
    contention.end(group, caller.endpoint, id);
    Ok(())
}

pub(crate) async fn contended_keys(
    core: &Core,
    contention: &Contention,
    caller: Caller,
    request: GetContendedKeys,
) -> Result<Vec<ContendedKey>, RequestError> {
    let others = remote::request_all(core, core.nodes_to_ask(caller), &request).await;
    let own = contention.hot_keys.within(&request.range, runtime::now());
    Ok(hot_keys::most_contended(others.into_iter().flatten().chain(own)))
}
