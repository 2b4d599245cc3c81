//! Start of the look-ups that the settings ask for.

use std::sync::Arc;
use std::time::Duration;

use aspen_core::{Rights, runtime};
use aspen_net::discovery::{AddressLookups, DiscoveryError, LanDiscovery, find_on_lan};
use aspen_net::{NodeNet, Ticket};

use super::network::cookie;
use crate::base::peers::join::JoinFailure;
use crate::compose::ComposedNode;
use crate::process::config::{Config, DiscoverSetting, list_items};
use crate::process::error::StartError;

/// Finds the cluster to join on the local network.
pub(super) async fn find_cluster(config: &Config, timeout: Duration) -> Result<Ticket, StartError> {
    tracing::info!("looking for the cluster on the local network");
    let found = find_on_lan(&cookie(config).await?, Rights::Read, timeout).await;
    Ok(found.map_err(|error| JoinFailure::Ticket(error.to_string()))?)
}

/// Starts the look-ups by DNS, pkarr and the DHT.
pub(super) async fn start_lookups(config: &Config, net: Arc<NodeNet>) -> Result<(), StartError> {
    let own_nodes =
        |list| list_items(list).filter(|it| *it != "public").map(str::to_owned).collect();
    let lookups = AddressLookups {
        dns_domain: config.lookup_dns.clone(),
        pkarr_url: config.lookup_pkarr.clone(),
        dht_nodes: config.lookup_dht.as_deref().map(own_nodes),
    };
    // The DHT resolves the names of its first nodes.
    let started: Result<(), DiscoveryError> =
        runtime::spawn_blocking(move || lookups.start(&net)).await?;
    Ok(started.map_err(std::io::Error::other)?)
}

/// Announces a member on the local network for as long as it runs. It serves without that, too.
pub(super) fn announce(config: &Config, net: Arc<NodeNet>, node: &ComposedNode) {
    if config.discover != DiscoverSetting::Lan {
        return;
    }
    node.start_task(LanDiscovery::start_and_run(net, node.cluster()));
}
