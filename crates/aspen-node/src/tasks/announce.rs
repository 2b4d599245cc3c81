//! Registration of this node's current addresses in the registry.

use std::sync::Arc;
use std::time::Duration;

use aspen_core::capability::Capabilities;
use aspen_core::{JoinOptions, JoinRequest, runtime};
use aspen_net::PeerAddress;

use super::zone::register_zone;
use crate::core::Core;
use crate::peers::join::{JoinAnswer, ask_any};
use crate::registry::{self, ChangeError, Registry};
use crate::upgrade;

/// How often to compare while the registry is up to date.
const COMPARE_EVERY: Duration = Duration::from_millis(500);

/// How often to look for a leader while it is not.
const LOOK_EVERY: Duration = Duration::from_millis(50);

/// How often to ask the others: after a welcome, this node's replica learns of it with a delay.
const ASK_EVERY: Duration = Duration::from_secs(2);

/// The registration of this node, by its own replica of the registry.
enum RegistrationState {
    /// It is registered with its current addresses.
    Registered,
    /// The same, but it hears from no leader. It may have been away while new nodes joined, and
    /// refuse the leader because it does not know it.
    WithoutLeader,
    /// It was removed from the cluster, or lacks an enabled capability.
    Refused(String),
    /// It is not registered, or with other addresses, or the replica cannot tell.
    Unknown,
}

/// Compares until it is dropped; registers the node while the registry lacks it or has other
/// addresses.
pub(super) async fn announce(core: Arc<Core>) {
    let mut ask_after = runtime::now() + ASK_EVERY;
    loop {
        match registration_state(&core).await {
            RegistrationState::Registered => {
                *core.refusal.lock() = None;
                register_zone(&core).await;
                ask_after = runtime::now() + ASK_EVERY;
                runtime::sleep(COMPARE_EVERY).await;
            }
            RegistrationState::Refused(reason) => {
                *core.refusal.lock() = Some(reason);
                runtime::sleep(COMPARE_EVERY).await;
            }
            RegistrationState::WithoutLeader | RegistrationState::Unknown => {
                if core.leads_meta() || runtime::now() >= ask_after {
                    try_to_register(&core).await;
                    ask_after = runtime::now() + ASK_EVERY;
                }
                runtime::sleep(LOOK_EVERY).await;
            }
        }
    }
}

async fn registration_state(core: &Core) -> RegistrationState {
    let (own, registry) = (core.record(), core.current_registry().await);
    if registry.removed.contains_key(&own.id) {
        return RegistrationState::Refused("this node was removed from the cluster".to_owned());
    }
    if let Err(reason) = upgrade::check_member(&registry, &Capabilities::supported()) {
        return RegistrationState::Refused(reason);
    }
    match (registry.nodes.get(&own.id) == Some(&own), core.meta().hears_leader()) {
        (true, true) => RegistrationState::Registered,
        (true, false) => RegistrationState::WithoutLeader,
        (false, _) => RegistrationState::Unknown,
    }
}

async fn try_to_register(core: &Core) {
    match register(core).await {
        Ok(()) => tracing::info!("registered this node's current address"),
        Err(cause) => tracing::info!(cause, "this node cannot be registered yet"),
    }
}

async fn register(core: &Core) -> Result<(), String> {
    let own = core.record();
    if core.leads_meta() {
        let decide = |_: &Registry| Ok::<_, ()>(registry::registration(&own));
        return match registry::change(&core.meta(), decide).await {
            Ok(_) => Ok(()),
            Err(ChangeError::Refused(())) => Ok(()),
            Err(error) => Err(error.to_string()),
        };
    }
    let others = core.directory.all().into_iter().filter(|record| record.id != own.id);
    let peers: Vec<PeerAddress> = others.map(|record| PeerAddress::from(&record)).collect();
    let request = JoinRequest { node: own, cluster: Some(core.cluster) };
    match ask_any(&*core.links, &peers, &request, &JoinOptions::current()).await {
        JoinAnswer::Welcome { nodes, .. } => {
            if core.directory.introduce(nodes) {
                core.links.set_peers(core.directory.all());
            }
            Ok(())
        }
        JoinAnswer::Refused(refusal) => {
            *core.refusal.lock() = Some(refusal.clone());
            Err(refusal)
        }
        JoinAnswer::NotNow(cause) => Err(cause),
    }
}
