//! Internal commands: gated by the upgrade, batched with other commands, and applied once.

use std::assert_matches;

use aspen_core::expiry::KeyTtl;
use aspen_core::{
    Applied, ClientId, Command, InternalCommand, Key, KeyValue, LeaseId, LoadEntry, LoadId,
    LoadStep, Proposal, Reply, Revision, SessionStamp, Value, WriteError,
};
use aspen_raft::Group;
use futures_util::future::{join, join_all};

use crate::cluster::*;

async fn barrier(group: &Group, session: Option<SessionStamp>) -> Result<Revision, WriteError> {
    match group.propose_one(Proposal { session, command: InternalCommand::Barrier.into() }).await? {
        Reply::Transaction(outcome) if outcome.results.is_empty() => Ok(outcome.revision),
        other => panic!("{other:?}"),
    }
}

#[tokio::test]
async fn a_new_command_is_refused_alone_until_the_upgrade_is_finished() {
    let cluster = Cluster::new(1, patient()).await;
    cluster.put("k", "v").await;
    let start = InternalCommand::StartTtls { clock_ms: 1, unix_ms: 1 };
    let results = cluster.group(1).propose(vec![start.into(), put("k", "w")]).await;
    let [Err(error), Ok(Reply::Transaction(_))] = &results[..] else { panic!("{results:?}") };
    assert!(error.to_string().contains("needs a finished upgrade"), "{error}");
    assert_eq!(error.applied, Applied::No);
}

#[tokio::test]
async fn the_replies_of_one_call_are_in_the_order_of_its_proposals() {
    let cluster = Cluster::new(1, patient()).await;
    let before = cluster.put("k", "v").await.revision.get();
    let dispute = InternalCommand::Dispute { is_open: false }.into();
    let grant = Command::GrantLease { lease: LeaseId::new(7), ttl_ms: 60_000 };
    let grant = InternalCommand::UseLeaseReserve(grant).into();
    let proposals = vec![dispute, put("k", "1"), grant, put("k", "2")];
    let results = cluster.group(1).propose(proposals).await;
    let summary = results.into_iter().map(|result| match result.unwrap() {
        Reply::Transaction(it) => Some((it.revision.get() - before, it.results.len())),
        _ => None,
    });
    assert_eq!(Vec::from_iter(summary), [Some((2, 0)), Some((1, 1)), None, Some((2, 1))]);
}

#[tokio::test]
async fn a_grant_from_the_reserve_gets_a_drawn_id() {
    let cluster = Cluster::new(1, patient()).await;
    cluster.put("k", "v").await;
    let grant = Command::GrantLease { lease: LeaseId::UNCHOSEN, ttl_ms: 60_000 };
    let reply = cluster.group(1).propose_one(InternalCommand::UseLeaseReserve(grant).into()).await;
    assert_matches!(reply, Ok(Reply::LeaseGranted { .. }));
}

/// Without the clock, the shard would reject the TTL for good, and a resize would never end.
#[tokio::test]
async fn a_load_from_the_reserve_starts_the_ttl_clock_for_an_aged_ttl() {
    let cluster = Cluster::new(1, patient()).await;
    cluster.put("k", "v").await;
    let (key, value, revision) =
        (Key::try_from("aged").unwrap(), Value::default(), Revision::new(1));
    let entry = KeyValue {
        key,
        value,
        version: 1,
        create_revision: revision,
        mod_revision: revision,
        lease: None,
    };
    let ttl_ms = Some(KeyTtl::Aged { ttl_ms: 60_000, remaining_ms: 30_000 }.encode());
    let entries = vec![LoadEntry::Put { entry, ttl_ms }];
    let step = LoadStep::Add { load: LoadId::new(1), leases: Vec::new(), entries };
    let (group, command) =
        (cluster.group(1), InternalCommand::UseLeaseReserve(Command::Load(step)));
    group.propose_one(command.into()).await.unwrap();
    let leases = group.state().leases().all().await.unwrap();
    assert!(leases.iter().any(|(lease, _)| *lease == LeaseId::TTL_CLOCK), "{leases:?}");
}

/// On one thread, all of the proposals wait for the same entry.
#[tokio::test]
async fn callers_that_share_an_entry_get_their_own_replies() {
    let cluster = Cluster::new(3, patient()).await;
    let before = cluster.put("first", "v").await.revision;
    let group = cluster.group(cluster.leader().await);
    let pair = async |n| join(barrier(&group, None), write(&group, put("k", n))).await;
    for (barrier, put) in join_all(["1", "2", "3"].map(pair)).await {
        assert_eq!(barrier.unwrap().get(), before.get() + 3);
        assert_eq!(put.unwrap().results.len(), 1);
    }
    cluster.converge().await;
}

#[tokio::test]
async fn a_retry_gets_the_first_reply_even_after_a_restart() {
    let mut cluster = Cluster::new(1, patient()).await;
    let before = cluster.put("k", "1").await.revision;
    let client = ClientId::new([1; 16]);
    let open = Proposal { session: None, command: Command::OpenSession { client } };
    propose(&cluster.group(1), open).await.unwrap();
    let stamp = Some(SessionStamp { client, sequence: 0, settled_below: 0 });
    assert_eq!(barrier(&cluster.group(1), stamp).await.unwrap(), before);
    cluster.stop(1).await;
    let group = cluster.start(1).await;
    let after = cluster.put("k", "2").await.revision;
    assert_eq!(barrier(&group, stamp).await.unwrap(), before);
    assert_eq!(barrier(&group, None).await.unwrap(), after);
}
