//! Registration of this node's current addresses in the registry.

use std::sync::Arc;
use std::time::Duration;

use aspen_core::capability::Capabilities;
use aspen_core::{
    ClusterController, JoinRequest, NodeRecord, PeerRejection, TransportError, runtime,
};
use aspen_net::PeerAddress;
use aspen_sharding::placement::Zone;
use futures_util::future::join_all;

use super::join::{says_node_has_left, says_node_was_removed};
use super::zone::register_zone;
use crate::base::core::Core;
use crate::base::peers::join::{JoinAnswer, ask_any};
use crate::base::registry::{self, ChangeError, Registry};
use crate::cluster::upgrade;

/// How often to compare while the registry is up to date.
const COMPARE_EVERY: Duration = Duration::from_millis(500);

/// How often to look for a leader while it is not.
const LOOK_EVERY: Duration = Duration::from_millis(50);

/// How often to ask the others: after a welcome, this node's replica learns of it with a delay.
const ASK_EVERY: Duration = Duration::from_secs(2);

/// How often the meta group's leader calls the members that do not answer its heartbeats.
const CALL_SILENT_EVERY: Duration = Duration::from_secs(3);

/// The registration of this node, by its own replica of the registry.
enum RegistrationState {
    /// It is registered with its current addresses.
    Registered,
    /// The same, but it hears from no leader. It may have been away while new nodes joined, and
    /// refuse the leader because it does not know it.
    WithoutLeader,
    /// It was removed from the cluster, but may still be a member of groups.
    Removed,
    /// It lacks an enabled capability.
    Refused(String),
    /// It is not registered, or with other addresses, or the replica cannot tell.
    Unknown,
}

/// Compares until it is dropped; registers the node while the registry lacks it or has other
/// addresses.
pub(crate) async fn announce(core: Arc<Core>, zone: Option<Zone>) {
    let mut ask_after = runtime::now() + ASK_EVERY;
    while !*core.has_left.borrow() {
        match registration_state(&core).await {
            RegistrationState::Registered => {
                *core.refusal.lock() = None;
                register_zone(&core, zone.as_ref()).await;
                ask_after = runtime::now() + ASK_EVERY;
                runtime::sleep(COMPARE_EVERY).await;
            }
            RegistrationState::Removed => {
                *core.refusal.lock() = Some("this node was removed from the cluster".to_owned());
                // Only the leader can tell when it has left.
                if !core.leads_meta() && !core.meta().hears_leader() {
                    let _ = register(&core).await;
                }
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
        return RegistrationState::Removed;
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
        Err(cause) => tracing::info!(
            cause,
            "this node cannot be registered yet; if its peers were replaced and it has moved, \
             start it with a current ticket in `join`"
        ),
    }
}

async fn register(core: &Core) -> Result<(), String> {
    let own = core.record();
    if core.leads_meta() {
        let decide = |registry: &Registry| match registry.removed.contains_key(&own.id) {
            true => Err(()),
            false => Ok(registry::registration(&own)),
        };
        return match registry::change(&core.meta(), decide).await {
            Ok(before) => {
                if before.nodes.get(&own.id) != Some(&own) {
                    core.directory.address_changes.note(own.id);
                }
                Ok(())
            }
            Err(ChangeError::Refused(())) => Ok(()),
            Err(error) => Err(error.to_string()),
        };
    }
    let others = core.directory.all().into_iter().filter(|record| record.id != own.id);
    let known = join_all(others.map(|record| unless_copy(core, record))).await;
    let peers: Vec<_> = known.into_iter().flatten().chain(core.directory.contacts()).collect();
    let request = JoinRequest::new(own, Some(core.cluster));
    match ask_any(&*core.links, &peers, &request).await {
        JoinAnswer::Welcome { nodes, .. } => {
            if core.directory.introduce(nodes) {
                core.links.set_peers(core.directory.all());
            }
            Ok(())
        }
        JoinAnswer::Refused(refusal) => {
            core.has_left.send_replace(says_node_has_left(&refusal));
            *core.refusal.lock() = Some(refusal.clone());
            if says_node_was_removed(&refusal, core.node) {
                hand_over_groups(core).await;
            }
            Err(refusal)
        }
        JoinAnswer::NotNow(cause) => Err(cause),
    }
}

/// A node that was removed while it was out of the meta group cannot read that in the registry. Its
/// successors can, and take it out.
async fn hand_over_groups(core: &Core) {
    for group in core.host.groups().into_iter().filter(|it| it.leader() == Some(core.node)) {
        let (voters, heard) = (group.metrics().voters, group.heard());
        let others =
            Vec::from_iter(voters.iter().filter(|it| **it != core.node && heard.contains(it)));
        // One of them may have been removed too.
        let turn = runtime::random_u64() as usize % others.len().max(1);
        if let Some(to) = others.get(turn) {
            let _ = core.host.transfer_leader(group.id(), **to).await;
        }
    }
}

/// Returns a peer's address if this process may register through it. A copy must not overwrite the
/// original's address. A peer that has removed this node cannot be greeted, and says so when asked.
async fn unless_copy(core: &Core, peer: NodeRecord) -> Option<PeerAddress> {
    let address = PeerAddress::from(&peer);
    let Some(guard) = &core.incarnation else { return Some(address) };
    match guard.greet(peer.id).await {
        Ok(()) | Err(TransportError::Rejected { rejection: PeerRejection::NotMember(_), .. }) => {
            Some(address)
        }
        Err(_) => None,
    }
}

/// Introduces the meta group's leader to silent members, until it is dropped. One that was away
/// while all of its peers were replaced accepts only connections that prove the cookie.
pub(crate) async fn call_silent_members(core: Arc<Core>) {
    loop {
        runtime::sleep(CALL_SILENT_EVERY).await;
        if !core.leads_meta() {
            continue;
        }
        let (registry, heard) = (core.registry(), core.meta().heard());
        let silent = registry.nodes.values().filter(|it| {
            it.id != core.node && !heard.contains(&it.id) && !core.directory.is_hidden(it.id)
        });
        let call = |member: &NodeRecord| {
            let (core, address) = (&core, PeerAddress::from(member));
            let request = JoinRequest::new(core.record(), Some(core.cluster));
            async move { core.links.join(&address, request, CALL_SILENT_EVERY).await }
        };
        let calls: Vec<_> = silent.map(call).collect();
        join_all(calls).await;
    }
}
