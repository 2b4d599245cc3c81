//! Data directory of a node: its owner, its lock and the places of its files.

mod atomic_file;
mod baseline;
mod error;
mod identity;
mod lock;
mod privacy;
mod removed_groups;
mod state_options;
#[cfg(test)]
mod tests;

use std::fs::File;
use std::io::ErrorKind;
use std::net::SocketAddr;
use std::os::unix::fs::DirBuilderExt;
use std::path::{Path, PathBuf};

use aspen_core::{ClusterId, GroupId, NodeId, NodeRecord, Revision};
use aspen_storage::own_files::{OpenedPath, reserve_standard_streams};

pub(crate) use atomic_file::{write_atomically, write_json};
pub use error::DataDirError;
pub(crate) use identity::{Identity, Stage};
use lock::DirLock;
pub(crate) use removed_groups::RemovedGroups;
pub(crate) use state_options::{sibling_count, state_options};

/// The name of the log's file.
pub(crate) const LOG_FILE: &str = "log.redb";

/// The directory of a group's state in a data directory.
pub(crate) fn group_dir(dir: &Path, group: GroupId) -> PathBuf {
    dir.join(group.to_string())
}

/// A locked data directory. No other process can open it until it is dropped.
#[derive(Debug)]
pub(crate) struct DataDir {
    path: PathBuf,
    /// Check it before changing a file, because the path may name another directory by now.
    pub(crate) opened: OpenedPath,
    identity: Identity,
    _lock: DirLock,
}

impl DataDir {
    /// Creates or opens the directory of a node.
    pub(crate) fn open(path: &Path, node: NodeId) -> Result<Self, DataDirError> {
        reserve_standard_streams();
        create(path)?;
        // The working directory and symbolic links may change while the node runs.
        let resolved = path.canonicalize().map_err(|error| DataDirError::io(path, &error))?;
        let opened = OpenedPath::new(&resolved).map_err(|error| DataDirError::io(path, &error))?;
        let lock = DirLock::acquire(path)?;
        let identity = match Identity::load(path)? {
            Some(identity) if identity.node != node => {
                return Err(DataDirError::OtherNode {
                    path: path.to_owned(),
                    found: identity.node,
                    wanted: node,
                });
            }
            Some(identity) => identity,
            None => Identity::create(path, node)?,
        };
        privacy::close_to_others(path)?;
        // An earlier process may have failed to sync a name that this one is about to trust.
        let sync = |dir: &Path| File::open(dir)?.sync_all();
        sync(&resolved).map_err(|error| DataDirError::io(path, &error))?;
        if identity.cluster.is_none() {
            // The parents need not be readable.
            resolved.ancestors().skip(1).take_while(|dir| sync(dir).is_ok()).for_each(drop);
        }
        Ok(Self { path: resolved, opened, identity, _lock: lock })
    }

    /// Opens an existing directory, whichever node it belongs to.
    pub(crate) fn open_existing(path: &Path) -> Result<Self, DataDirError> {
        let identity =
            Identity::load(path)?.ok_or_else(|| DataDirError::NoNode { path: path.to_owned() })?;
        Self::open(path, identity.node)
    }

    /// Fails unless a directory belongs to a cluster. Creates nothing, since the path may now lead
    /// below the mount point of an unmounted volume.
    pub(crate) fn require_member(path: &Path, cluster: ClusterId) -> Result<(), DataDirError> {
        if Identity::load(path)?.is_some_and(|identity| identity.cluster == Some(cluster)) {
            return Ok(());
        }
        let detail = format!(
            "it no longer holds the data of cluster {cluster}, which this process has served; \
             mount or restore the directory, or restart the process to use it as it is"
        );
        Err(DataDirError::Io { path: path.to_owned(), detail })
    }

    /// The node and cluster that the directory belongs to.
    pub(crate) fn identity(&self) -> &Identity {
        &self.identity
    }

    /// Binds the directory to a cluster, durably.
    pub(crate) fn enter(&mut self, cluster: ClusterId, stage: Stage) -> Result<(), DataDirError> {
        self.require_cluster(cluster)?;
        self.become_identity(Identity {
            cluster: Some(cluster),
            stage,
            replaces: None,
            above: None,
            ..self.identity.clone()
        })
    }

    /// Makes a new directory a member of a cluster, under the id that the cluster has given it.
    pub(crate) fn join_as(&mut self, node: NodeId, cluster: ClusterId) -> Result<(), DataDirError> {
        let (cluster, stage) = (Some(cluster), Stage::Member);
        self.become_identity(Identity { node, cluster, stage, ..self.identity.clone() })
    }

