//! Workload `locks`: a lock with fencing tokens, and the register that it guards.
//!
//! Invariant: a lock is held by one client at a time, as long as the holders' leases are certainly
//! valid; each fencing token is given once, and tokens grow from holder to holder; a register that
//! compares tokens accepts no older token after a newer one, however long its writer was paused.
//!
//! Each client acquires the lock, with a lease that is short compared with outages, and writes its
//! token to the register, sometimes after a pause that outlives the lease. A paused client does not
//! keep its lease alive, and does not check that it still holds the lock before it writes. After
//! the faults nobody may be left in the queue, and the lock can be acquired.

mod pausing;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use aspen_core::runtime::{self, Instant};
use aspen_core::{ErrorKind, Key, Operation, ReadRequest, Revision};
use aspen_layers::coordination::{CoordinationError, Coordinator, FencingToken, Guard, Lock};
use aspen_txn::TransactionError;
use async_trait::async_trait;
use parking_lot::Mutex;

use self::pausing::PausingLeases;
use super::guard::Guard as Condition;
use super::key_space::{KeySpace, number, text};
use super::write_outcome::BEING_RESTORED;
use super::write_outcome::{WriteAnswer, WriteOutcome};
use super::{Context, Workload};
use crate::check::{Violation, count};

/// The TTL of leases, in milliseconds; near the minimum, so that many expire.
const TTL_MS: std::ops::Range<u64> = 1_000..3_000;

/// How long a client waits in the lock's queue at most, in milliseconds.
const QUEUE_WAIT_MS: u64 = 6_000;

/// How long leases that nobody keeps alive may last without a fault: their TTL, and some failovers
/// that extend them by it again.
const EXPIRY_TIMEOUT: Duration = Duration::from_secs(60);

/// The interval between two checks of a condition.
const POLL_INTERVAL: Duration = Duration::from_millis(200);

/// The lock and the register that it guards.
pub(super) struct Locks {
    keys: KeySpace,
    partition: String,
    seen: Mutex<LockHistory>,
}

/// The grants, holders and writes that clients saw.
#[derive(Default)]
struct LockHistory {
    granted: BTreeSet<FencingToken>,
    /// The clients that acquired the lock and have not begun to release it.
    holders: BTreeMap<FencingToken, LockHolder>,
    /// Acknowledged writes to the register.
    accepted: Vec<(Revision, FencingToken)>,
}

/// A client that acquired the lock.
#[derive(Clone)]
struct LockHolder {
    guard: Arc<Guard>,
    ttl: Duration,
}

impl LockHolder {
    /// Whether it certainly still holds the lock. Clocks of nodes run up to 30 % too fast in
    /// simulation (`sim/nemesis/draw.rs`), and 1 / 1.3 > 3 / 4.
    fn is_sure(&self) -> bool {
        self.guard.remaining() > self.ttl / 4
    }
}

impl LockHistory {
    /// Notes that a client was given the lock.
    fn grant(&mut self, holder: &LockHolder) -> Result<(), Violation> {
        count("locks", "grants", 1);
        let token = holder.guard.token();
        let highest = self.granted.last().copied();
        if !self.granted.insert(token) {
            return Err(Violation::new("a token is given once", format!("{token} again")));
        }
        if holder.is_sure() {
            if let Some(highest) = highest.filter(|highest| *highest > token) {
                let detail = format!("{token} was given after {highest}");
                return Err(Violation::new("tokens grow from holder to holder", detail));
            }
            self.must_be_alone(token)?;
        }
        self.holders.insert(token, holder.clone());
        Ok(())
    }

    /// Checks that nobody else certainly holds the lock.
    fn must_be_alone(&self, token: FencingToken) -> Result<(), Violation> {
        let other = self.holders.iter().find(|(other, held)| **other != token && held.is_sure());
        match other {
            None => Ok(()),
            Some((other, _)) => {
                let detail = format!("{other} and {token} both surely hold it");
                Err(Violation::new("a lock is held by one at a time", detail))
            }
        }
    }

