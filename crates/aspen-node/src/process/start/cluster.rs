//! Choice of the node's cluster: that of its directory, a new one, or one that it joins.

use std::time::Duration;

use aspen_core::{ClusterId, JoinOptions, JoinRequest, runtime};
use aspen_net::{PeerAddress, Ticket};
use aspen_storage::RedbLogStore;
use futures_util::future::join_all;

use super::ticket_file::{await_ticket, read_ticket};
use super::{init, seeds};
use crate::base::peers::join::join_through;
use crate::compose::{Entry, JoinFailure, Links};
use crate::disk::data_dir::{DataDir, Stage};
use crate::process::config::Config;
use crate::process::error::StartError;

/// How long a node that is to bootstrap a cluster looks for an existing one.
const SEARCH_TIME: Duration = Duration::from_secs(5);

/// Enters the cluster, durably. With `replace_lost`, the directory may get another node id.
pub(super) async fn enter(
    config: &Config,
    dir: &mut DataDir,
    log: &RedbLogStore,
    links: &dyn Links,
) -> Result<Entry, StartError> {
    let others = config.peer.0.iter().filter(|peer| peer.id.get() != config.id);
    let peers: Vec<PeerAddress> = others.map(PeerAddress::from).collect();
    links.look_also_at(&peers);
    if let Some(cluster) = dir.identity().cluster {
        return resume(config, dir, links, cluster).await;
    }
    let Some(entry) = (Search { config, links, peers }).join(dir).await? else {
        let cluster = ClusterId::new(runtime::random_bytes());
        // Before any group exists: a crash from here on is continued by the next start.
        dir.enter(cluster, Stage::Founding)?;
        tracing::info!(%cluster, "starting a new cluster");
        return Ok(Entry { cluster, nodes: vec![links.record()] });
    };
    let own = links.record();
    let node = entry.nodes.iter().find(|it| it.endpoint == own.endpoint).map_or(own.id, |it| it.id);
    // The identity last: a member does not join again, and must have its log and know its peers.
    log.stamp(entry.cluster, node).await?;
    DataDir::save_peers(&dir.peers_file(), &entry.nodes)?;
    dir.join_as(node, entry.cluster)?;
    tracing::info!(cluster = %entry.cluster, %node, nodes = entry.nodes.len(), "joined");
    Ok(entry)
}

/// The search of an empty node for its cluster.
struct Search<'a> {
    config: &'a Config,
    links: &'a dyn Links,
    peers: Vec<PeerAddress>,
}

impl Search<'_> {
    /// Joins a cluster, or returns `None` if the node is to bootstrap one.
    async fn join(&self, dir: &DataDir) -> Result<Option<Entry>, StartError> {
        if let Some(ticket) = ticket(self.config).await? {
            return self.ask(&ticket.peers, Some(ticket.cluster)).await.map(Some);
        }
        if !self.config.bootstrap {
            tokio::select! {
                biased;
                joined = self.wait_and_join() => return joined.map(Some),
                () = init::requested(dir.path()) => {}
            }
        }
        let Some((peers, cluster)) = self.existing_cluster().await else { return Ok(None) };
        tracing::warn!("the cluster already exists, so `bootstrap` is ignored");
        self.ask(&peers, cluster).await.map(Some)
    }

    async fn wait_and_join(&self) -> Result<Entry, StartError> {
        let hint =
            || tracing::info!("if there is no cluster yet, run `aspen-node init` on one node");
        if !self.peers.is_empty() || self.config.seeds.is_some() {
            hint();
            return self.ask(&self.peers, None).await;
        }
        #[cfg(feature = "discovery")]
        if self.config.discover == crate::process::config::DiscoverSetting::Lan {
            hint();
            let found = super::discovery::find_cluster(self.config, timeout(self.config)).await?;
            return self.ask(&found.peers, Some(found.cluster)).await;
        }
        Err(StartError::NoCluster)
    }

    /// Returns nodes of a cluster that a seed, a configured peer or discovery finds. A first node
    /// that has lost its volume must not start a second cluster beside it.
    async fn existing_cluster(&self) -> Option<(Vec<PeerAddress>, Option<ClusterId>)> {
        let request = JoinRequest::new(self.links.record(), None);
        // Only members respond, whatever they say.
        let ask = |peer| self.links.join(peer, request.clone(), SEARCH_TIME);
        if !self.seed_members().await.is_empty()
            || join_all(self.peers.iter().map(ask)).await.iter().any(Result::is_ok)
        {
            return Some((self.peers.clone(), None));
        }
        #[cfg(feature = "discovery")]
        if self.config.discover == crate::process::config::DiscoverSetting::Lan {
            let found = super::discovery::find_cluster(self.config, SEARCH_TIME).await.ok()?;
            return Some((found.peers, Some(found.cluster)));
        }
        None
    }

    async fn seed_members(&self) -> Vec<PeerAddress> {
        seeds::find_members(self.config.seeds.as_deref().unwrap_or_default()).await
    }

    /// Asks the seeds' members and `peers` for admission. Without a `cluster`, any is accepted.
    async fn ask(
        &self,
        peers: &[PeerAddress],
        cluster: Option<ClusterId>,
    ) -> Result<Entry, StartError> {
        tracing::info!(cluster = cluster.map(tracing::field::display), "joining");
        let options = JoinOptions::current().with_empty_log();
        let options = if self.config.replace_lost { options.replacing_lost() } else { options };
        let request = JoinRequest { node: self.links.record(), cluster, options };
        let find_peers =
            || async { self.seed_members().await.into_iter().chain(peers.to_vec()).collect() };
        Ok(join_through(self.links, find_peers, &request, timeout(self.config)).await?)
    }
}

/// A node that has a cluster stays in it; a ticket of another cluster is an error. A ticket of the
/// same cluster tells the current addresses of its nodes.
async fn resume(
    config: &Config,
    dir: &DataDir,
    links: &dyn Links,
    cluster: ClusterId,
) -> Result<Entry, StartError> {
    if let Some(mut ticket) = ticket_if_present(config).await? {
        dir.require_cluster(ticket.cluster)?;
        // What was given by hand is the newer.
        ticket.peers.retain(|it| config.peer.0.iter().all(|peer| peer.endpoint != it.endpoint));
        links.look_also_at(&ticket.peers);
    }
    tracing::info!(%cluster, "continuing in the cluster that the data directory belongs to");
    let own = links.record();
    let others = dir.peers().into_iter().filter(|node| node.id != own.id);
    Ok(Entry { cluster, nodes: others.chain([own.clone()]).collect() })
}

/// Returns the nodes that the settings name. They may have joined while this one was away.
pub(super) async fn configured_peers(config: &Config) -> Result<Vec<PeerAddress>, StartError> {
    let in_ticket = ticket_if_present(config).await?.into_iter().flat_map(|ticket| ticket.peers);
    Ok(config.peer.0.iter().map(PeerAddress::from).chain(in_ticket).collect())
}

async fn ticket_if_present(config: &Config) -> Result<Option<Ticket>, StartError> {
    Ok(match (&config.join, &config.join_file) {
        (Some(text), _) => Some(parse(text)?),
        // The file was for the first start and may be gone.
        (None, Some(path)) => read_ticket(path).await.ok(),
        (None, None) => None,
    })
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
