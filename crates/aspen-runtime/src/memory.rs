//! A node's account of the memory that clients' requests take.
//!
//! The size of a response is known only once it exists. So responses are *staged* a few at a time,
//! each reserving its worst case, and then *held* at their true size until the client has read
//! them. One that finds no room is dropped, and made again once there is room.

mod budget;

use std::sync::Arc;

use parking_lot::Mutex;
use tokio::sync::Notify;

use self::budget::PATIENCE;
pub use self::budget::{Budget, Exhausted, Permit};

tokio::task_local! {
    static CURRENT: Option<Arc<RequestMemory>>;
}

/// A batch may always hold this much, so large responses cannot lock small ones out.
const SMALL_BYTES: usize = 64 * 1024;

/// A response is in memory twice while it is sent: encoded, and in the transport's buffer.
const RESPONSE_COPIES: usize = 2;

/// A request found no memory, and may be retried.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("other requests are using the node's memory (memory_bytes_max)")]
pub struct OutOfMemory;

impl From<Exhausted> for OutOfMemory {
    fn from(_: Exhausted) -> Self {
        Self
    }
}

/// The budgets of one node. Whoever holds bytes of one waits only for those listed after it, except
/// with a timeout.
#[derive(Debug)]
pub struct MemoryAccount {
    /// The node's `memory_bytes_max`, from which all limits are derived.
    pub budget_bytes: usize,
    /// Queries that read shards through other queries.
    pub outer_queries: Budget,
    /// Queries on one state.
    pub inner_queries: Budget,
    /// Watch polls that are collecting events.
    pub watch_rounds: Budget,
    /// Disk space, which is memory too if the temporary directory is a tmpfs.
    pub temporary_files: Budget,
    /// Responses, and the aggregates of queries.
    pub held: Budget,
    staged: Budget,
}

impl MemoryAccount {
    /// Returns the account of a node whose caches take `budget_bytes`.
    pub fn new(budget_bytes: usize) -> Arc<Self> {
        let eighths = |count: usize| Budget::new((budget_bytes / 8).saturating_mul(count));
        Arc::new(Self {
            budget_bytes,
            outer_queries: eighths(5),
            inner_queries: eighths(2),
            watch_rounds: eighths(1),
            temporary_files: eighths(64),
            held: eighths(4),
            staged: eighths(3),
        })
    }
}

/// The memory of one batch of a remote client, until the client has read the responses.
#[derive(Debug)]
pub struct RequestMemory {
    account: Arc<MemoryAccount>,
    held: Mutex<Permit>,
    grew: Notify,
}

impl RequestMemory {
    /// Returns the memory of a new batch.
    pub fn new(account: Arc<MemoryAccount>) -> Arc<Self> {
        let held = Mutex::new(account.held.empty_permit());
        Arc::new(Self { account, held, grew: Notify::new() })
    }

    /// Runs work whose memory counts towards `memory`, or with `None` is not counted.
    pub fn scope<F: Future>(memory: Option<Arc<Self>>, work: F) -> impl Future<Output = F::Output> {
        CURRENT.scope(memory, work)
    }

    /// Returns that of the innermost [`RequestMemory::scope`].
    pub fn current() -> Option<Arc<Self>> {
        CURRENT.try_with(Clone::clone).ok().flatten()
    }

    /// Returns the node's account.
    pub fn account(&self) -> &Arc<MemoryAccount> {
        &self.account
    }

    fn held_bytes(&self) -> usize {
        self.held.lock().amount()
    }

    fn keep(&self, reserved: Permit) {
        self.held.lock().merge(reserved);
        self.grew.notify_waiters();
    }

    /// Reserves without waiting, and always succeeds for the first few bytes of a batch. While
    /// nothing is held, it grants any size, so everything gets its turn.
    pub fn try_reserve(&self, bytes: usize) -> Option<Permit> {
        let (held, is_small) = (&self.account.held, self.held_bytes() + bytes <= SMALL_BYTES);
        held.try_take(bytes)
            .ok()
            .or_else(|| (is_small || held.used() == 0).then(|| held.overdraw(bytes)))
    }

