//! Opening of shards that a resize has closed and that serve again, or for the first time.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use aspen_core::{Command, GroupId, Proposal, runtime};
use aspen_raft::Group;

use crate::base::core::Core;
use crate::base::registry::{GroupEra, Registry};
use crate::replicas::watches::Watches;

/// How often to look. A shard whose coordinator has failed is closed for about this long.
const LOOK_EVERY: Duration = Duration::from_millis(100);

/// How many times the waiting polls of an earlier shard are ended: one may just have begun.
const ENDS_OF_WAITS: u8 = 10;

/// Opens the shards that this node leads, until it is dropped. It also ends the polls that wait for
/// changes of shards whose keys are in others for good.
pub(crate) async fn open_shards(core: Arc<Core>, watches: Arc<Watches>) {
    let mut ended = BTreeMap::new();
    loop {
        runtime::sleep(LOOK_EVERY).await;
        let groups = core.host.groups().into_iter();
        let closed = groups.filter_map(|group| Some((group.state().resize_number()?, group)));
        let closed: Vec<(u64, Arc<Group>)> = closed.collect();
        if closed.is_empty() {
            continue;
        }
        let registry = core.current_registry().await;
        for (number, group) in closed {
            match registry.era_of(group.id()) {
                GroupEra::Past => end_waits(&watches, group.id(), &mut ended),
                _ if group.leader() == Some(core.node) => open(&registry, &group, number).await,
                _ => {}
            }
        }
    }
}

fn end_waits(watches: &Watches, group: GroupId, ended: &mut BTreeMap<GroupId, u8>) {
    let times = ended.entry(group).or_default();
    if *times < ENDS_OF_WAITS {
        *times += 1;
        watches.end_waits(group);
    }
}

async fn open(registry: &Registry, group: &Group, number: u64) {
    let Some(step) = registry.opening(group.id(), number) else { return };
    let proposal = Proposal { session: None, command: Command::Load(step) };
    match group.propose(vec![proposal]).await.pop() {
        Some(Ok(reply)) => tracing::info!(group = %group.id(), ?reply, "a shard is opened"),
        Some(Err(error)) => tracing::debug!(group = %group.id(), %error, "cannot open a shard yet"),
        None => {}
    }
}
