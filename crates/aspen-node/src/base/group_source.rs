//! Source of the logs and state machines of a node's groups.

use std::path::PathBuf;
use std::sync::Arc;

use aspen_core::GroupId;
use aspen_core::request::integrity::Quarantine;
use aspen_raft::{Group, OpenError, RaftHost};
use aspen_storage::{GroupLog, StateMachine};
use async_trait::async_trait;

/// One group of a node.
pub struct GroupParts {
    /// The group.
    pub group: GroupId,
    /// Its part of the log.
    pub log: Arc<dyn GroupLog>,
    /// Its state.
    pub state: Arc<dyn StateMachine>,
}

/// Opens the logs and state machines of a node's groups. The topology decides which groups a node
/// holds, so they come and go while it runs.
#[async_trait]
pub trait GroupSource: Send + Sync + 'static {
    /// Opens the node's part of a group: new, or as it was left. A node that holds many shards
    /// shares its memory among them: `shards` is how many there are to be.
    ///
    /// # Errors
    /// When the files cannot be used.
    async fn open(&self, group: GroupId, shards: usize) -> Result<GroupParts, OpenError>;

    /// Closes what was opened of a group whose replica has stopped. What it holds stays on disk.
    async fn close(&self, group: GroupId);

    /// Closes a group whose replica has stopped, and gives its space back: nobody will ask this
    /// replica again.
    async fn remove(&self, group: GroupId);

    /// Returns the damage for which [`GroupSource::open`] last failed, if that was the reason. The
    /// node then starts without the replica and rebuilds it.
    fn damage(&self, group: GroupId) -> Option<String>;

    /// Returns the log of a closed group and the directory of its SQLite state, for a rebuild, or
    /// `None` if the state cannot be rebuilt.
    async fn files(&self, group: GroupId) -> Option<(Arc<dyn GroupLog>, PathBuf)>;

    /// Returns how many bytes of log entries all groups together may keep in memory, or `None` if
    /// only each group has a limit.
    fn entry_bytes_max(&self) -> Option<usize>;

    /// Returns how many leases of all groups together fit into memory, if that is limited.
    #[doc(hidden)]
    fn leases_max(&self) -> Option<usize>;
}

/// Opens one group, or quarantines it if it is damaged.
pub(crate) async fn open_group(
    host: &RaftHost,
    source: &dyn GroupSource,
    group: GroupId,
    shards: usize,
) -> Result<Arc<Group>, OpenError> {
    let GroupParts { group, log, state } = source.open(group, shards).await.inspect_err(|_| {
        if let Some(reason) = source.damage(group) {
            tracing::error!(%group, reason, "a damaged replica is quarantined");
            host.quarantine(Quarantine { group, reason, blocked_by: None });
        }
    })?;
    host.open_group(group, log, state).await
}
