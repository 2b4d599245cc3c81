//! Addresses of members that an operator gives to running nodes.

use std::time::Duration;

use aspen_core::{Caller, ClientRequest, ControlError, ControlRequest, NodeRecord, runtime};
use aspen_net::PeerAddress;
use futures_util::future::{join, join_all};

use crate::base::core::Core;
use crate::base::peers::remote;

/// How long to wait for the connection: less than a client waits for one answer. It asks again.
const CONNECT_WAIT: Duration = Duration::from_secs(2);

const CHECK_EVERY: Duration = Duration::from_millis(50);

/// Lets this node, and those that it reaches, look for a member at more addresses.
pub(crate) async fn connect(
    core: &Core,
    caller: Caller,
    peer: NodeRecord,
) -> Result<(), ControlError> {
    check_member(core, &peer)?;
    core.links.look_also_at(&[PeerAddress::from(&peer)]);
    if core.is_other_node(caller) {
        return Ok(());
    }
    let request = ClientRequest::Control(ControlRequest::ConnectPeer { peer: peer.clone() });
    let others = core.nodes_to_ask(caller).into_iter();
    let told = join_all(others.map(|node| remote::ask(core, node, request.clone())));
    let connected = runtime::timeout(CONNECT_WAIT, async {
        while !core.links.peer_online(peer.id) {
            runtime::sleep(CHECK_EVERY).await;
        }
    });
    join(told, connected).await.1.map_err(|_| {
        let (id, addresses) = (peer.id, peer.addresses.join(" "));
        ControlError::Unavailable(format!("node {id} does not answer at {addresses} yet"))
    })
}

fn check_member(core: &Core, peer: &NodeRecord) -> Result<(), ControlError> {
    let id = peer.id;
    Err(ControlError::Invalid(match core.directory.node(id) {
        Some(known) if known.endpoint == peer.endpoint => return Ok(()),
        Some(known) => format!("node {id} has the key {}", known.endpoint),
        None => format!("node {id} is not a member; a new node joins with `aspen-node --peer`"),
    }))
}
