//! The coordinator, which creates the coordination primitives of a store.

use std::sync::Arc;
use std::time::Duration;

use aspen_core::runtime::watch;
use aspen_core::{InvalidRequest, Key, KeyValueStore, Leases, Value, Watch, validate_ttl};
use aspen_txn::Database;
use bytes::Bytes;

use super::keyspace::Keyspace;
use super::queue::LocalQueues;
use super::{
    Barrier, CoordinationError, Counter, DOUBLE_BARRIER_MEMBERS_MAX, DoubleBarrier, Election, Lock,
    Queue, QueueOptions, RateLimit, RateLimiter, ReadWriteLock, SEMAPHORE_PERMITS_MAX,
    SEQUENCE_BLOCK_MAX, Semaphore, Sequence,
};
use crate::Namespace;
use crate::names::list_names;

/// The maximum length of a coordinator's prefix, in bytes. Even with the longest name, it leaves
/// room for the rest of a key.
pub const COORDINATION_PREFIX_BYTES_MAX: usize = 1024;

/// The default prefix of the keys.
const PREFIX_DEFAULT: &[u8] = b"coordination/";

/// The default TTL of leases, by which what is held outlives a holder that dies: long enough for a
/// failover, short enough to wait for.
const TTL_DEFAULT: Duration = Duration::from_secs(10);

/// Creates coordination primitives over one store. Cheap to clone.
///
/// ```
/// use std::sync::Arc;
/// use aspen_core::MemoryStore;
/// use aspen_layers::coordination::Coordinator;
///
/// # tokio::runtime::Builder::new_current_thread().enable_time().build()?.block_on(async {
/// let store = Arc::new(MemoryStore::new()); // a `Client`, or a node's client, works the same
/// let coordinator = Coordinator::new(store).with_prefix("billing/")?;
/// let guard = coordinator.lock("nightly-run")?.lock().await?;
/// println!("send {} along with every write", guard.token());
/// guard.release().await?;
/// # Ok::<_, Box<dyn std::error::Error>>(())
/// # })?;
/// # Ok::<_, Box<dyn std::error::Error>>(())
/// ```
#[derive(Clone)]
pub struct Coordinator {
    pub(super) database: Database,
    pub(super) watch: Arc<dyn Watch>,
    pub(super) leases: Arc<dyn Leases>,
    prefix: Bytes,
    pub(super) ttl: Duration,
    pub(super) identity: Value,
    /// Has a receiver for each lease that is not given up yet.
    pub(super) open_leases: Arc<watch::Sender<()>>,
    pub(super) local_queues: Arc<LocalQueues>,
    pub(super) check_caller: Arc<dyn Fn() -> Result<(), InvalidRequest> + Send + Sync>,
}

