//! Upgrade task: records what this node supports, and finishes an upgrade when its time has come.

use std::sync::Arc;
use std::time::Duration;

use aspen_core::capability::Capabilities;
use aspen_core::runtime;

use super::UpgradeState;
use crate::base::core::Core;
use crate::base::millis;
use crate::base::peers::remote::write_registry;
use crate::base::registry::{self, Registry, SupportRecord};
use crate::cluster::upgrade;

/// How often to compare the registry with this node. Nothing is sent while they agree.
const COMPARE_EVERY: Duration = Duration::from_millis(500);

/// How often the leader tries to finish an upgrade that is due.
const ASK_EVERY: Duration = Duration::from_secs(2);

/// Runs until it is dropped.
pub(crate) async fn run(core: Arc<Core>, upgrade: Arc<UpgradeState>) {
    let mut ask_after = runtime::now();
    loop {
        let registry = core.current_registry().await;
        upgrade.save(&registry.enabled).await;
        if registry.nodes.contains_key(&core.node) && core.meta().hears_leader() {
            record_support(&core, &upgrade, &registry).await;
            if runtime::now() >= ask_after && !upgrade::pending_here(&registry).is_empty() {
                enable_baseline(&core, &registry).await;
                finish_if_due(&core, &upgrade).await;
                ask_after = runtime::now() + ASK_EVERY;
            }
        }
        runtime::sleep(COMPARE_EVERY).await;
    }
}

async fn record_support(core: &Core, upgrade: &UpgradeState, registry: &Registry) {
    let (known, build) = (registry.support.get(&core.node), upgrade::own_build());
    // A restart or a changed setting is no upgrade, and does not postpone the finish.
    let same_build = known.filter(|known| known.build == build);
    let since_ms = same_build.map_or_else(runtime::unix_time_ms, |known| known.since_ms);
    let record =
        SupportRecord { since_ms, finish_after_ms: upgrade.finish_after.map(millis), build };
    if known != Some(&record)
        && let Err(error) =
            write_registry(core, registry::set_support(core.node, Some(&record))).await
    {
        tracing::debug!(%error, "failed to record capabilities; will retry");
    }
}

/// Tells nodes of the last release that the features which this one always uses are enabled.
async fn enable_baseline(core: &Core, registry: &Registry) {
    let decide = |current: &Registry| {
        let enabled = current.enabled.union(&Capabilities::baseline());
        Ok::<_, ()>(Vec::from_iter(
            (enabled != current.enabled).then(|| registry::set_enabled(&enabled)),
        ))
    };
    if core.leads_meta()
        && !Capabilities::baseline().without(&registry.enabled).is_empty()
        && let Err(error) = registry::change(&core.meta(), decide).await
    {
        tracing::debug!(%error, "failed to enable the baseline; will retry");
    }
}

async fn finish_if_due(core: &Core, upgrade: &UpgradeState) {
    let is_due = |registry: &Registry| {
        upgrade::finishes_at_ms(registry).is_some_and(|at_ms| runtime::unix_time_ms() >= at_ms)
    };
    if core.leads_meta()
        && is_due(&*core.current_registry().await)
        && let Err(error) = upgrade::enable_pending(core, upgrade, is_due).await
    {
        tracing::debug!(%error, "the upgrade cannot be finished yet");
    }
}