    /// Checks the writes that the register accepted: in their order, tokens never decrease.
    fn check_writes(&mut self, last: Option<FencingToken>) -> Result<(), Violation> {
        count("locks", "fenced writes", self.accepted.len());
        self.accepted.sort_unstable();
        let mut tokens: Vec<_> = self.accepted.iter().map(|(_, token)| *token).collect();
        // The last value may be that of a write of unknown outcome.
        tokens.extend(last);
        match tokens.windows(2).find(|pair| pair[1] < pair[0]) {
            _ if last.is_none() && !tokens.is_empty() => {
                let detail = format!("{} acknowledged, none is there", tokens.len());
                Err(Violation::new("acknowledged writes stay", detail))
            }
            Some(pair) => {
                let detail = format!("{} was accepted after {}", pair[1], pair[0]);
                Err(Violation::new("no older token is accepted after a newer one", detail))
            }
            None => Ok(()),
        }
    }
}

impl Locks {
    pub(super) fn new(before: &str) -> Self {
        let partition = format!("{before}locks");
        Self { keys: KeySpace::new(partition.clone()), partition, seen: Mutex::default() }
    }

    fn register(&self) -> Key {
        self.keys.key("register")
    }

    fn lock(&self, context: &Context, leases: Arc<PausingLeases>, ttl: Duration) -> Lock {
        let (store, watch) = (context.store.clone(), context.watch.clone());
        let coordinator = Coordinator::over(store, watch, leases);
        let prefixed = coordinator.with_prefix(format!("{}\0", self.partition).into_bytes());
        let lock = prefixed.and_then(|it| it.with_ttl(ttl)).and_then(|it| it.lock("l"));
        lock.expect("prefix, TTL and name are in range")
    }

    /// Acquires the lock, uses it and releases it.
    async fn hold(&self, context: &Context) -> Result<(), Violation> {
        let ttl_ms = TTL_MS.start + context.random.below(TTL_MS.end - TTL_MS.start);
        let ttl = Duration::from_millis(ttl_ms);
        let leases = Arc::new(PausingLeases::new(context.leases.clone()));
        let lock = self.lock(context, leases.clone(), ttl);
        let taken = match context.random.below(3) {
            0 => with_timeout(context, lock.try_lock()).await,
            _ => {
                let wait_max = Duration::from_millis(context.random.below(QUEUE_WAIT_MS));
                lock.lock_within(wait_max).await.map(Some)
            }
        };
        let Some(guard) = served(taken)?.flatten() else { return Ok(()) };
        let holder = LockHolder { guard: Arc::new(guard), ttl };
        self.seen.lock().grant(&holder)?;
        for _ in 0..context.random.below(4) {
            self.write(context, &holder, &leases).await?;
            context.think().await;
        }
        let token = holder.guard.token();
        drop(holder);
        let released = self.seen.lock().holders.remove(&token).map(|held| held.guard);
        match released.and_then(Arc::into_inner).filter(|_| !context.random.one_in(4)) {
            Some(guard) => served(with_timeout(context, guard.release()).await).map(drop),
            // Dropped, it is released in the background.
            None => Ok(()),
        }
    }

    /// Writes the token to the register, unless the register has a newer one.
    async fn write(
        &self,
        context: &Context,
        holder: &LockHolder,
        leases: &PausingLeases,
    ) -> Result<(), Violation> {
        let (key, token) = (self.register(), holder.guard.token());
        let pause = (holder.ttl * 3 / 2).mul_f64(context.random.below(100) as f64 / 100.0);
        if context.random.one_in(6) {
            leases.pause(pause).await;
        }
        let Some(reply) = context.read(ReadRequest::one(key.clone())).await? else { return Ok(()) };
        let found = reply.values.into_iter().next().flatten();
        let newest = found.as_ref().and_then(|entry| number(&entry.value)).unwrap_or(0);
        if newest > token.get() {
            return match holder.is_sure() {
                true => {
                    let detail = format!("{token} surely holds it, and {newest} has written");
                    Err(Violation::new("a lock is held by one at a time", detail))
                }
                false => Ok(()),
            };
        }
        if context.random.one_in(6) {
            leases.pause(pause).await;
        }
        let put = Operation::put(key.clone(), text(token.get()));
        let command = Condition::pick(&context.random).command(&[(key, found)], vec![put]);
        if let WriteOutcome::Applied(revision) = context.write(command).await?.outcome() {
            self.seen.lock().accepted.push((revision, token));
        }
        Ok(())
    }