impl Coordinator {
    /// Creates a coordinator for a store.
    pub fn new<S: KeyValueStore + Watch + Leases + 'static>(store: Arc<S>) -> Self {
        Self::over(store.clone(), store.clone(), store)
    }

    /// Creates a coordinator for a store whose traits are implemented by separate objects.
    pub fn over(
        store: Arc<dyn KeyValueStore>,
        watch: Arc<dyn Watch>,
        leases: Arc<dyn Leases>,
    ) -> Self {
        Self {
            database: Database::new(store),
            watch,
            leases,
            prefix: Bytes::from_static(PREFIX_DEFAULT),
            ttl: TTL_DEFAULT,
            identity: Value::default(),
            open_leases: Arc::new(watch::Sender::new(())),
            local_queues: Arc::default(),
            check_caller: Arc::new(|| Ok(())),
        }
    }

    /// Uses the default prefix within a namespace, instead of the current prefix.
    #[must_use]
    pub fn in_namespace(self, namespace: &Namespace) -> Self {
        Self { prefix: namespace.join(PREFIX_DEFAULT), ..self }
    }

    /// Sets the key prefix, which is `coordination/` by default. If the prefix contains a zero
    /// byte, all primitives under it share one partition; otherwise each has its own.
    ///
    /// # Errors
    /// If the prefix exceeds [`COORDINATION_PREFIX_BYTES_MAX`].
    pub fn with_prefix(self, prefix: impl Into<Bytes>) -> Result<Self, InvalidRequest> {
        let (prefix, limit) = (prefix.into(), COORDINATION_PREFIX_BYTES_MAX);
        InvalidRequest::check_limit("COORDINATION_PREFIX_BYTES_MAX", limit, prefix.len())?;
        Ok(Self { prefix, ..self })
    }

    /// Sets the lease TTL, which is how long a primitive stays held after its holder dies. The
    /// default is 10 s. With a shorter TTL others take over sooner, but a holder that cannot reach
    /// the cluster also loses the primitive sooner.
    ///
    /// # Errors
    /// If the TTL is outside the limits for a lease. The error names the limit.
    pub fn with_ttl(self, ttl: Duration) -> Result<Self, InvalidRequest> {
        validate_ttl(milliseconds(ttl))?;
        Ok(Self { ttl, ..self })
    }

    /// Sets the identity that others can read while this coordinator holds a lock. It is empty by
    /// default.
    pub fn with_identity(self, identity: Value) -> Self {
        Self { identity, ..self }
    }

    /// Sets a check that runs before a counter is used, and before anything is acquired.
    #[doc(hidden)]
    #[must_use]
    pub fn with_caller_check(
        self,
        check: impl Fn() -> Result<(), InvalidRequest> + Send + Sync + 'static,
    ) -> Self {
        Self { check_caller: Arc::new(check), ..self }
    }

    /// Waits until everything acquired through this coordinator or its clones has been released,
    /// including places in wait queues. Dropped guards are released in the background, so call this
    /// before exiting; otherwise others have to wait for the TTL. If the cluster is unreachable,
    /// this takes as long as the store keeps retrying, so use a timeout.
    pub async fn released(&self) {
        self.open_leases.closed().await;
    }

    /// Returns the lock with this name.
    ///
    /// # Errors
    /// If the name is empty, is too long or contains a zero byte. This applies to all primitives.
    pub fn lock(&self, name: impl AsRef<[u8]>) -> Result<Lock, InvalidRequest> {
        Ok(Lock::new(self.keyspace("lock", name)?))
    }

    /// Returns a lock that can be held by many readers or one writer.
    ///
    /// # Errors
    /// As [`Coordinator::lock`].
    pub fn read_write_lock(&self, name: impl AsRef<[u8]>) -> Result<ReadWriteLock, InvalidRequest> {
        Ok(ReadWriteLock::new(self.keyspace("rwlock", name)?))
    }

    /// Returns a semaphore with `permits` permits. All of its users must pass the same number.
    ///
    /// # Errors
    /// As [`Coordinator::lock`], or if `permits` is 0 or exceeds [`SEMAPHORE_PERMITS_MAX`].
    pub fn semaphore(
        &self,
        name: impl AsRef<[u8]>,
        permits: u32,
    ) -> Result<Semaphore, InvalidRequest> {
        validate_count("SEMAPHORE_PERMITS_MAX", SEMAPHORE_PERMITS_MAX, permits)?;
        Ok(Semaphore::new(self.keyspace("semaphore", name)?, permits))
    }

    /// Returns the election with this name.
    ///
    /// # Errors
    /// As [`Coordinator::lock`].
    pub fn election(&self, name: impl AsRef<[u8]>) -> Result<Election, InvalidRequest> {
        Ok(Election::new(self.keyspace("election", name)?))
    }

    /// Returns the barrier with this name.
    ///
    /// # Errors
    /// As [`Coordinator::lock`].
    pub fn barrier(&self, name: impl AsRef<[u8]>) -> Result<Barrier, InvalidRequest> {
        Ok(Barrier::new(self.keyspace("barrier", name)?))
    }

    /// Returns a double barrier for `members` members. All of them must pass the same number.
    ///
    /// # Errors
    /// As [`Coordinator::lock`], or if `members` is 0 or exceeds [`DOUBLE_BARRIER_MEMBERS_MAX`].
    pub fn double_barrier(
        &self,
        name: impl AsRef<[u8]>,
        members: u32,
    ) -> Result<DoubleBarrier, InvalidRequest> {
        validate_count("DOUBLE_BARRIER_MEMBERS_MAX", DOUBLE_BARRIER_MEMBERS_MAX, members)?;
        Ok(DoubleBarrier::new(self.keyspace("double-barrier", name)?, members))
    }

    /// Returns the counter with this name.
    ///
    /// # Errors
    /// As [`Coordinator::lock`].
    pub fn counter(&self, name: impl AsRef<[u8]>) -> Result<Counter, InvalidRequest> {
        Ok(Counter::new(self.keyspace("counter", name)?))
    }

    /// Returns a sequence that reserves `block` numbers at a time.
    ///
    /// # Errors
    /// As [`Coordinator::lock`], or if `block` is 0 or exceeds [`SEQUENCE_BLOCK_MAX`].
    pub fn sequence(&self, name: impl AsRef<[u8]>, block: u32) -> Result<Sequence, InvalidRequest> {
        validate_count("SEQUENCE_BLOCK_MAX", SEQUENCE_BLOCK_MAX, block)?;
        Ok(Sequence::new(self.keyspace("sequence", name)?, block))
    }

    /// Returns the queue with this name.
    ///
    /// # Errors
    /// As [`Coordinator::lock`], or if an option is out of range. The error names the option.
    pub fn queue(
        &self,
        name: impl AsRef<[u8]>,
        options: QueueOptions,
    ) -> Result<Queue, InvalidRequest> {
        options.validate()?;
        Ok(Queue::new(self.keyspace("queue", name)?, options))
    }

    /// Returns a rate limiter. All of its users must pass the same limit.
    ///
    /// # Errors
    /// As [`Coordinator::lock`], or if a field of the limit is out of range. The error names it.
    pub fn rate_limiter(
        &self,
        name: impl AsRef<[u8]>,
        limit: RateLimit,
    ) -> Result<RateLimiter, InvalidRequest> {
        limit.validate()?;
        Ok(RateLimiter::new(self.keyspace("rate", name)?, limit))
    }

    /// Returns the partition that holds all keys of a primitive, given its kind (`lock`,
    /// `election`, …) and name. A sharded store keeps the partition in one shard, whose leases the
    /// primitive uses.
    ///
    /// # Errors
    /// As [`Coordinator::lock`].
    pub fn partition(&self, kind: &str, name: impl AsRef<[u8]>) -> Result<Key, InvalidRequest> {
        Ok(self.keyspace(kind, name)?.partition())
    }

    /// Returns the names of the queues that hold messages or dead letters, in order.
    ///
    /// # Errors
    /// If a read fails.
    pub async fn queue_names(&self) -> Result<Vec<Bytes>, CoordinationError> {
        self.names("queue").await
    }

    pub(super) async fn names(&self, kind: &str) -> Result<Vec<Bytes>, CoordinationError> {
        let prefix = [&self.prefix, kind.as_bytes(), b"/"].concat();
        Ok(list_names(&**self.database.store(), prefix.into(), 0).await?)
    }

    pub(super) fn keyspace(
        &self,
        kind: &str,
        name: impl AsRef<[u8]>,
    ) -> Result<Keyspace, InvalidRequest> {
        Keyspace::new(self.clone(), &self.prefix, kind, name.as_ref())
    }
}

/// Checks that a number lies in `1..=limit`.
fn validate_count(limit_name: &str, limit: u32, actual: u32) -> Result<(), InvalidRequest> {
    match actual {
        0 => Err(InvalidRequest::new("the count must be at least 1")),
        actual => InvalidRequest::check_limit(limit_name, limit, actual),
    }
}

/// A duration in milliseconds, as the store takes it.
pub(super) fn milliseconds(duration: Duration) -> u64 {
    u64::try_from(duration.as_millis()).unwrap_or(u64::MAX)
}

impl std::fmt::Debug for Coordinator {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let prefix = self.prefix.escape_ascii().to_string();
        f.debug_struct("Coordinator").field("prefix", &prefix).finish_non_exhaustive()
    }
}
