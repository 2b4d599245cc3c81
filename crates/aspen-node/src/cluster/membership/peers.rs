//! Updates of the known peers: in memory, in the network, and in the files for the next start.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use aspen_core::{NodeId, NodeRecord, Rights, runtime};

use super::idle_period::IdlePeriod;
use crate::base::core::Core;
use crate::base::peer_sink::PeerSink;
use crate::base::registry::Registry;

/// How often to check the registry without a notification: it bounds how long a new node stays
/// unknown to the nodes that it did not ask. A check without a change costs microseconds.
const CHECK_EVERY: Duration = Duration::from_millis(200);

/// How often to check the groups' members while all of them are in the registry. Members that are
/// not there are about to join or leave, so that every round checks them.
const CHECK_MEMBERS_EVERY: Duration = Duration::from_secs(1);

/// Follows the registry and the groups' members until it is dropped.
pub(crate) async fn keep_current(core: Arc<Core>, sink: Option<Arc<dyn PeerSink>>) {
    let (mut ticket_is_current, mut idle) = (false, IdlePeriod::default());
    let mut hidden = 0;
    loop {
        let registry = core.current_registry().await;
        if std::mem::replace(&mut hidden, core.directory.hidden_count()) != hidden {
            ticket_is_current = false;
        }
        if *core.has_left.borrow() {
            // Former peers would log each attempt to connect.
            return core.links.set_peers(vec![core.record()]);
        }
        if !idle.lasts(&registry)
            && core.directory.replace(known_nodes(&core, &registry, &mut idle))
        {
            let peers = core.directory.all();
            core.links.set_peers(peers.clone());
            if let Some(sink) = &sink {
                sink.save_peers(peers).await;
            }
            ticket_is_current = false;
        }
        // After a move, the stored ticket may be a copy that leads to the original cluster.
        let is_due = !ticket_is_current && (hidden > 0 || core.serves());
        if let Some(sink) = sink.as_ref().filter(|_| is_due) {
            ticket_is_current = save_ticket(&core, &**sink).await;
        }
        wait_for_change(&core).await;
    }
}

/// Greets the peers that have not accepted this process, until it is dropped.
pub(crate) async fn greet_all(core: Arc<Core>) {
    let Some(guard) = &core.incarnation else { return };
    loop {
        for peer in core.other_nodes() {
            if !guard.is_accepted_by(peer) && core.links.peer_online(peer) {
                drop(guard.greet(peer));
            }
        }
        runtime::sleep(CHECK_EVERY).await;
    }
}

/// The known nodes; an idle period begins when all of them are registered.
fn known_nodes(
    core: &Core,
    registry: &Registry,
    idle: &mut IdlePeriod,
) -> BTreeMap<NodeId, NodeRecord> {
    let known = core.known_nodes(registry);
    *idle = match known.keys().eq(registry.nodes.keys()) {
        true => IdlePeriod::begin(registry, CHECK_MEMBERS_EVERY),
        false => IdlePeriod::default(),
    };
    known
}

async fn wait_for_change(core: &Core) {
    tokio::select! {
        biased;
        () = runtime::sleep(CHECK_EVERY) => {}
        () = core.registry.changed.notified() => {}
    }
}

/// Saves the ticket for clients; returns whether that worked.
pub(crate) async fn save_ticket(core: &Core, sink: &dyn PeerSink) -> bool {
    match core.ticket(Rights::Admin, None) {
        Ok(ticket) => sink.save_ticket(ticket).await,
        Err(error) => {
            tracing::warn!(%error, "failed to issue a ticket");
            false
        }
    }
}