    /// Acquires the lock, which nobody holds, and releases it; the last step of the check.
    async fn take_free(&self, context: &Context) -> Result<(), Violation> {
        let (leases, ttl) = (PausingLeases::new(context.leases.clone()), Duration::from_secs(10));
        let lock = self.lock(context, Arc::new(leases), ttl);
        let guard = lock.lock_within(EXPIRY_TIMEOUT).await.map_err(|error| {
            Violation::new("a cluster without faults gives a free lock", error.to_string())
        })?;
        let holder = LockHolder { guard: Arc::new(guard), ttl };
        self.seen.lock().grant(&holder)?;
        let LockHistory { holders, .. } = std::mem::take(&mut *self.seen.lock());
        drop(holders);
        if let Some(guard) = Arc::into_inner(holder.guard) {
            served(with_timeout(context, guard.release()).await)?;
        }
        self.wait_until_free(context).await
    }

    /// Waits until nobody is left in the lock's queue.
    async fn wait_until_free(&self, context: &Context) -> Result<(), Violation> {
        let until: Instant = runtime::now() + EXPIRY_TIMEOUT;
        loop {
            let left = context.retry_scan(self.keys.range("lock/")).await?;
            let Some(entry) = left.entries.first() else { return Ok(()) };
            if runtime::now() > until {
                let detail = format!("of {} keys one is {entry:?}", left.entries.len());
                return Err(Violation::new("nobody stays in line for ever", detail));
            }
            runtime::sleep(POLL_INTERVAL).await;
        }
    }
}

/// Waits for an answer, with a timeout.
pub(super) async fn with_timeout<T>(
    context: &Context,
    answer: impl Future<Output = Result<T, CoordinationError>>,
) -> Result<T, CoordinationError> {
    context.with_timeout(answer).await.unwrap_or(Err(CoordinationError::DeadlinePassed))
}

/// The result of an operation; `None` for a failure that faults explain.
pub(super) fn served<T>(result: Result<T, CoordinationError>) -> Result<Option<T>, Violation> {
    let error = match result {
        Ok(value) => return Ok(Some(value)),
        Err(error) => error,
    };
    let is_wrong = matches!(
        &error,
        CoordinationError::Invalid(_)
            | CoordinationError::Full { .. }
            | CoordinationError::Transaction(TransactionError::Invalid(_))
    );
    let is_wrong = is_wrong && !error.to_string().contains(BEING_RESTORED);
    if is_wrong || error.kind() == ErrorKind::Bug {
        return Err(Violation::new("well-formed requests are served", error.to_string()));
    }
    if let CoordinationError::Write(error) = error {
        WriteAnswer::from_error(error)?;
    }
    Ok(None)
}

#[async_trait]
impl Workload for Locks {
    fn name(&self) -> &'static str {
        "locks"
    }

    async fn prepare(&self, _: &Context) -> Result<(), Violation> {
        Ok(())
    }

    async fn run(&self, context: Context) -> Result<(), Violation> {
        while !context.stop.is_set() {
            context.think().await;
            self.hold(&context).await?;
        }
        Ok(())
    }

    async fn check(&self, context: &Context) -> Result<(), Violation> {
        // Clients that were stopped hold the lock no longer than their leases last.
        let left = std::mem::take(&mut self.seen.lock().holders);
        drop(left);
        self.wait_until_free(context).await?;
        let register = context.retry_read(ReadRequest::one(self.register())).await?;
        let last = register.values.into_iter().next().flatten();
        let last = last.and_then(|entry| number(&entry.value)).map(Revision::new);
        self.seen.lock().check_writes(last.map(FencingToken::new))?;
        self.take_free(context).await
    }
}
