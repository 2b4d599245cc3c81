//! Asking a snapshot's source about a dispute, which a lagging or closed replica cannot learn of.

use std::io;

use aspen_core::{GroupId, Lane, NodeId, PeerRequest, Transport};

use super::CALL_TIMEOUT;
use super::snapshot_files::{RepairMessage, RepairReply};
use crate::peers::message::{self, MessageKind};

/// Returns whether a node's replica is disputed.
pub(crate) async fn is_disputed_on(
    transport: &dyn Transport,
    node: NodeId,
    group: GroupId,
) -> io::Result<bool> {
    let payload = message::encode(&RepairMessage::IsDisputed).map_err(io::Error::other)?;
    let request = PeerRequest { group, kind: MessageKind::Repair as u8, payload };
    let reply = transport.call(node, Lane::Bulk, request, CALL_TIMEOUT).await;
    let reply = reply.map_err(io::Error::other)?;
    Ok(matches!(message::decode(&reply).map_err(io::Error::other)?, RepairReply::Disputed(true)))
}
