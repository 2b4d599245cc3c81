//! Choice of the node's cluster: that of its directory, a new one, or one that it joins.

use std::time::Duration;

use aspen_core::{ClusterId, JoinRequest, runtime};
use aspen_net::{PeerAddress, Ticket};
use futures_util::future::join_all;

use super::ticket_file::{await_ticket, read_ticket};
use crate::compose::{Entry, JoinFailure, Links};
use crate::data_dir::{DataDir, Stage};
use crate::join::join_through;
use crate::{Config, StartError};

/// How long a node that is to bootstrap a cluster looks for an existing one.
const SEARCH_TIME: Duration = Duration::from_secs(5);

/// Enters the cluster, durably.
pub(super) async fn enter(
    config: &Config,
    dir: &mut DataDir,
    links: &dyn Links,
) -> Result<Entry, StartError> {
    let others = config.peer.0.iter().filter(|peer| peer.id.get() != config.id);
    let peers: Vec<PeerAddress> = others.map(PeerAddress::from).collect();
    links.look_also_at(&peers);
    if let Some(cluster) = dir.identity().cluster {
        return resume(config, dir, links, cluster).await;
    }
    match ticket(config).await? {
        Some(ticket) => join(config, dir, links, &ticket.peers, Some(ticket.cluster)).await,
        None if config.bootstrap => {
            if let Some((peers, cluster)) = existing_cluster(config, links, &peers).await {
                tracing::warn!("the cluster exists already, so `bootstrap` is ignored");
                return join(config, dir, links, &peers, cluster).await;
            }
            let cluster = ClusterId::new(runtime::random_bytes());
            // Before any group exists: a crash from here on is continued by the next start.
            dir.enter(cluster, Stage::Founding)?;
            tracing::info!(%cluster, "starting a new cluster");
            Ok(Entry { cluster, nodes: vec![links.record()] })
        }
        None if !peers.is_empty() => join(config, dir, links, &peers, None).await,
        #[cfg(feature = "discovery")]
        None if config.discover == crate::DiscoverSetting::Lan => {
            let found = super::discovery::find_cluster(config, timeout(config)).await?;
            join(config, dir, links, &found.peers, Some(found.cluster)).await
        }
        None => Err(StartError::NoCluster),
    }
}

/// Returns nodes of a cluster that a configured peer or discovery finds. A first node that has lost
/// its volume must not start a second cluster beside it.
async fn existing_cluster(
    #[cfg_attr(not(feature = "discovery"), expect(unused_variables))] config: &Config,
    links: &dyn Links,
    peers: &[PeerAddress],
) -> Option<(Vec<PeerAddress>, Option<ClusterId>)> {
    let request = JoinRequest { node: links.record(), cluster: None };
    // Only members respond, whatever they say.
    let asking = peers.iter().map(|peer| links.join(peer, request.clone(), SEARCH_TIME));
    if join_all(asking).await.iter().any(Result::is_ok) {
        return Some((peers.to_vec(), None));
    }
    #[cfg(feature = "discovery")]
    if config.discover == crate::DiscoverSetting::Lan {
        let found = super::discovery::find_cluster(config, SEARCH_TIME).await.ok()?;
        return Some((found.peers, Some(found.cluster)));
    }
    None
}

/// A node that has a cluster stays in it; a ticket of another cluster is an error. A ticket of the
/// same cluster tells the current addresses of its nodes.
async fn resume(
    config: &Config,
    dir: &DataDir,
    links: &dyn Links,
    cluster: ClusterId,
) -> Result<Entry, StartError> {
    let ticket = match (&config.join, &config.join_file) {
        (Some(text), _) => Some(parse(text)?),
        // The file was for the first start and may be gone.
        (None, Some(path)) => read_ticket(path).await.ok(),
        (None, None) => None,
    };
    if let Some(mut ticket) = ticket {
        dir.require_cluster(ticket.cluster)?;
        // What was given by hand is the newer.
        ticket.peers.retain(|it| config.peer.0.iter().all(|peer| peer.endpoint != it.endpoint));
        links.look_also_at(&ticket.peers);
    }
    tracing::info!(%cluster, "going on in the cluster of the data directory");
    let own = links.record();
    let others = dir.peers().into_iter().filter(|node| node.id != own.id);
    Ok(Entry { cluster, nodes: others.chain([own.clone()]).collect() })
}

async fn join(
    config: &Config,
    dir: &mut DataDir,
    links: &dyn Links,
    peers: &[PeerAddress],
    cluster: Option<ClusterId>,
) -> Result<Entry, StartError> {
    tracing::info!(cluster = cluster.map(tracing::field::display), "joining");
    let Entry { cluster, nodes } = join_through(links, peers, cluster, timeout(config)).await?;
    // The peers first: a node with an identity does not join again, and needs to know its peers.
    DataDir::save_peers(&dir.peers_file(), &nodes)?;
    dir.enter(cluster, Stage::Member)?;
    tracing::info!(%cluster, nodes = nodes.len(), "joined");
    Ok(Entry { cluster, nodes })
}

async fn ticket(config: &Config) -> Result<Option<Ticket>, StartError> {
    match (&config.join, &config.join_file) {
        (Some(text), _) => Ok(Some(parse(text)?)),
        (None, Some(path)) => Ok(Some(await_ticket(path, timeout(config)).await?)),
        (None, None) => Ok(None),
    }
}

fn parse(text: &str) -> Result<Ticket, JoinFailure> {
    text.trim().parse().map_err(|error| JoinFailure::Ticket(format!("{error}")))
}

fn timeout(config: &Config) -> Duration {
    Duration::from_millis(config.join_timeout_ms)
}
