//! Replicas that have applied the same hold the same.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use aspen_client::Client;
use aspen_core::request::integrity::{Pace, Verdict, VerifyGroup};
use aspen_core::runtime::sim::sleep;
use aspen_core::{Consistency, GroupId, KeyRange, NodeId, Revision, ScanRequest, codec};
use aspen_raft::Group;
use aspen_storage::{StateError, StateMachine};

use super::cluster::SimCluster;
use super::trace;
use crate::check::Violation;

/// Equal states at equal applied entries (Raft paper, section 5.4.3).
const EQUAL: &str = "replicas hold the same";

/// A state machine finds nothing wrong with itself.
const SOUND: &str = "a replica's state is sound";

/// How often a group is read before it counts as restless.
const TRIES_MAX: usize = 100;

/// Has the cluster compare its replicas' digests, which cover more than their keys.
pub(crate) async fn verify(cluster: &SimCluster, operator: &Client) -> Result<(), Violation> {
    for group in cluster.groups().filter(|_| cluster.setup.has_files()) {
        let mut request = VerifyGroup { group, id: 0, pace: Pace::Full };
        for tries in 1.. {
            let result = operator.request(&request).await;
            let verdict = result.as_ref().ok().and_then(|it| Some(it.as_ref()?.verdict()));
            match verdict {
                Some(Verdict::Agrees) => break,
                None | Some(Verdict::NotCompared) if tries < TRIES_MAX => {
                    request.id += u64::from(verdict.is_some())
                }
                _ => return Err(Violation::new(EQUAL, format!("{group}: {result:?}"))),
            }
            sleep(Duration::from_millis(100)).await;
        }
    }
    Ok(())
}

/// Compares all that the replicas of every group hold. No client may be writing, but a lease may
/// still expire: then the group is read again.
pub(crate) async fn compare(cluster: &SimCluster) -> Result<(), Violation> {
    for group in cluster.groups() {
        let applied = || -> BTreeSet<_> {
            let replicas = cluster.replicas(group).into_iter();
            replicas.map(|(_, it)| it.state().applied().position.map(|it| it.index)).collect()
        };
        for tries in 1.. {
            let (before, found) = (applied(), contents(cluster, group).await?);
            if (before.len() == 1 && applied() == before) || tries == TRIES_MAX {
                judge(group, &found)?;
                break;
            }
            sleep(Duration::from_millis(100)).await;
        }
    }
    Ok(())
}

async fn contents(
    cluster: &SimCluster,
    group: GroupId,
) -> Result<BTreeMap<NodeId, Content>, Violation> {
    let mut found = BTreeMap::new();
    for (node, replica) in cluster.replicas(group) {
        check(&replica, node).await?;
        let content = content(&**replica.state(), None).await;
        found.insert(node, content.map_err(|error| unsound(group, node, &error.to_string()))?);
    }
    Ok(found)
}

/// What a replica holds.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Content {
    pub(crate) revision: u64,
    keys: u64,
    pub(crate) digest: u64,
}

async fn check(replica: &Arc<Group>, node: NodeId) -> Result<(), Violation> {
    let faults = replica.state().integrity().check_integrity().await;
    let faults = faults.unwrap_or_else(|error| vec![error.to_string()]);
    match faults.is_empty() {
        true => Ok(()),
        false => Err(unsound(replica.id(), node, &faults.join("; "))),
    }
}

fn unsound(group: GroupId, node: NodeId, detail: &str) -> Violation {
    Violation::new(SOUND, format!("node {node}, {group}: {detail}"))
}

/// Reads all that a state holds, at a revision or the newest one.
pub(crate) async fn content(
    state: &dyn StateMachine,
    at: Option<Revision>,
) -> Result<Content, StateError> {
    let mut request =
        ScanRequest { consistency: Consistency::Stale, ..ScanRequest::new(KeyRange::all()) };
    let mut content = Content { revision: 0, keys: 0, digest: 0 };
    loop {
        let at = request.cursor.as_ref().map(|cursor| cursor.revision).or(at);
        let page = state.scan(request.clone(), at).await?;
        let bytes = codec::encode(&page.entries).expect("entries can be encoded");
        content.revision = page.revision.get();
        content.keys += page.entries.len() as u64;
        content.digest = content.digest.rotate_left(1) ^ trace::hash_bytes(&bytes);
        match page.cursor {
            Some(cursor) => request.cursor = Some(cursor),
            None => return Ok(content),
        }
    }
}

fn judge(group: GroupId, found: &BTreeMap<NodeId, Content>) -> Result<(), Violation> {
    let mut contents = found.values();
    let first = contents.next();
    match contents.all(|content| Some(content) == first) {
        true => Ok(()),
        false => Err(Violation::new(EQUAL, format!("{group}: {found:?}"))),
    }
}
