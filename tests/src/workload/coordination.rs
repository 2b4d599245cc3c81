//! Workload `coordination`: read-write locks, semaphores, elections and queues.
//!
//! Invariant: a read-write lock has readers or one writer, a semaphore gives no more permits than
//! it has, an election has one leader, as long as the holders' leases are certainly valid, and
//! exclusive fencing tokens grow. Every message that was acknowledged to its sender is delivered,
//! and none whose sending failed; a message is delivered to one receiver at a time within its
//! visibility timeout, and never again after its receiver acknowledged it. After the faults
//! everything can be acquired, and the queue empties.
//!
//! Message ids are in commit order, and a consumer that finds nothing has skipped no message.

mod holder_tracker;
mod message_tracker;

use std::time::Duration;

use aspen_core::runtime;
use aspen_layers::coordination::{CoordinationError, Coordinator, MessageId, Queue, QueueOptions};
use async_trait::async_trait;

use self::holder_tracker::{Held, HolderTracker};
use self::message_tracker::MessageTracker;
use super::key_space::text;
use super::locks::{served, with_timeout};
use super::{Context, Workload};
use crate::check::{Violation, count};

/// The TTL of leases, in milliseconds; near the minimum, so that many expire.
const TTL_MS: std::ops::Range<u64> = 1_000..3_000;

/// How long a client waits in the queue of a lock at most, in milliseconds.
const QUEUE_WAIT_MS: u64 = 6_000;

/// How many permits the semaphore has.
const PERMITS: u32 = 3;

/// More readers than there are clients.
const READERS: u32 = 1_000;

/// The visibility timeout of received messages; the minimum, so that many are delivered again.
const VISIBILITY: Duration = Duration::from_secs(1);

/// How long leases that nobody keeps alive may last without a fault: their TTL, and some failovers
/// that extend them by it again.
const EXPIRY_TIMEOUT: Duration = Duration::from_secs(60);

/// The interval between two checks of a condition.
const POLL_INTERVAL: Duration = Duration::from_millis(200);

/// The coordination primitives, and what clients saw of them.
pub(super) struct Coordination {
    partition: String,
    lock_holders: HolderTracker,
    permit_holders: HolderTracker,
    leaders: HolderTracker,
    messages: MessageTracker,
}

/// What a client tries to acquire.
#[derive(Clone, Copy, Debug)]
enum Wanted {
    Reading,
    Writing,
    Permits(u32),
    Leading,
}

impl Coordination {
    pub(super) fn new(before: &str) -> Self {
        Self {
            partition: format!("{before}coordination"),
            lock_holders: HolderTracker::new(
                "a read-write lock has readers or one writer",
                READERS,
            ),
            permit_holders: HolderTracker::new(
                "a semaphore gives no more permits than it has",
                PERMITS,
            ),
            leaders: HolderTracker::new("an election has one leader", 1),
            messages: MessageTracker::new(VISIBILITY),
        }
    }

    fn coordinator(&self, context: &Context, ttl: Duration) -> Coordinator {
        let (store, watch) = (context.store.clone(), context.watch.clone());
        let coordinator = Coordinator::over(store, watch, context.leases.clone());
        let prefixed = coordinator.with_prefix(format!("{}\0", self.partition).into_bytes());
        prefixed.and_then(|it| it.with_ttl(ttl)).expect("prefix and TTL are in range")
    }

    fn queue(&self, context: &Context) -> Queue {
        let options = QueueOptions { visibility: VISIBILITY, attempts_max: u32::MAX };
        let coordinator = self.coordinator(context, Duration::from_secs(10));
        coordinator.queue("q", options).expect("name and options are in range")
    }

    /// The tracker of a resource, and how much of the resource is wanted.
    fn tracker(&self, wanted: Wanted) -> (&HolderTracker, u32) {
        match wanted {
            Wanted::Reading => (&self.lock_holders, 1),
            Wanted::Writing => (&self.lock_holders, READERS),
            Wanted::Permits(permits) => (&self.permit_holders, permits),
            Wanted::Leading => (&self.leaders, 1),
        }
    }