    /// Waits for room, but only while this batch holds little: its responses are sent together, so
    /// it could be waiting for itself.
    async fn wait_for_room(&self, bytes: usize) -> Result<Permit, OutOfMemory> {
        tokio::select! {
            biased;
            () = crate::wait_until(&self.grew, || self.held_bytes() > SMALL_BYTES) => {
                Err(OutOfMemory)
            }
            reserved = self.account.held.take(bytes) => Ok(reserved),
        }
    }

    /// Makes a response of at most `bytes_max`, and holds its memory. `make` may be called twice.
    ///
    /// # Errors
    /// If there is no room in time.
    pub async fn respond<T, F: Future<Output = T>>(
        &self,
        bytes_max: usize,
        make: impl Fn() -> F,
        bytes_of: impl Fn(&T) -> usize,
    ) -> Result<T, OutOfMemory> {
        let mut room: Option<Permit> = None;
        loop {
            let staged = self.account.staged.take_soon(bytes_max).await?;
            let response = make().await;
            let bytes = RESPONSE_COPIES * bytes_of(&response);
            let granted = room.map(|_room| self.account.held.overdraw(bytes));
            if let Some(reserved) = granted.or_else(|| self.try_reserve(bytes)) {
                self.keep(reserved);
                return Ok(response);
            }
            drop((response, staged));
            let waited = Box::pin(crate::timeout(PATIENCE, self.wait_for_room(bytes))).await;
            room = Some(waited.or(Err(OutOfMemory))??);
        }
    }

    /// Holds the memory for sending `bytes` of responses in all, of any origin. Waits for room if
    /// the batch holds little, because they can no longer be refused.
    pub async fn cover(&self, bytes: usize) {
        let missing = (RESPONSE_COPIES * bytes).saturating_sub(self.held_bytes());
        if missing == 0 {
            return;
        }
        let reserved = match self.try_reserve(missing) {
            Some(reserved) => Ok(reserved),
            None => Box::pin(self.wait_for_room(missing)).await,
        };
        self.keep(reserved.unwrap_or_else(|_| self.account.held.overdraw(missing)));
    }
}

#[cfg(all(test, not(madsim)))]
mod tests {
    #![allow(clippy::unwrap_used)]
    use std::future::ready;

    use super::*;

    const MIB: usize = 1 << 20;

    fn now<F: Future>(work: F) -> Option<F::Output> {
        let mut context = std::task::Context::from_waker(std::task::Waker::noop());
        let std::task::Poll::Ready(output) = std::pin::pin!(work).poll(&mut context) else {
            return None;
        };
        Some(output)
    }

    async fn respond(memory: &RequestMemory, bytes: usize) -> Result<usize, OutOfMemory> {
        memory.respond(bytes, || ready(bytes), |bytes| *bytes).await
    }

    #[tokio::test(start_paused = true)]
    async fn large_responses_wait_or_are_refused_and_small_ones_pass() {
        let account = MemoryAccount::new(16 * MIB);
        let batch = || RequestMemory::new(account.clone());
        let (first, second) = (batch(), batch());
        respond(&first, 4 * MIB).await.unwrap();
        assert_eq!(now(respond(&first, MIB)), Some(Err(OutOfMemory)));
        assert_eq!(respond(&second, MIB).await, Err(OutOfMemory));
        now(respond(&batch(), 1_000)).unwrap().unwrap();

        let mut waiting = Box::pin(respond(&second, MIB));
        assert_eq!(now(&mut waiting), None);
        drop(first);
        assert_eq!(waiting.await, Ok(MIB));
        assert_eq!(account.held.used(), 2 * MIB);
        drop(second);
        assert_eq!(account.held.used() + account.staged.used(), 0);
    }

    #[tokio::test(start_paused = true)]
    async fn a_response_that_exists_waits_for_room_only_if_its_batch_holds_none() {
        let account = MemoryAccount::new(16 * MIB);
        let [first, second] = [(); 2].map(|()| RequestMemory::new(account.clone()));
        first.cover(3 * MIB).await;
        now(first.cover(5 * MIB)).unwrap();
        let mut waiting = Box::pin(second.cover(MIB));
        assert_eq!(now(&mut waiting), None);
        drop(first);
        waiting.await;
        assert_eq!(account.held.used(), 2 * MIB);
    }
}
