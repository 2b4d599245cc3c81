//! Bootstrap of a new cluster by its first node.

use std::time::Duration;

use aspen_core::capability::Capabilities;
use aspen_core::{ClusterController, ControlError, ErrorKind, GroupId, runtime};
use aspen_sharding::Topology;
use futures_util::stream::{self, StreamExt, TryStreamExt};

use super::Founding;
use crate::base::core::Core;
use crate::base::group_source::open_group;
use crate::base::registry::{self, ChangeError, Registry};

/// How long to wait before a write that needs a leader is tried again.
const RETRY_AFTER: Duration = Duration::from_millis(20);

/// How long the meta group may take to elect its only member. After a crash in the middle, the vote
/// hold-off comes first.
const ELECTION_TIMEOUT: Duration = Duration::from_secs(60);

/// How many groups are created at a time: each waits for the disk, and concurrent writes share a
/// sync.
const GROUPS_AT_A_TIME: usize = 16;

/// Makes a node the first member of the meta group, writes the shards there, and makes it the first
/// member of every shard's group.
pub(crate) async fn bootstrap(core: &Core, founding: &Founding) -> Result<(), ControlError> {
    core.host.init(GroupId::META, vec![core.record()]).await?;
    let topology = runtime::timeout(ELECTION_TIMEOUT, write_topology(core, founding)).await;
    let late = |_| ControlError::Timeout("the meta group has elected no leader".to_owned());
    let topology = topology.map_err(late)??;
    let groups: Vec<GroupId> = topology.shards().iter().map(|it| it.group).collect();
    let shards = groups.len();
    let created = stream::iter(groups).map(|group| init_group(core, group, shards));
    created.buffer_unordered(GROUPS_AT_A_TIME).try_collect::<()>().await
}

/// Writes the topology unless there is one; returns the one in the registry.
async fn write_topology(core: &Core, founding: &Founding) -> Result<Topology, ControlError> {
    let nodes = [core.node].into();
    let first = Topology::founding(founding.shards(), &nodes);
    let first = first.map_err(|error| ControlError::Bug(error.to_string()))?;
    let mut operations = registry::registration(&core.record());
    operations.extend([
        registry::set_topology(&first).map_err(|error| ControlError::Bug(error.to_string()))?,
        registry::set_replication(founding.replication_factor()),
        registry::set_enabled(&Capabilities::supported()),
    ]);
    let decide = |registry: &Registry| match registry.topology {
        Some(_) => Ok::<_, ()>(Vec::new()),
        None => Ok(operations.clone()),
    };
    loop {
        match registry::change(&core.meta(), decide).await {
            Ok(before) => return Ok(before.topology.map_or(first, |known| (*known).clone())),
            Err(error) if is_transient(&error) => runtime::sleep(RETRY_AFTER).await,
            Err(error) => return Err(ControlError::Unavailable(error.to_string())),
        }
    }
}

fn is_transient(error: &ChangeError<()>) -> bool {
    let kind = match error {
        ChangeError::Read(error) => error.kind(),
        ChangeError::Write(error) => error.kind(),
        ChangeError::Contended => ErrorKind::Retry,
        ChangeError::Refused(()) => ErrorKind::Bug,
    };
    matches!(kind, ErrorKind::Refresh | ErrorKind::Retry | ErrorKind::Unavailable)
}

async fn init_group(core: &Core, group: GroupId, shards: usize) -> Result<(), ControlError> {
    if core.host.group(group).is_none() {
        let opened = open_group(&core.host, &*core.source, group, shards).await;
        opened.map_err(|error| ControlError::Unavailable(error.to_string()))?;
        core.counters.proposals.begin(group);
    }
    core.host.init(group, vec![core.record()]).await
}