    /// Waits in a queue to acquire something. The futures are boxed: nested, their type is too deep
    /// for the compiler.
    async fn take(
        &self,
        context: &Context,
        wanted: Wanted,
        ttl: Duration,
        wait_max: Duration,
    ) -> Result<Held, CoordinationError> {
        let coordinator = self.coordinator(context, ttl);
        match wanted {
            Wanted::Reading => {
                let lock = coordinator.read_write_lock("l")?;
                Box::pin(lock.read_within(wait_max)).await.map(Held::Guard)
            }
            Wanted::Writing => {
                let lock = coordinator.read_write_lock("l")?;
                Box::pin(lock.write_within(wait_max)).await.map(Held::Guard)
            }
            Wanted::Permits(permits) => {
                let semaphore = coordinator.semaphore("s", PERMITS)?;
                let acquired = semaphore.acquire_many_within(permits, wait_max);
                Box::pin(acquired).await.map(Held::Guard)
            }
            Wanted::Leading => {
                let election = coordinator.election("e")?;
                let value = text(context.client.0);
                let elected = election.campaign_within(value, wait_max);
                Box::pin(elected).await.map(|it| Held::Leadership(Box::new(it)))
            }
        }
    }

    /// Acquires something, holds it for a while, and releases it.
    async fn hold(&self, context: &Context, wanted: Wanted) -> Result<(), Violation> {
        let ttl_ms = TTL_MS.start + context.random.below(TTL_MS.end - TTL_MS.start);
        let ttl = Duration::from_millis(ttl_ms);
        let wait_max = Duration::from_millis(1 + context.random.below(QUEUE_WAIT_MS));
        let taken = with_timeout(context, self.take(context, wanted, ttl, wait_max)).await;
        let Some(held) = served(taken)? else { return Ok(()) };
        let (tracker, weight) = self.tracker(wanted);
        let holder_id = tracker.acquired(held, ttl, weight)?;
        // Mostly for a moment; sometimes for so long that the lease must be kept alive.
        if context.random.one_in(3) {
            runtime::sleep(ttl.mul_f64(context.random.below(200) as f64 / 100.0)).await;
        }
        context.think().await;
        tracker.check()?;
        match tracker.releasing(holder_id).filter(|_| !context.random.one_in(4)) {
            Some(held) => served(with_timeout(context, held.release()).await).map(drop),
            // Dropped, it is released in the background.
            None => Ok(()),
        }
    }

    async fn send(&self, context: &Context) -> Result<(), Violation> {
        let name = self.messages.begin(context.client.0);
        let newest = self.messages.newest();
        let sent = with_timeout(context, self.queue(context).enqueue(text(&name))).await;
        self.messages.sent(&name, &sent);
        let Some(id) = served(sent)? else { return Ok(()) };
        count("coordination", "message ids", 1);
        if Some(id) <= newest {
            return Err(Violation::new(
                "message ids are in commit order",
                format!("{id} after {newest:?}"),
            ));
        }
        Ok(())
    }

    async fn receive(&self, context: &Context, queue: &Queue) -> Result<(), Violation> {
        let newest = self.messages.newest();
        let since = self.messages.before_delivery();
        let taken = with_timeout(context, queue.try_dequeue()).await;
        let Some(taken) = served(taken)? else { return Ok(()) };
        let Some(message) = taken else { return check_none_ready(context, queue, newest).await };
        let name = self.messages.delivered(&since, &message)?;
        context.think().await;
        match context.random.below(4) {
            // The receiver neither acknowledges it nor gives it back.
            0 => drop(message),
            1 => {
                self.messages.let_go(&name, message.attempt());
                served(with_timeout(context, message.give_back()).await)?;
            }
            _ => {
                self.messages.let_go(&name, message.attempt());
                if served(with_timeout(context, message.ack()).await)?.is_some() {
                    self.messages.acknowledged(&name);
                }
            }
        }
        Ok(())
    }

