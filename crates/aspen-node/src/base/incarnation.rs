//! Incarnations: the starts of a data directory, by which its copies are told apart.
//!
//! Two processes with one node's identity would each lack votes and entries that the other has
//! acknowledged. So every start extends the directory's [`Lineage`], and each node remembers the
//! latest incarnation of its peers. Nodes exchange messages of consensus only after they have
//! accepted each other's lineage in a greeting, and every message names both incarnations.
//!
//! A refused process stops for good. It believes only a peer that it accepts itself, so a copy of a
//! whole cluster cannot stop the original's nodes.

mod envelope;
mod greeting;
mod lineage;
#[cfg(all(test, not(madsim)))]
mod tests;

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock, Weak};
use std::time::Duration;

use aspen_core::runtime::{self, Instant};
use aspen_core::{NodeId, Transport};
use async_trait::async_trait;
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use tokio::sync::Notify;

pub(crate) use self::envelope::GuardedHandler;
use self::greeting::PendingGreeting;
pub use self::lineage::Lineage;
use self::lineage::Sighting;

/// How long a starting node waits for a first peer to accept it. Without one it starts anyway.
const FIRST_GREETING_WAIT: Duration = Duration::from_secs(2);

/// How long a greeting waits for the disk. A node with a stalled disk must still answer its peers.
const SAVE_WAIT: Duration = Duration::from_millis(500);

/// How long a refused copy is reported, and how often a peer that is too old is.
const REPORT_REFUSAL_FOR: Duration = Duration::from_secs(60);

/// What a node has learned from greetings.
#[doc(hidden)]
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Acquaintances {
    /// The accepted incarnation of each peer.
    seen: BTreeMap<NodeId, Sighting>,
    /// The number of this node's latest incarnation that each peer has accepted.
    accepted_by: BTreeMap<NodeId, u64>,
    /// The peer that has refused this directory.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    refused_by: Option<NodeId>,
}

impl Acquaintances {
    /// Returns whether a peer has refused this directory.
    pub fn is_refused(&self) -> bool {
        self.refused_by.is_some()
    }

    /// Returns why the directory must not be used again, if a peer has refused it.
    pub fn refusal(&self, node: NodeId) -> Option<String> {
        self.refused_by.map(|peer| {
            format!(
                "node {peer} knows another start of node {node}, from a copy of this data \
                 directory or from its original. This directory must not serve again: delete it, \
                 or see \"Copied directories\" in docs/recovery.md"
            )
        })
    }
}

/// Keeps [`Acquaintances`] for the next start. Losing them only lets a copy go unnoticed.
#[doc(hidden)]
#[async_trait]
pub trait AcquaintanceSink: Send + Sync + 'static {
    /// Stores them durably, and returns whether that worked.
    async fn save_acquaintances(&self, acquaintances: Acquaintances) -> bool;
}

/// A [`Transport`] that reaches only the accepted incarnations of peers.
#[doc(hidden)]
pub struct IncarnationGuard {
    this: Weak<Self>,
    node: NodeId,
    lineage: Lineage,
    transport: Arc<dyn Transport>,
    sink: Arc<dyn AcquaintanceSink>,
    state: Mutex<GuardState>,
    /// What the sink has, as a value of [`GuardState::changes`].
    saved: tokio::sync::Mutex<u64>,
    refusal: OnceLock<String>,
    /// Set once a peer has answered, or none could.
    is_checked: AtomicBool,
    checked: Notify,
}

#[derive(Default)]
struct GuardState {
    acquaintances: Acquaintances,
    changes: u64,
    greetings: BTreeMap<NodeId, PendingGreeting>,
    refused_at: BTreeMap<NodeId, Instant>,
    old_version_logged_at: Option<Instant>,
}

