//! Confirming that a replica is current while its group has no leader.
//!
//! Every committed entry is on a majority. If this replica has applied every change in the logs of
//! a majority, no later one was committed, and so the voters have not changed either.

use std::collections::BTreeSet;
use std::pin::pin;
use std::time::Duration;

use aspen_core::{NodeId, ReadError, Revision, runtime};
use futures_util::stream::{FuturesUnordered, StreamExt};

use super::survey::{self, Condition, Survey};
use crate::reads::leadership::is_quorum;
use crate::reads::reader::Reader;
use crate::replica::Replica;

/// How long to wait for the leader before asking the voters.
const LEADER_PATIENCE: Duration = Duration::from_millis(100);

/// See [`crate::Group::read_revision_without_leader`].
pub(crate) async fn read_revision(
    replica: &Replica,
    reader: &Reader,
) -> Result<Revision, ReadError> {
    let mut of_leader = pin!(reader.read_revision());
    let of_voters =
        async { if is_current(replica).await { Ok(replica.state.revision()) } else { Err(()) } };
    match runtime::timeout(LEADER_PATIENCE, &mut of_leader).await {
        Ok(Ok(revision)) => Ok(revision),
        Ok(Err(error)) => of_voters.await.map_err(|()| error),
        Err(_) => tokio::select! {
            biased;
            Ok(revision) = of_voters => Ok(revision),
            result = of_leader => result,
        },
    }
}

async fn is_current(replica: &Replica) -> bool {
    let settled = replica.with_metrics(|metrics| {
        let applied = metrics.last_applied?.index;
        let configs = metrics.membership_config.membership().get_joint_config().clone();
        let configured = metrics.membership_config.log_id().as_ref()?.index;
        (configured <= applied).then_some((applied + 1, configs))
    });
    let may_serve = !replica.has_stopped() && !runtime::planted("rights-need-meta-leader");
    let Some((end, configs)) = settled.filter(|_| may_serve) else { return false };
    let has_no_more = |voter: u64| async move {
        let node = NodeId::new(voter);
        let condition = if node == replica.node {
            Condition::of(replica, BTreeSet::new())
        } else {
            survey::ask(replica, &BTreeSet::from([node]), &Survey::default())
                .await
                .remove(&node)??
        };
        (condition.changes_end <= end).then_some(voter)
    };
    let voters: BTreeSet<u64> = configs.iter().flatten().copied().collect();
    let mut answers: FuturesUnordered<_> = voters.into_iter().map(has_no_more).collect();
    let mut agreeing = BTreeSet::new();
    while let Some(answer) = answers.next().await {
        agreeing.extend(answer);
        if is_quorum(&configs, &agreeing) {
            return true;
        }
    }
    false
}
