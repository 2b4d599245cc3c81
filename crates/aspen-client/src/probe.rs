//! Checks which nodes this machine can reach, and how.

use std::time::Duration;

use aspen_net::{CallError, PeerAddress, PeerPath, Ticket};
use futures_util::future::join_all;

use crate::client::bind;
use crate::{ClientOptions, ConnectError};

/// Connects to these nodes of the ticket's cluster, and returns the path to each, in order. It
/// waits about `timeout` for a direct path before it reports a relayed one or an error.
///
/// # Errors
/// As [`crate::Client::connect_with`].
pub async fn probe_nodes(
    ticket: &Ticket,
    options: &ClientOptions,
    nodes: &[PeerAddress],
    timeout: Duration,
) -> Result<Vec<Result<PeerPath, CallError>>, ConnectError> {
    let net = bind(ticket, options).await?;
    let paths = join_all(nodes.iter().map(|node| net.probe(node, timeout))).await;
    net.close().await;
    Ok(paths)
}
