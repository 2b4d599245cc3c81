//! Connections to the leader.

use crate::node::SECRET;
use crate::options::Options;
use hiqlite::{Client, Error};
use std::time::Duration;

/// The pause between the attempts of a probe.
const PAUSE: Duration = Duration::from_millis(100);

/// Waits for a leader and connects to it.
pub async fn connect(endpoints: &[String]) -> Result<Client, Error> {
    // Without `tls_no_verify` the client loads the system's certificates, even without TLS.
    let (tls, tls_no_verify, with_proxy) = (false, true, false);
    Client::remote(endpoints.to_vec(), tls, tls_no_verify, SECRET.into(), with_proxy, None).await
}

/// Returns one client per closed loop; loops share connections.
pub async fn open(options: &Options) -> Result<impl Iterator<Item = Client> + use<>, Error> {
    let Options { endpoints, clients, .. } = options;
    let mut connections = Vec::new();
    for _ in 0..options.connections_for(*clients) {
        connections.push(connect(endpoints).await?);
    }
    Ok(connections.into_iter().cycle().take(*clients))
}

/// Waits until the cluster is complete. The caller limits the time.
///
/// The first node serves alone before the others join, so a successful read is not enough.
pub async fn probe(endpoints: &[String]) -> Result<(), Error> {
    let client = connect(endpoints).await?;
    while !is_complete(&client, endpoints.len()).await.unwrap_or(false) {
        tokio::time::sleep(PAUSE).await;
    }
    Ok(())
}

async fn is_complete(client: &Client, nodes: usize) -> Result<bool, Error> {
    let metrics = client.metrics_db().await?;
    client.query_consistent("SELECT 1", Vec::new()).await?;
    let configurations = metrics.membership_config.membership().get_joint_config();
    Ok(configurations.iter().all(|voters| voters.len() == nodes))
}