impl IncarnationGuard {
    /// Guards a transport. The lineage must be durable, and end with the running process.
    pub fn new(
        node: NodeId,
        lineage: Lineage,
        acquaintances: Acquaintances,
        transport: Arc<dyn Transport>,
        sink: Arc<dyn AcquaintanceSink>,
    ) -> Arc<Self> {
        let refusal = acquaintances.refusal(node).map(OnceLock::from).unwrap_or_default();
        Arc::new_cyclic(|this| Self {
            this: this.clone(),
            node,
            lineage,
            transport,
            sink,
            state: Mutex::new(GuardState { acquaintances, ..GuardState::default() }),
            saved: Default::default(),
            refusal,
            is_checked: AtomicBool::new(false),
            checked: Notify::new(),
        })
    }

    /// Returns why this process must stop, once a peer has refused it.
    pub(crate) fn refusal(&self) -> Option<&String> {
        self.refusal.get()
    }

    /// Greets all peers, and returns once one has answered or none can.
    pub(crate) async fn check(&self, peers: impl IntoIterator<Item = NodeId>) {
        let greetings: Vec<_> = peers.into_iter().map(|peer| self.greet(peer)).collect();
        tokio::select! {
            biased;
            () = self.wait_until_checked() => {}
            _ = futures_util::future::join_all(greetings) => {}
        }
        self.set_checked();
        if self.refusal().is_some() {
            self.save().await;
        }
    }

    /// Returns whether [`Self::check`] is done. Until then the node must not serve clients: a shard
    /// with a single replica would not notice that it is a copy.
    pub(crate) fn is_checked(&self) -> bool {
        self.is_checked.load(Ordering::Acquire)
    }

    pub(crate) async fn wait_until_checked(&self) {
        let checked = runtime::wait_until(&self.checked, || self.is_checked());
        let _ = runtime::timeout(FIRST_GREETING_WAIT, checked).await;
    }

    fn set_checked(&self) {
        self.is_checked.store(true, Ordering::Release);
        self.checked.notify_waiters();
    }

    /// Returns whether a peer has accepted the running process.
    pub(crate) fn is_accepted_by(&self, peer: NodeId) -> bool {
        self.accepted_number(peer) == self.lineage.current().number
    }

    /// Returns whether a peer has not accepted this node since its address changed. This node may
    /// then be part of a copied cluster, and the peer's address that of the original.
    pub(crate) fn may_be_original(&self, peer: NodeId) -> bool {
        let moved_at = self.lineage.moved_at();
        moved_at > 0 && peer != self.node && self.accepted_number(peer) < moved_at
    }

    fn accepted_number(&self, peer: NodeId) -> u64 {
        self.state.lock().acquaintances.accepted_by.get(&peer).copied().unwrap_or(0)
    }

    /// Logs what to do about a peer that knows no greetings. It could not decode today's log
    /// entries, so it takes no part in consensus.
    fn report_old_version(&self, peer: NodeId) {
        let logged_at = &mut self.state.lock().old_version_logged_at;
        if logged_at.is_none_or(|at| runtime::elapsed(at) >= REPORT_REFUSAL_FOR) {
            *logged_at = Some(runtime::now());
            tracing::error!(
                node = %peer,
                "a peer runs version 0.1.4 or older, with which this node cannot replicate; \
                 restart all nodes with this version, or upgrade through 0.1.5 and finish that \
                 upgrade first"
            );
        }
    }

    /// Returns the nodes of which a copy was refused a moment ago.
    pub(crate) fn refused_copies(&self) -> Vec<NodeId> {
        let mut state = self.state.lock();
        state.refused_at.retain(|_, at| runtime::elapsed(*at) < REPORT_REFUSAL_FOR);
        state.refused_at.keys().copied().collect()
    }

    /// Stores what has changed. The write continues in a task if the caller stops waiting.
    async fn save(&self) {
        let Some(this) = self.this.upgrade() else { return };
        let saving = runtime::spawn(async move {
            let Ok(mut saved) = runtime::timeout(SAVE_WAIT, this.saved.lock()).await else {
                return;
            };
            loop {
                let (changes, acquaintances) = {
                    let state = this.state.lock();
                    (state.changes, state.acquaintances.clone())
                };
                if changes == *saved || !this.sink.save_acquaintances(acquaintances).await {
                    return;
                }
                *saved = changes;
            }
        });
        let _ = runtime::timeout(SAVE_WAIT, saving).await;
    }
}
