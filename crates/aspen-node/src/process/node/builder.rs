//! Builder of a node inside a program.

use std::net::SocketAddr;
use std::path::PathBuf;

use aspen_core::ClusterId;

use super::Node;
use crate::process::config::{Config, ReachSetting, SecretText};
use crate::process::error::StartError;
use crate::process::start::{Firewall, NetworkMode};

/// What a program says about a node before it starts; the rest has defaults, as in [`Config`].
///
/// ```no_run
/// # async fn example() -> Result<(), Box<dyn std::error::Error>> {
/// use aspen_core::{Key, KeyValueStore, Value};
/// use aspen_node::NodeBuilder;
///
/// let node = NodeBuilder::new(1, "/var/lib/example").cookie("secret").bootstrap().start().await?;
/// node.store().set(Key::try_from("greeting")?, Value::try_from("hello")?).await?;
/// node.shutdown().await;
/// # Ok(())
/// # }
/// ```
#[derive(Clone, Debug)]
pub struct NodeBuilder {
    pub(crate) config: Config,
    pub(crate) network: NetworkMode,
    pub(crate) resumes: Option<ClusterId>,
}

impl NodeBuilder {
    /// A node with an id, 1 or more, and a data directory of its own.
    pub fn new(id: u64, dir: impl Into<PathBuf>) -> Self {
        Self::from(Config { id, dir: dir.into(), ..Config::default() })
    }

    /// The cluster's shared secret; required.
    #[must_use]
    pub fn cookie(mut self, cookie: impl Into<String>) -> Self {
        self.config.cookie = SecretText::new(cookie);
        self
    }

    /// Where to listen; by default on loopback, at a port that the system chooses once.
    #[must_use]
    pub fn listen(mut self, address: SocketAddr) -> Self {
        self.config.listen = address;
        self
    }

    /// Who can reach the node; by default only this machine.
    #[must_use]
    pub fn reach(mut self, reach: ReachSetting) -> Self {
        self.config.reach = reach;
        self
    }

    /// Start a new cluster when the directory is empty.
    #[must_use]
    pub fn bootstrap(mut self) -> Self {
        self.config.bootstrap = true;
        self
    }

    /// How many shards the new cluster has, 1 to 256; by default one.
    #[must_use]
    pub fn shards(mut self, count: u16) -> Self {
        self.config.shards = Some(count);
        self
    }

    /// On how many nodes the new cluster keeps each shard: 1, 3 or 5; by default 3.
    #[must_use]
    pub fn replication(mut self, replicas: u8) -> Self {
        self.config.replication = Some(replicas);
        self
    }

    /// Join the ticket's cluster when the directory is empty.
    #[must_use]
    pub fn join(mut self, ticket: impl Into<String>) -> Self {
        self.config.join = Some(ticket.into());
        self
    }

    /// Announce the node on the local network and find the others there, so that it joins without
    /// a ticket. A node that would listen on loopback listens on all addresses.
    #[cfg(feature = "discovery")]
    #[must_use]
    pub fn discover_lan(mut self) -> Self {
        self.config.discover = crate::process::config::DiscoverSetting::Lan;
        if self.config.reach == ReachSetting::Loopback {
            self.config.reach = ReachSetting::Lan;
        }
        if self.config.listen.ip().is_loopback() {
            self.config.listen.set_ip(std::net::Ipv4Addr::UNSPECIFIED.into());
        }
        self
    }

    /// Serve `/health`, `/ready` and `/metrics` there.
    #[must_use]
    pub fn ops_listen(mut self, address: SocketAddr) -> Self {
        self.config.ops_listen = Some(address);
        self
    }

    /// Opens no socket and needs no cookie. Only [`Node::client`] and [`Node::store`] reach such a
    /// node, and it must be the only one of its cluster. It can be restarted with a network later.
    #[must_use]
    pub fn offline(self) -> Self {
        Self { network: NetworkMode::Offline, ..self }
    }

    /// Like [`NodeBuilder::offline`], but also accepts clients on a free loopback port. The cookie
    /// is random, so no node can join, and tickets are valid only until the node stops.
    #[must_use]
    pub fn private(self) -> Self {
        Self { network: NetworkMode::Private, ..self }
    }

    /// Passes messages to other nodes through a firewall, with which tests create partitions.
    /// Such a node also frees its port at shutdown while clones of its client still exist.
    #[must_use]
    pub fn firewall(self, firewall: &Firewall) -> Self {
        Self { network: NetworkMode::Filtered(firewall.clone()), ..self }
    }

    /// Starts only if the directory belongs to this cluster, and never founds or joins one. Use it
    /// to restart a node that has [failed](Node::failed), because its volume may be unmounted by
    /// then. The error [may pass](StartError::may_pass).
    #[must_use]
    pub fn resume(self, cluster: ClusterId) -> Self {
        Self { resumes: Some(cluster), ..self }
    }

    /// Sets any other field of [`Config`].
    #[must_use]
    pub fn configure(mut self, change: impl FnOnce(&mut Config)) -> Self {
        change(&mut self.config);
        self
    }

    /// Starts the node.
    ///
    /// # Errors
    /// See [`StartError`].
    pub async fn start(self) -> Result<Node, StartError> {
        Node::start_with(self, None).await
    }
}

impl From<Config> for NodeBuilder {
    fn from(config: Config) -> Self {
        Self { config, network: NetworkMode::Open, resumes: None }
    }
}
