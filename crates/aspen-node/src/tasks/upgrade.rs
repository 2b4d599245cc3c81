//! Upgrade task: records what this node supports, notices downgrades, and finishes an upgrade when
//! its time has come.

use std::sync::Arc;
use std::time::Duration;

use aspen_core::{NodeId, runtime};
use futures_util::future::join_all;

use crate::core::Core;
use crate::peers::join::millis;
use crate::peers::remote::write_registry;
use crate::registry::{self, Registry};
use crate::upgrade::{self, SupportRecord};

/// How often to compare the registry with this node. Nothing is sent while they agree.
const COMPARE_EVERY: Duration = Duration::from_millis(500);

/// How often other nodes are asked for their version while an upgrade is unfinished.
const ASK_EVERY: Duration = Duration::from_secs(2);

/// Runs until it is dropped.
pub(super) async fn run(core: Arc<Core>) {
    let mut ask_after = runtime::now();
    loop {
        let registry = core.current_registry().await;
        core.upgrade.save(&registry.enabled).await;
        if registry.nodes.contains_key(&core.node) && core.meta().hears_leader() {
            record_support(&core, &registry).await;
            if runtime::now() >= ask_after && !upgrade::pending_here(&registry).is_empty() {
                forget_downgraded(&core, &registry).await;
                finish_if_due(&core).await;
                ask_after = runtime::now() + ASK_EVERY;
            }
        }
        runtime::sleep(COMPARE_EVERY).await;
    }
}

async fn record_support(core: &Core, registry: &Registry) {
    let (known, build) = (registry.support.get(&core.node), upgrade::own_build());
    // A restart or a changed setting is no upgrade, and does not postpone the finish.
    let same_build = known.filter(|known| known.build == build);
    let since_ms = same_build.map_or_else(runtime::unix_time_ms, |known| known.since_ms);
    let record = SupportRecord {
        since_ms: since_ms.max(core.upgrade.upgraded_ms().unwrap_or(0)),
        finish_after_ms: core.upgrade.finish_after.map(millis),
        build,
    };
    if known != Some(&record) {
        write(core, core.node, Some(&record)).await;
    }
}

/// Removes the records of nodes that run a version before 0.1.2 again, so that the delay restarts
/// with their next upgrade. The leader checks all members, and the others check the leader.
async fn forget_downgraded(core: &Core, registry: &Registry) {
    let leader = core.meta_leader();
    let is_checked = |node: &&NodeId| leader == Some(core.node) || leader == Some(**node);
    let checks = registry.support.keys().filter(is_checked).map(|node| async {
        if upgrade::ask_build(core, *node).await == Some(None) {
            tracing::info!(node = %*node, "node was downgraded");
            write(core, *node, None).await;
        }
    });
    join_all(checks).await;
}

async fn finish_if_due(core: &Core) {
    let is_due = |registry: &Registry| {
        upgrade::finishes_at_ms(registry).is_some_and(|at_ms| runtime::unix_time_ms() >= at_ms)
    };
    if core.leads_meta()
        && is_due(&*core.current_registry().await)
        && let Err(error) = upgrade::enable_pending(core, is_due).await
    {
        tracing::debug!(%error, "the upgrade cannot be finished yet");
    }
}

async fn write(core: &Core, node: NodeId, record: Option<&SupportRecord>) {
    if let Err(error) = write_registry(core, registry::set_support(node, record)).await {
        tracing::debug!(%node, %error, "failed to record capabilities; will retry");
    }
}
