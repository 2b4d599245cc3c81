//! Errors of a recovery.

use std::path::PathBuf;

use aspen_core::NodeId;

use crate::process::error::StartError;

/// A node that cannot be recovered, or need not be.
#[derive(Debug, thiserror::Error)]
pub enum RecoveryError {
    /// Its files cannot be used, or another process uses them.
    #[error(transparent)]
    Files(#[from] StartError),
    /// It has not been a member of a cluster yet.
    #[error(
        "the node in {} has not joined a cluster yet, so there is nothing to recover; start it",
        path.display()
    )]
    NoMember {
        /// The directory.
        path: PathBuf,
    },
    /// It can serve alone.
    #[error("node {node} is the only voter of all its groups and needs no recovery; start it")]
    NotNeeded {
        /// The node.
        node: NodeId,
    },
    /// It does not know the cluster's nodes and shards.
    #[error("this node cannot be recovered, since its registry {detail}; recover another node")]
    Registry {
        /// What is wrong with it.
        detail: String,
    },
}
