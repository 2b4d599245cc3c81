//! Identity of the node that a data directory belongs to: `identity.json`.

use std::io::ErrorKind;
use std::path::{Path, PathBuf};

use aspen_core::capability::Capabilities;
use aspen_core::{ClusterId, NodeId, Revision, runtime};
use serde::{Deserialize, Serialize};

use super::{DataDirError, write_json};

/// The format of the file. Earlier ones lack some of the optional fields.
const FORMAT: u64 = 3;

/// The progress of a node's entry into its cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub(crate) enum Stage {
    /// It belongs to no cluster.
    New,
    /// It starts a cluster and may have been interrupted: groups without members still have to get
    /// this node as their first.
    Founding,
    /// It belongs to a running cluster. A group found empty is filled by its peers, never started
    /// again: that would create a second, diverging group.
    Member,
    /// It leaves a cluster that has lost its majority, to become the first node of another. Until
    /// that is complete, its files belong to neither, and it must not start.
    Recovering,
}

/// A directory's owner.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Identity {
    /// The node.
    pub(crate) node: NodeId,
    /// Its cluster, once known.
    pub(crate) cluster: Option<ClusterId>,
    /// Its progress.
    pub(crate) stage: Stage,
    /// The cluster that it leaves while it is recovered.
    pub(crate) replaces: Option<ClusterId>,
    /// The revision above which that recovery continues, if one was given.
    pub(crate) above: Option<Revision>,
    /// When the directory was made, in Unix milliseconds.
    pub(crate) created_ms: u64,
    /// The capabilities that a binary needs to open the directory.
    pub(crate) capabilities: Capabilities,
}

/// The file, in JSON. The cluster is in hexadecimal for people who compare it with a ticket.
#[derive(Serialize, Deserialize)]
struct StoredIdentity {
    format: u64,
    node: u64,
    cluster: Option<String>,
    stage: Stage,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    replaces: Option<String>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    above: Option<u64>,
    created_ms: u64,
    #[serde(default)]
    capabilities: Capabilities,
}

/// The field that every version of the file has.
#[derive(Deserialize)]
struct StoredFormat {
    format: u64,
}

impl Identity {
    /// Reads the identity; `None` in a directory that was never a node's.
    pub(crate) fn load(dir: &Path) -> Result<Option<Self>, DataDirError> {
        let path = file(dir);
        match std::fs::read(&path) {
            Ok(bytes) => Self::decode(dir, &path, &bytes).map(Some),
            Err(error) if error.kind() == ErrorKind::NotFound => Ok(None),
            Err(error) => Err(DataDirError::io(&path, &error)),
        }
    }

    /// Makes a new directory a node's own.
    pub(crate) fn create(dir: &Path, node: NodeId) -> Result<Self, DataDirError> {
        if dir.join("log.redb").exists() {
            return Err(DataDirError::NoIdentity { path: dir.to_owned() });
        }
        let identity = Self {
            node,
            cluster: None,
            stage: Stage::New,
            replaces: None,
            above: None,
            created_ms: runtime::unix_time_ms(),
            capabilities: Capabilities::baseline(),
        };
        identity.save(dir)?;
        Ok(identity)
    }

    /// Adds to the capabilities that the directory of a running node requires, durably.
    pub(crate) fn require(dir: &Path, enabled: &Capabilities) -> Result<(), DataDirError> {
        let missing = || DataDirError::NoIdentity { path: dir.to_owned() };
        let identity = Self::load(dir)?.ok_or_else(missing)?;
        let capabilities = identity.capabilities.union(enabled);
        if capabilities == identity.capabilities {
            // The last attempt may have failed at this step.
            let synced = std::fs::File::open(dir).and_then(|dir| dir.sync_all());
            return synced.map_err(|error| DataDirError::io(dir, &error));
        }
        Self { capabilities, ..identity }.save(dir)
    }

    /// Writes the identity, durably.
    pub(crate) fn save(&self, dir: &Path) -> Result<(), DataDirError> {
        let stored = StoredIdentity {
            format: FORMAT,
            node: self.node.get(),
            cluster: self.cluster.map(|cluster| cluster.to_string()),
            stage: self.stage,
            replaces: self.replaces.map(|cluster| cluster.to_string()),
            above: self.above.map(Revision::get),
            created_ms: self.created_ms,
            capabilities: self.capabilities.clone(),
        };
        write_json(&file(dir), &stored)
    }

    fn decode(dir: &Path, path: &Path, bytes: &[u8]) -> Result<Self, DataDirError> {
        let damaged = |detail: String| DataDirError::Damaged { path: path.to_owned(), detail };
        let StoredFormat { format } =
            serde_json::from_slice(bytes).map_err(|error| damaged(error.to_string()))?;
        if format > FORMAT {
            return Err(DataDirError::NewerFormat {
                path: dir.to_owned(),
                found: format,
                known: FORMAT,
            });
        }
        let stored: StoredIdentity =
            serde_json::from_slice(bytes).map_err(|error| damaged(error.to_string()))?;
        let lacking = stored.capabilities.without(&Capabilities::supported());
        if !lacking.is_empty() {
            let detail = format!(
                "the cluster has enabled {lacking}, which this version does not support; a node \
                 cannot be downgraded after an upgrade is finished, so start the newer version"
            );
            return Err(DataDirError::Io { path: dir.to_owned(), detail });
        }
        let cluster_of = |hex: Option<String>, field: &str| match hex {
            Some(hex) => match ClusterId::from_hex(&hex) {
                Some(cluster) => Ok(Some(cluster)),
                None => Err(damaged(format!("`{field}` is not a cluster id"))),
            },
            None => Ok(None),
        };
        let identity = Self {
            node: NodeId::new(stored.node),
            cluster: cluster_of(stored.cluster, "cluster")?,
            stage: stored.stage,
            replaces: cluster_of(stored.replaces, "replaces")?,
            above: stored.above.map(Revision::new),
            created_ms: stored.created_ms,
            capabilities: stored.capabilities,
        };
        match identity.is_consistent() {
            true => Ok(identity),
            false => Err(damaged("its fields contradict each other".to_owned())),
        }
    }

    /// Whether a file that names this cluster and node, or neither yet, belongs to the directory.
    pub(crate) fn owns(&self, cluster: Option<ClusterId>, node: Option<NodeId>) -> bool {
        node.is_none_or(|node| node == self.node)
            && (cluster.is_none() || [self.cluster, self.replaces].contains(&cluster))
    }

    fn is_consistent(&self) -> bool {
        self.node.get() != 0
            && self.cluster.is_none() == (self.stage == Stage::New)
            && self.replaces.is_some() == (self.stage == Stage::Recovering)
    }
}

fn file(dir: &Path) -> PathBuf {
    dir.join("identity.json")
}
