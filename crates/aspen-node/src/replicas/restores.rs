//! The groups that an unfinished restore has closed.

use std::collections::BTreeSet;

use aspen_core::request::RequestError;
use aspen_core::request::backup::GetRestoringGroups;
use aspen_core::{Caller, GroupId, NodeId};

use crate::base::core::Core;
use crate::base::peers::remote;

pub(crate) async fn restoring_groups(
    core: &Core,
    caller: Caller,
    _: GetRestoringGroups,
) -> Result<Vec<GroupId>, RequestError> {
    Ok(restoring(core, core.nodes_to_ask(caller)).await)
}

/// Returns the groups that a restore has closed, of those that this node or one of `others` leads.
pub(crate) async fn restoring(core: &Core, others: Vec<NodeId>) -> Vec<GroupId> {
    let others = remote::request_all(core, others, &GetRestoringGroups).await.into_iter().flatten();
    let own = core.host.groups().into_iter().filter(|it| it.is_being_restored()).map(|it| it.id());
    own.chain(others).collect::<BTreeSet<_>>().into_iter().collect()
}
