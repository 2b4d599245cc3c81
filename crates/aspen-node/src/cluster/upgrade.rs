//! Rolling upgrades: which capabilities the members support, and when the cluster enables them.
//!
//! A capability is enabled only after every member has confirmed that it supports it, and never
//! disabled again. Records in the registry are not enough for that: a node may have been downgraded
//! since it wrote its record.

mod progress;
pub(crate) mod task;

use std::sync::{Arc, OnceLock};
use std::time::Duration;

use aspen_client::version::{COMMIT, VERSION};
use aspen_core::capability::Capabilities;
use aspen_core::request::RequestError;
use aspen_core::request::upgrade::{
    BuildInfo, FinishUpgrade, GetBuildInfo, GetUpgradeStatus, RequireCapabilities, UpgradeStatus,
};
use aspen_core::{Caller, ErrorKind, NodeId};
use futures_util::future::join_all;
use tokio::sync::Mutex;

pub(crate) use self::progress::finishes_at_ms;
use self::progress::{Responses, progress};
use crate::base::core::Core;
use crate::base::peer_sink::PeerSink;
use crate::base::peers::remote;
use crate::base::registry::{self, Registry};

/// How long a node can still be downgraded after the last member was upgraded, by default.
pub(crate) const FINISH_AFTER_DEFAULT: Duration = Duration::from_secs(24 * 60 * 60);

/// A node's own part in upgrades.
pub(crate) struct UpgradeState {
    pub(crate) finish_after: Option<Duration>,
    /// Set once the node has started; `None` if it keeps no files.
    sink: OnceLock<Option<Arc<dyn PeerSink>>>,
    /// What the sink has stored. The lock is held while it writes.
    saved: Mutex<Capabilities>,
}

impl UpgradeState {
    pub(crate) fn new(finish_after: Option<Duration>) -> Self {
        Self { finish_after, sink: OnceLock::new(), saved: Mutex::default() }
    }

    pub(crate) fn set_sink(&self, sink: Option<Arc<dyn PeerSink>>) {
        self.sink.get_or_init(|| sink);
    }

    /// Stores capabilities, so that a binary that lacks one refuses the data directory. Returns
    /// whether that worked.
    pub(crate) async fn save(&self, required: &Capabilities) -> bool {
        let Some(sink) = self.sink.get() else { return false };
        let Some(sink) = sink else { return true };
        let mut saved = self.saved.lock().await;
        if !required.without(&saved).is_empty() {
            if !sink.save_capabilities(required.clone()).await {
                return false;
            }
            *saved = saved.union(required);
        }
        true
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
    let registry = core.registry_for_reports().await;
    if !registry.nodes.contains_key(&core.node) {
        return Err(RequestError::new(ErrorKind::Unavailable, "this node is still joining"));
    }
    Ok(progress(&registry, &ask_members(core, &registry).await))
}

pub(crate) async fn finish(
    core: &Core,
    upgrade: &UpgradeState,
    _: Caller,
    _: FinishUpgrade,
) -> Result<Capabilities, RequestError> {
    enable_pending(core, upgrade, |_| true).await
}

/// Enables the pending capabilities if that is due and every member confirms them; returns all
/// enabled ones.
pub(crate) async fn enable_pending(
    core: &Core,
    upgrade: &UpgradeState,
    is_due: fn(&Registry) -> bool,
) -> Result<Capabilities, RequestError> {
    let responses = ask_members(core, &*core.latest_registry().await?).await;
    // Read again, for the records that the members have confirmed.
    let registry = core.latest_registry().await?;
    if !is_due(&registry) {
        return Ok(registry.enabled.clone());
    }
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
    if decide(&registry)?.is_empty() {
        return Ok(registry.enabled.clone());
    }
    core.require_meta_leader()?;
    let status = progress(&registry, &responses);
    let required = status.enabled.union(&status.pending);
    // Recorded first, so that the status never promises a downgrade that a directory refuses.
    let announce = |current: &Registry| {
        let is_new = current.required != required;
        Ok::<_, RequestError>(Vec::from_iter(is_new.then(|| registry::set_required(&required))))
    };
    registry::change(&core.meta(), announce).await?;
    require_everywhere(core, upgrade, &registry, required).await?;
    let before = registry::change(&core.meta(), decide).await?;
    let enabled = before.enabled.union(&progress(&before, &responses).pending);
    tracing::info!(%enabled, "upgrade finished");
    Ok(enabled)
}

/// Closes every member's directory to older versions. This comes before anything is enabled, so
/// that no crash leaves a member that could still be downgraded.
async fn require_everywhere(
    core: &Core,
    upgrade: &UpgradeState,
    registry: &Registry,
    capabilities: Capabilities,
) -> Result<(), RequestError> {
    let request = RequireCapabilities { capabilities };
    let failures = registry.nodes.keys().map(|node| async {
        let result = match *node == core.node {
            true => Some(store(upgrade, &request.capabilities).await),
            false => remote::request(core, *node, &request).await,
        };
        let reason =
            result.map_or(Some("no response".to_owned()), |it| Some(it.err()?.to_string()));
        reason.map(|reason| format!("node {}: {reason}", *node))
    });
    let failures: Vec<String> = join_all(failures).await.into_iter().flatten().collect();
    if failures.is_empty() {
        return Ok(());
    }
    let failures = failures.join("; ");
    let message = format!(
        "the upgrade is not finished ({failures}), but other nodes may already refuse a downgrade; \
         run `aspen cluster upgrade finish` again"
    );
    Err(RequestError::new(ErrorKind::Unavailable, message).maybe_applied())
}

pub(crate) async fn require_here(
    _: &Core,
    upgrade: &UpgradeState,
    _: Caller,
    request: RequireCapabilities,
) -> Result<(), RequestError> {
    store(upgrade, &request.capabilities).await
}

async fn store(upgrade: &UpgradeState, required: &Capabilities) -> Result<(), RequestError> {
    let lacking = required.without(&Capabilities::supported());
    if !lacking.is_empty() {
        return Err(RequestError::invalid(format!("version {VERSION} does not support {lacking}")));
    }
    match upgrade.save(required).await {
        true => Ok(()),
        false => Err(RequestError::new(ErrorKind::Unavailable, "cannot write identity.json")),
    }
}

async fn ask_members(core: &Core, registry: &Registry) -> Responses {
    let asking = registry.nodes.keys().map(|node| async { (*node, ask_build(core, *node).await) });
    let responses = join_all(asking).await.into_iter();
    responses.filter_map(|(node, build)| Some((node, build?))).collect()
}

async fn ask_build(core: &Core, node: NodeId) -> Option<BuildInfo> {
    if node == core.node {
        return Some(own_build());
    }
    remote::request(core, node, &GetBuildInfo).await?.ok()
}
