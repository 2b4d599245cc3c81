//! The gateway's shared state, and the steps that all requests have in common.

use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::time::Duration;

use aspen_core::Revision;
use aspen_core::etcd::EtcdCommand;
use aspen_core::runtime::memory::Budget;
use aspen_core::runtime::{self, watch};
use futures_util::future::join4;
use futures_util::stream::BoxStream;

use crate::auth::Auth;
use crate::error::{Code, Error, Result};
use crate::kv::CountCache;
use crate::outpaced::unless_outpaced;
use crate::proto::{ResponseHeader, signed};
use crate::watch::Hub;
use crate::{AutoCompaction, Backend, ReplicaState};

/// How long a request waits for a leader or for the replica. A failover fits.
pub(crate) const REQUEST_TIMEOUT: Duration = Duration::from_secs(7);
pub(crate) const RETRY_INTERVAL: Duration = Duration::from_millis(20);
const UPKEEP_INTERVAL: Duration = Duration::from_millis(100);

/// How long the leader must be missing before clients that require one are turned away.
const LEADER_LOST_AFTER: Duration = Duration::from_secs(3);

/// The memory for requests and responses of all clients.
const MEMORY_BYTES_MAX: usize = 1024 * 1024 * 1024;

/// Each snapshot in progress takes a thread, and a copy of the keyspace on disk.
const ETCD_SNAPSHOTS_MAX: usize = 2;

/// A request or response up to this size is served even while memory is full.
pub(crate) const SMALL_MESSAGE_BYTES: usize = 32 * 1024;

/// When memory runs out, a client that does not read is disconnected within two of these intervals.
pub(crate) const STALL_INTERVAL: Duration = Duration::from_secs(10);

/// The messages of a streaming call.
pub type Messages<T> = BoxStream<'static, std::result::Result<T, Error>>;

/// The settings that a gateway shares with etcd, with etcd's defaults.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct GatewayOptions {
    /// The largest write request, up to [`aspen_core::etcd::ETCD_VALUE_BYTES_MAX`].
    pub max_request_bytes: usize,
    /// The most comparisons, or operations in a branch, of a transaction.
    pub max_txn_ops: usize,
    /// How often an idle watch with `progress_notify` is told the revision.
    pub progress_interval: Duration,
    /// How much history to keep; all of it by default.
    pub auto_compaction: Option<AutoCompaction>,
    /// How long an unused token stays valid.
    pub token_ttl: Duration,
    /// Shorter TTLs of leases are raised to this many seconds, and to at least 2.
    pub min_lease_ttl_s: u32,
    /// Where snapshots are sorted; the system's temporary directory by default.
    pub temporary_dir: Option<PathBuf>,
    /// The memory for requests and unread responses, up to the default.
    #[doc(hidden)]
    pub memory_bytes_max: usize,
}

impl Default for GatewayOptions {
    fn default() -> Self {
        Self {
            max_request_bytes: 1536 * 1024,
            max_txn_ops: 128,
            progress_interval: Duration::from_secs(600),
            auto_compaction: None,
            token_ttl: Duration::from_secs(300),
            min_lease_ttl_s: 2,
            temporary_dir: None,
            memory_bytes_max: MEMORY_BYTES_MAX,
        }
    }
}

/// Translates etcd's requests for one node. It has a method for each of etcd's calls.
/// These check no permissions; the listener does.
pub struct Gateway {
    pub(crate) backend: Arc<dyn Backend>,
    pub(crate) options: GatewayOptions,
    pub(crate) auth: Auth,
    pub(crate) hub: Hub,
    pub(crate) counts: CountCache,
    pub(crate) memory: Budget,
    pub(crate) large_watch_message: tokio::sync::Mutex<()>,
    #[cfg_attr(
        any(madsim, not(feature = "server")),
        allow(dead_code, reason = "for the listener")
    )]
    pub(crate) snapshots: Budget,
    /// The highest revision that a client may have seen here; 0 until the replica has caught up.
    /// A restarted or rebuilt replica must not show an earlier one.
    floor: AtomicU64,
    is_leader_lost: watch::Sender<bool>,
    /// Has a receiver for each candidate whose key may still have to be withdrawn.
    pub(crate) candidacies: watch::Sender<()>,
}

impl Gateway {
    /// Creates a gateway, which serves while [`Gateway::run`] is polled.
    #[doc(hidden)]
    pub fn new(backend: Arc<dyn Backend>, options: GatewayOptions) -> Arc<Self> {
        let memory = Budget::new(options.memory_bytes_max.min(MEMORY_BYTES_MAX));
        let (auth, hub, counts, floor, is_leader_lost, candidacies) = Default::default();
        let snapshots = Budget::new(ETCD_SNAPSHOTS_MAX);
        Arc::new(Self {
            backend,
            options,
            auth,
            hub,
            counts,
            memory,
            large_watch_message: tokio::sync::Mutex::default(),
            snapshots,
            floor,
            is_leader_lost,
            candidacies,
        })
    }