    /// Begins to leave the directory's cluster for a new one, durably. From here on no node starts
    /// in it, until [`DataDir::enter`] completes that. A rerun finds `above` again.
    pub(crate) fn begin_recovery(
        &mut self,
        next: ClusterId,
        above: Option<Revision>,
    ) -> Result<(), DataDirError> {
        self.require_baseline()?;
        self.become_identity(Identity {
            cluster: Some(next),
            stage: Stage::Recovering,
            replaces: self.identity.replaces.or(self.identity.cluster),
            above,
            ..self.identity.clone()
        })
    }

    fn become_identity(&mut self, next: Identity) -> Result<(), DataDirError> {
        self.opened.check().map_err(|error| DataDirError::io(&self.path, &error))?;
        next.save(&self.path)?;
        self.identity = next;
        Ok(())
    }

    /// Removes the files that name the cluster's nodes.
    pub(crate) fn forget_peers(&self) -> Result<(), DataDirError> {
        for path in [self.peers_file(), self.acquaintances_file(), self.ticket_file()] {
            match std::fs::remove_file(&path) {
                Err(error) if error.kind() != ErrorKind::NotFound => {
                    return Err(DataDirError::io(&path, &error));
                }
                _ => {}
            }
        }
        Ok(())
    }

    /// Fails when the directory belongs to another cluster.
    pub(crate) fn require_cluster(&self, cluster: ClusterId) -> Result<(), DataDirError> {
        match self.identity.cluster {
            Some(found) if found != cluster => {
                Err(DataDirError::OtherCluster { path: self.path.clone(), found, wanted: cluster })
            }
            _ => Ok(()),
        }
    }

    /// The Raft log of all groups.
    pub(crate) fn log_file(&self) -> PathBuf {
        self.path.join(LOG_FILE)
    }

    /// The state of one group.
    pub(crate) fn group_dir(&self, group: GroupId) -> PathBuf {
        group_dir(&self.path, group)
    }

    /// The states of groups that are being removed.
    pub(crate) fn removed_groups(&self) -> RemovedGroups {
        RemovedGroups::new(&self.path)
    }

    /// The node's secret key.
    pub(crate) fn secret_key_file(&self) -> PathBuf {
        self.path.join("secret.key")
    }

    /// The ticket for clients.
    pub(crate) fn ticket_file(&self) -> PathBuf {
        self.path.join("ticket")
    }

    /// The directory itself.
    pub(crate) fn path(&self) -> &Path {
        &self.path
    }

    /// The address to bind: the configured one, with the port of the last run when the system is
    /// to choose, so that what peers and tickets hold stays true over a restart.
    pub(crate) fn listen_address(&self, configured: SocketAddr) -> SocketAddr {
        let text = std::fs::read_to_string(self.listen_file()).unwrap_or_default();
        match text.trim().parse::<SocketAddr>() {
            Ok(last) if configured.port() == 0 && last.ip() == configured.ip() => last,
            _ => configured,
        }
    }

    /// Keeps the bound address for the next run.
    pub(crate) fn save_listen_address(&self, bound: SocketAddr) -> Result<(), DataDirError> {
        write_atomically(&self.listen_file(), bound.to_string().as_bytes())
    }

    /// The peers known in the last run; none when the file is missing or unreadable, since it only
    /// saves time.
    pub(crate) fn peers(&self) -> Vec<NodeRecord> {
        let text = std::fs::read_to_string(self.peers_file()).unwrap_or_default();
        serde_json::from_str(&text).unwrap_or_default()
    }

    /// Keeps the known peers for the next run: a node that has joined and crashes before anyone
    /// contacted it finds the cluster again through them.
    pub(crate) fn save_peers(path: &Path, peers: &[NodeRecord]) -> Result<(), DataDirError> {
        write_json(path, &peers)
    }

    /// Where [`DataDir::save_peers`] writes.
    pub(crate) fn peers_file(&self) -> PathBuf {
        self.path.join("peers.json")
    }

    /// The recent starts of this directory.
    pub(crate) fn lineage_file(&self) -> PathBuf {
        self.path.join("starts.json")
    }

    /// The latest start of each peer.
    pub(crate) fn acquaintances_file(&self) -> PathBuf {
        self.path.join("peer-starts.json")
    }

    fn listen_file(&self) -> PathBuf {
        self.path.join("listen")
    }
}

fn create(path: &Path) -> Result<(), DataDirError> {
    std::fs::DirBuilder::new()
        .recursive(true)
        .mode(0o700)
        .create(path)
        .map_err(|error| DataDirError::io(path, &error))
}
