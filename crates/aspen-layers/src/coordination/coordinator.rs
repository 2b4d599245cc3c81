//! The coordinator, which creates the coordination primitives of a store.

use std::sync::Arc;
use std::time::Duration;

use aspen_core::runtime::watch;
use aspen_core::{InvalidRequest, Key, KeyValueStore, Leases, Value, Watch, validate_ttl};
use aspen_txn::Database;
use bytes::Bytes;

use super::keyspace::Keyspace;
use super::{
    Barrier, Counter, DOUBLE_BARRIER_MEMBERS_MAX, DoubleBarrier, Election, Lock, Queue,
    QueueOptions, RateLimit, RateLimiter, ReadWriteLock, SEMAPHORE_PERMITS_MAX, SEQUENCE_BLOCK_MAX,
    Semaphore, Sequence,
};
use crate::Namespace;

/// The longest prefix of a coordinator, in bytes; with the longest name it leaves room for what
/// follows in a key.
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
}

impl Coordinator {
    /// Primitives over a store.
    pub fn new<S: KeyValueStore + Watch + Leases + 'static>(store: Arc<S>) -> Self {
        Self::over(store.clone(), store.clone(), store)
    }

    /// The same for a store whose traits separate objects implement.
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
        }
    }

    /// Uses the default prefix within a namespace, instead of the current prefix.
    #[must_use]
    pub fn in_namespace(self, namespace: &Namespace) -> Self {
        Self { prefix: namespace.join(PREFIX_DEFAULT), ..self }
    }

    /// The same with keys under another prefix than `coordination/`. A prefix that holds a zero
    /// byte keeps all primitives under it in one partition; otherwise each has its own.
    ///
    /// # Errors
    /// Names [`COORDINATION_PREFIX_BYTES_MAX`].
    pub fn with_prefix(self, prefix: impl Into<Bytes>) -> Result<Self, InvalidRequest> {
        let (prefix, limit) = (prefix.into(), COORDINATION_PREFIX_BYTES_MAX);
        InvalidRequest::check_limit("COORDINATION_PREFIX_BYTES_MAX", limit, prefix.len())?;
        Ok(Self { prefix, ..self })
    }

    /// The same with another TTL of leases, by which what is held outlives a holder that dies; the
    /// default is 10 s. With a shorter one, others take over sooner, and a holder that cannot reach
    /// the cluster loses it sooner.
    ///
    /// # Errors
    /// Names the limit of a lease's TTL.
    pub fn with_ttl(self, ttl: Duration) -> Result<Self, InvalidRequest> {
        validate_ttl(milliseconds(ttl))?;
        Ok(Self { ttl, ..self })
    }

    /// The same with an identity, which others can read while this one holds a lock; empty by
    /// default.
    pub fn with_identity(self, identity: Value) -> Self {
        Self { identity, ..self }
    }

    /// Waits until everything that was taken through this coordinator or its clones is given up, a
    /// place in a queue included. What is dropped is given up in the background: a program that
    /// ends right after should wait for it, or others wait for the TTL. Without a connection to the
    /// cluster this takes as long as the store retries, so give it a timeout.
    pub async fn released(&self) {
        self.open_leases.closed().await;
    }

    /// A lock.
    ///
    /// # Errors
    /// The name is empty, too long or holds a zero byte; so for every other primitive.
    pub fn lock(&self, name: impl AsRef<[u8]>) -> Result<Lock, InvalidRequest> {
        Ok(Lock::new(self.keyspace("lock", name)?))
    }

    /// A lock that many readers or one writer hold.
    ///
    /// # Errors
    /// As [`Coordinator::lock`].
    pub fn read_write_lock(&self, name: impl AsRef<[u8]>) -> Result<ReadWriteLock, InvalidRequest> {
        Ok(ReadWriteLock::new(self.keyspace("rwlock", name)?))
    }

    /// A semaphore of `permits`; all of its users must give the same number.
    ///
    /// # Errors
    /// As [`Coordinator::lock`]; names [`SEMAPHORE_PERMITS_MAX`].
    pub fn semaphore(
        &self,
        name: impl AsRef<[u8]>,
        permits: u32,
    ) -> Result<Semaphore, InvalidRequest> {
        validate_count("SEMAPHORE_PERMITS_MAX", SEMAPHORE_PERMITS_MAX, permits)?;
        Ok(Semaphore::new(self.keyspace("semaphore", name)?, permits))
    }

    /// An election.
    ///
    /// # Errors
    /// As [`Coordinator::lock`].
    pub fn election(&self, name: impl AsRef<[u8]>) -> Result<Election, InvalidRequest> {
        Ok(Election::new(self.keyspace("election", name)?))
    }

    /// A barrier.
    ///
    /// # Errors
    /// As [`Coordinator::lock`].
    pub fn barrier(&self, name: impl AsRef<[u8]>) -> Result<Barrier, InvalidRequest> {
        Ok(Barrier::new(self.keyspace("barrier", name)?))
    }

    /// A double barrier of `members`; all of them must give the same number.
    ///
    /// # Errors
    /// As [`Coordinator::lock`]; names [`DOUBLE_BARRIER_MEMBERS_MAX`].
    pub fn double_barrier(
        &self,
        name: impl AsRef<[u8]>,
        members: u32,
    ) -> Result<DoubleBarrier, InvalidRequest> {
        validate_count("DOUBLE_BARRIER_MEMBERS_MAX", DOUBLE_BARRIER_MEMBERS_MAX, members)?;
        Ok(DoubleBarrier::new(self.keyspace("double-barrier", name)?, members))
    }

    /// A counter.
    ///
    /// # Errors
    /// As [`Coordinator::lock`].
    pub fn counter(&self, name: impl AsRef<[u8]>) -> Result<Counter, InvalidRequest> {
        Ok(Counter::new(self.keyspace("counter", name)?))
    }

    /// A sequence that takes `block` numbers at a time.
    ///
    /// # Errors
    /// As [`Coordinator::lock`]; names [`SEQUENCE_BLOCK_MAX`].
    pub fn sequence(&self, name: impl AsRef<[u8]>, block: u32) -> Result<Sequence, InvalidRequest> {
        validate_count("SEQUENCE_BLOCK_MAX", SEQUENCE_BLOCK_MAX, block)?;
        Ok(Sequence::new(self.keyspace("sequence", name)?, block))
    }

    /// A queue.
    ///
    /// # Errors
    /// As [`Coordinator::lock`]; names the option that is out of bounds.
    pub fn queue(
        &self,
        name: impl AsRef<[u8]>,
        options: QueueOptions,
    ) -> Result<Queue, InvalidRequest> {
        options.validate()?;
        Ok(Queue::new(self.keyspace("queue", name)?, options))
    }

    /// A rate limiter, to which all of its users must give the same limit.
    ///
    /// # Errors
    /// As [`Coordinator::lock`]; names the part of the limit that is out of bounds.
    pub fn rate_limiter(
        &self,
        name: impl AsRef<[u8]>,
        limit: RateLimit,
    ) -> Result<RateLimiter, InvalidRequest> {
        limit.validate()?;
        Ok(RateLimiter::new(self.keyspace("rate", name)?, limit))
    }

    /// The partition of all keys of a primitive, by its kind (`lock`, `election`, …) and name. A
    /// store of several shards keeps it in one of them: the one whose leases it needs.
    ///
    /// # Errors
    /// As [`Coordinator::lock`].
    pub fn partition(&self, kind: &str, name: impl AsRef<[u8]>) -> Result<Key, InvalidRequest> {
        Ok(self.keyspace(kind, name)?.partition())
    }

    fn keyspace(&self, kind: &str, name: impl AsRef<[u8]>) -> Result<Keyspace, InvalidRequest> {
        Keyspace::new(self.clone(), &self.prefix, kind, name.as_ref())
    }
}

/// Checks that a number lies in `1..=limit`.
fn validate_count(limit_name: &str, limit: u32, actual: u32) -> Result<(), InvalidRequest> {
    match actual {
        0 => Err(InvalidRequest::new("at least 1 is needed")),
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