    /// Runs the background work until the future is dropped.
    pub async fn run(self: Arc<Self>) {
        let hub = self.hub.run(&*self.backend);
        join4(hub, self.keep_open(), self.track_leader(), self.compact_automatically()).await;
    }

    /// Catches up after the start, and opens a keyspace that is new or was just loaded.
    async fn keep_open(&self) {
        loop {
            let needs_opening = || self.backend.state().is_ok_and(|it| it.revision == it.horizon);
            if (self.floor.load(Relaxed) == 0 || needs_opening())
                && self.backend.catch_up().await.is_ok()
                && self.policy(true).await.is_ok()
            {
                self.floor.fetch_max(1, Relaxed);
                if needs_opening() {
                    // Refused until a load has ended.
                    let _ = self.backend.propose(EtcdCommand::Txn(Vec::new())).await;
                }
            }
            runtime::sleep(UPKEEP_INTERVAL).await;
        }
    }

    async fn track_leader(&self) {
        let mut last_seen = runtime::now();
        loop {
            if self.backend.has_leader() {
                last_seen = runtime::now();
            }
            let is_lost = runtime::now().duration_since(last_seen) > LEADER_LOST_AFTER;
            self.is_leader_lost.send_if_modified(|it| std::mem::replace(it, is_lost) != is_lost);
            runtime::sleep(UPKEEP_INTERVAL).await;
        }
    }

    /// Returns once the group has had no leader for longer than a failover takes.
    pub async fn leader_lost(&self) {
        let _ = self.is_leader_lost.subscribe().wait_for(|is_lost| *is_lost).await;
    }

    pub(crate) fn state_now(&self) -> Result<ReplicaState> {
        let (floor, state) = (self.floor.load(Relaxed), self.backend.state()?);
        if floor == 0 || state.revision.get() < floor {
            return Err(Error::new(Code::Unavailable, "this member is catching up"));
        }
        if state.revision == state.horizon {
            return Err(Error::new(Code::Unavailable, "the keyspace is being created or restored"));
        }
        self.floor.fetch_max(state.revision.get(), Relaxed);
        Ok(state)
    }

    /// Returns the replica's position, and waits a while if it cannot be read.
    pub(crate) async fn local_state(&self) -> Result<ReplicaState> {
        let deadline = runtime::now() + REQUEST_TIMEOUT;
        loop {
            match self.state_now() {
                Err(_) if runtime::now() < deadline => runtime::sleep(RETRY_INTERVAL).await,
                state => return state,
            }
        }
    }

    /// Returns the position to read at. Unless the read is serializable, it includes every write
    /// that was acknowledged before the call.
    pub(crate) async fn read_state(&self, is_serializable: bool) -> Result<ReplicaState> {
        let state = self.local_state().await?;
        if is_serializable || runtime::planted("etcd-read-skips-quorum") {
            return Ok(state);
        }
        let catching_up = async {
            while self.backend.catch_up().await.is_err() {
                runtime::sleep(RETRY_INTERVAL).await;
            }
            self.local_state().await
        };
        in_time(catching_up).await
    }

    /// Like `read_state`, but sends the client to another gateway while this one lags.
    pub(crate) async fn prompt_state(&self, is_serializable: bool) -> Result<ReplicaState> {
        unless_outpaced(self.read_state(is_serializable), || self.backend.is_outpaced()).await
    }

    /// Waits until members, alarms and users are current, also through a failover.
    pub(crate) async fn refresh_cluster(&self) -> Result<()> {
        let refreshing = async {
            while self.backend.refresh_cluster().await.is_err() {
                runtime::sleep(RETRY_INTERVAL).await;
            }
            Ok::<_, Error>(())
        };
        in_time(refreshing).await
    }

    /// Waits until later reads and watches here see a write, as they do on a member of etcd.
    pub(crate) async fn applied(&self, revision: Revision) {
        self.backend.reach(revision).await;
        self.floor.fetch_max(revision.get(), Relaxed);
    }

    pub(crate) fn header(&self, revision: Revision) -> Option<ResponseHeader> {
        let (cluster_id, member_id) = self.backend.ids();
        let raft_term = self.backend.state().unwrap_or_default().term.get();
        Some(ResponseHeader { cluster_id, member_id, revision: signed(revision), raft_term })
    }

    /// Returns a header with the current revision, or the last one if the replica is unavailable.
    pub(crate) fn current_header(&self) -> Option<ResponseHeader> {
        let last = |_| Revision::new(self.floor.load(Relaxed));
        self.header(self.state_now().map_or_else(last, |state| state.revision))
    }
}

/// Limits a step that waits for other nodes.
pub(crate) async fn in_time<T, E: Into<Error>>(
    step: impl Future<Output = std::result::Result<T, E>>,
) -> Result<T> {
    runtime::timeout(REQUEST_TIMEOUT, step).await.map_err(|_| Error::TIMED_OUT)?.map_err(Into::into)
}