    /// Acquires what nobody holds, and releases it.
    async fn take_free(&self, context: &Context, wanted: Wanted) -> Result<(), Violation> {
        let ttl = Duration::from_secs(10);
        let taken = self.take(context, wanted, ttl, EXPIRY_TIMEOUT).await;
        let held = taken.map_err(|error| {
            let detail = format!("{wanted:?}: {error}");
            Violation::new("a cluster without faults gives what is free", detail)
        })?;
        let (tracker, weight) = self.tracker(wanted);
        let holder_id = tracker.acquired(held, ttl, weight)?;
        match tracker.releasing(holder_id) {
            Some(held) => served(with_timeout(context, held.release()).await).map(drop),
            None => Ok(()),
        }
    }

    /// Receives messages until there is none. Hundreds may be left, so each has the whole time
    /// limit.
    async fn drain(&self, context: &Context) -> Result<(), Violation> {
        let queue = self.queue(context);
        let mut until = runtime::now() + EXPIRY_TIMEOUT;
        loop {
            let status = served(with_timeout(context, queue.status()).await)?;
            if status.is_some_and(|it| it.ready == 0 && it.in_flight == 0 && it.dead == 0) {
                return Ok(());
            }
            if runtime::now() > until {
                let detail = format!("{status:?}");
                return Err(Violation::new("a queue empties when its messages are taken", detail));
            }
            let since = self.messages.before_delivery();
            let taken = with_timeout(context, queue.try_dequeue()).await;
            match served(taken)?.flatten() {
                None => runtime::sleep(POLL_INTERVAL).await,
                Some(message) => {
                    let name = self.messages.delivered(&since, &message)?;
                    self.messages.let_go(&name, message.attempt());
                    if served(with_timeout(context, message.ack()).await)?.is_some() {
                        self.messages.acknowledged(&name);
                        until = runtime::now() + EXPIRY_TIMEOUT;
                    }
                }
            }
        }
    }
}

/// Checks that a consumer that found the queue empty has left no message up to `newest` behind.
async fn check_none_ready(
    context: &Context,
    queue: &Queue,
    newest: Option<MessageId>,
) -> Result<(), Violation> {
    let Some(ready) = served(with_timeout(context, Box::pin(queue.peek(1))).await)? else {
        return Ok(());
    };
    count("coordination", "empty polls", 1);
    let Some(skipped) = ready.first().filter(|message| Some(message.id) <= newest) else {
        return Ok(());
    };
    Err(Violation::new("a consumer finds every acknowledged message", format!("{skipped:?}")))
}

#[async_trait]
impl Workload for Coordination {
    fn name(&self) -> &'static str {
        "coordination"
    }

    async fn prepare(&self, _: &Context) -> Result<(), Violation> {
        Ok(())
    }

    async fn run(&self, context: Context) -> Result<(), Violation> {
        // One handle, so that it remembers the head of the queue.
        let queue = self.queue(&context);
        while !context.stop.is_set() {
            context.think().await;
            match context.random.below(8) {
                0 => self.hold(&context, Wanted::Reading).await?,
                1 => self.hold(&context, Wanted::Writing).await?,
                2 => {
                    let permits = 1 + context.random.below(u64::from(PERMITS));
                    self.hold(&context, Wanted::Permits(permits as u32)).await?;
                }
                3 => self.hold(&context, Wanted::Leading).await?,
                4 | 5 => self.send(&context).await?,
                _ => self.receive(&context, &queue).await?,
            }
        }
        Ok(())
    }

    async fn check(&self, context: &Context) -> Result<(), Violation> {
        // Clients that were stopped hold nothing for longer than their leases last.
        [&self.lock_holders, &self.permit_holders, &self.leaders]
            .into_iter()
            .for_each(HolderTracker::clear);
        for wanted in [Wanted::Writing, Wanted::Permits(PERMITS), Wanted::Leading] {
            self.take_free(context, wanted).await?;
        }
        self.drain(context).await?;
        self.messages.check()
    }
}
