//! Comparison of a group's replicas, and the repair of one whose state is damaged.

pub(crate) mod compare;
pub(crate) mod digest_round;
pub(crate) mod dispute;
pub(crate) mod fetch;
pub(crate) mod snapshot_files;

use std::time::Duration;

use aspen_core::runtime::progress::Progress;
use aspen_core::{GroupId, Lane, NodeId, PeerRequest, Transport};
use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::peers::message::{self, MessageKind};

/// How long a peer may take to respond. Neither a digest nor a snapshot is computed in a call.
const CALL_TIMEOUT: Duration = Duration::from_secs(10);

/// The pause between two questions to a peer that is still working.
const POLL_INTERVAL: Duration = Duration::from_millis(100);

async fn call<A: DeserializeOwned>(
    transport: &dyn Transport,
    (node, group): (NodeId, GroupId),
    kind: MessageKind,
    question: &impl Serialize,
) -> Result<A, String> {
    let payload = message::encode(question).map_err(|error| error.to_string())?;
    let request = PeerRequest { group, kind: kind as u8, payload };
    let answer =
        transport.transfer(node, Lane::Bulk, request, CALL_TIMEOUT, &Progress::default()).await;
    message::decode(&answer.map_err(|error| error.to_string())?).map_err(|error| error.to_string())
}
