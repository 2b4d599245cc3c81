//! Rolling upgrades: which capabilities the members support, and when the cluster enables them.
//!
//! A capability is enabled only after every member has confirmed that it supports it, and never
//! disabled again. Records in the registry are not enough for that: a node that is downgraded to a
//! version before 0.1.2 leaves its record behind.

mod progress;

use std::sync::{Arc, OnceLock};
use std::time::Duration;

use aspen_client::version::{COMMIT, VERSION};
use aspen_core::capability::{Capabilities, Capability};
use aspen_core::request::RequestError;
use aspen_core::request::upgrade::{
    BuildInfo, FinishUpgrade, GetBuildInfo, GetUpgradeStatus, SyncCapabilities, UpgradeStatus,
};
use aspen_core::{Caller, ErrorKind, NodeId};
use futures_util::future::join_all;
use serde::{Deserialize, Serialize};
use tokio::sync::Mutex;

pub(crate) use self::progress::finishes_at_ms;
use self::progress::{Responses, progress};
use crate::compose::PeerSink;
use crate::core::Core;
use crate::registry::{self, Registry};
use crate::remote;

/// How long a node can still be downgraded after the last member was upgraded, by default.
pub(crate) const FINISH_AFTER_DEFAULT: Duration = Duration::from_secs(24 * 60 * 60);

/// A node's record in the registry of what it supports.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct SupportRecord {
    #[serde(flatten)]
    pub(crate) build: BuildInfo,
    /// When it first ran this version, in Unix milliseconds.
    pub(crate) since_ms: u64,
    /// Its setting for the automatic finish; `None` for never.
    pub(crate) finish_after_ms: Option<u64>,
}

/// A node's own part in upgrades.
pub(crate) struct UpgradeState {
    pub(crate) finish_after: Option<Duration>,
    sink: OnceLock<Arc<dyn PeerSink>>,
    /// What the sink has stored. The lock is held while it writes.
    saved: Mutex<Capabilities>,
}

impl UpgradeState {
    pub(crate) fn new(finish_after: Option<Duration>) -> Self {
        Self { finish_after, sink: OnceLock::new(), saved: Mutex::default() }
    }

    pub(crate) fn set_sink(&self, sink: Arc<dyn PeerSink>) {
        self.sink.get_or_init(|| sink);
    }

    /// Stores the enabled capabilities, so that an older binary refuses the data directory.
    pub(crate) async fn save(&self, enabled: &Capabilities) {
        let Some(sink) = self.sink.get() else { return };
        let mut saved = self.saved.lock().await;
        if *saved != *enabled && sink.save_capabilities(enabled.clone()).await {
            saved.clone_from(enabled);
        }
    }
}

pub(crate) fn own_build() -> BuildInfo {
    let (version, commit) = (VERSION.to_owned(), COMMIT.map(str::to_owned));
    BuildInfo { version, commit, capabilities: Capabilities::supported() }
}

/// Returns the capabilities of this node that the cluster has not enabled.
pub(crate) fn pending_here(registry: &Registry) -> Capabilities {
    Capabilities::supported().without(&registry.enabled)
}

/// Fails with the reason if a node that supports only these capabilities cannot be a member.
pub(crate) fn check_member(registry: &Registry, supported: &Capabilities) -> Result<(), String> {
    let lacking = registry.enabled.without(supported);
    if lacking.is_empty() {
        return Ok(());
    }
    Err(format!(
        "the cluster has enabled {lacking}, which this node's version does not support; upgrade \
         the node to the version that the members run"
    ))
}

/// Fails with what the capability waits for, unless it is enabled.
pub(crate) async fn require(core: &Core, capability: Capability) -> Result<(), RequestError> {
    if core.registry().enabled.contains(capability) {
        return Ok(());
    }
    let registry = core.latest_registry().await?;
    if registry.enabled.contains(capability) {
        return Ok(());
    }
    let status = progress(&registry, &ask_members(core, &registry).await);
    let advice = if status.waiting_for.is_empty() {
        "all nodes are upgraded; run `aspen cluster upgrade finish`".to_owned()
    } else {
        format!("{}; then run `aspen cluster upgrade finish`", status.waiting_for.join("; "))
    };
    Err(RequestError::not_enabled(format!(
        "`{capability}` is not enabled until the upgrade is finished: {advice}"
    )))
}

pub(crate) async fn build_info(
    _: &Core,
    _: Caller,
    _: GetBuildInfo,
) -> Result<BuildInfo, RequestError> {
    Ok(own_build())
}

pub(crate) async fn status(
    core: &Core,
    _: Caller,
    _: GetUpgradeStatus,
) -> Result<UpgradeStatus, RequestError> {
    let registry = core.current_registry().await;
    if !registry.nodes.contains_key(&core.node) {
        return Err(RequestError::new(ErrorKind::Unavailable, "this node is still joining"));
    }
    Ok(progress(&registry, &ask_members(core, &registry).await))
}

pub(crate) async fn finish(
    core: &Core,
    _: Caller,
    _: FinishUpgrade,
) -> Result<Capabilities, RequestError> {
    enable_pending(core).await
}

/// Enables the pending capabilities if every member confirms them; returns all enabled ones.
pub(crate) async fn enable_pending(core: &Core) -> Result<Capabilities, RequestError> {
    let registry = core.latest_registry().await?;
    let responses = ask_members(core, &registry).await;
    let decide = |current: &Registry| {
        let UpgradeStatus { enabled, pending, waiting_for, .. } = progress(current, &responses);
        if pending.is_empty() {
            return Ok(Vec::new());
        }
        if !waiting_for.is_empty() {
            let reasons = waiting_for.join("; ");
            return Err(RequestError::invalid(format!("cannot finish the upgrade: {reasons}")));
        }
        Ok(vec![registry::set_enabled(&enabled.union(&pending))])
    };
    // Before the redirect, because the leader may be too old to give the reason.
    if decide(&registry)?.is_empty() {
        return Ok(registry.enabled.clone());
    }
    core.require_meta_leader()?;
    let before = registry::change(&core.meta, decide).await?;
    let enabled = before.enabled.union(&progress(&before, &responses).pending);
    tracing::info!(%enabled, "upgrade finished");
    core.upgrade.save(&enabled).await;
    // A member that misses this stores them when it applies the change.
    let others = before.nodes.keys().filter(|node| **node != core.node);
    join_all(others.map(|node| remote::request(core, *node, &SyncCapabilities))).await;
    Ok(enabled)
}

pub(crate) async fn sync(core: &Core, _: Caller, _: SyncCapabilities) -> Result<(), RequestError> {
    let registry = core.latest_registry().await?;
    core.upgrade.save(&registry.enabled).await;
    Ok(())
}

async fn ask_members(core: &Core, registry: &Registry) -> Responses {
    let asking = registry.nodes.keys().map(|node| async { (*node, ask_build(core, *node).await) });
    let responses = join_all(asking).await.into_iter();
    responses.filter_map(|(node, build)| Some((node, build?))).collect()
}

/// Returns `None` if the node does not respond, and `Some(None)` if it is older than 0.1.2.
pub(crate) async fn ask_build(core: &Core, node: NodeId) -> Option<Option<BuildInfo>> {
    if node == core.node {
        return Some(Some(own_build()));
    }
    match remote::request(core, node, &GetBuildInfo).await? {
        Ok(build) => Some(Some(build)),
        Err(error) => error.is_unsupported().then_some(None),
    }
}
