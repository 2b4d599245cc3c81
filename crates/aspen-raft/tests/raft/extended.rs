//! Extended commands: gated by their capability, batched with other commands, and applied once.

use aspen_core::capability::Capabilities;
use aspen_core::expiry::KeyTtl;
use aspen_core::{
    Applied, ClientId, Command, Key, KeyValue, LeaseId, LoadEntry, LoadId, LoadStep, Proposal,
    Reply, Revision, SessionStamp, Value, WriteError,
};
use aspen_raft::Group;
use aspen_storage::state::apply::{ExtendedCommand, ExtendedProposal};
use futures_util::future::{join, join_all};

use crate::cluster::*;

async fn barrier(group: &Group, session: Option<SessionStamp>) -> Result<Revision, WriteError> {
    let proposal = ExtendedProposal { session, command: ExtendedCommand::Barrier };
    match group.propose_extended(proposal, &Capabilities::supported()).await? {
        Reply::Transaction(outcome) if outcome.results.is_empty() => Ok(outcome.revision),
        other => panic!("{other:?}"),
    }
}

#[tokio::test]
async fn a_command_is_not_proposed_before_its_capability_is_enabled() {
    let cluster = Cluster::new(1, patient()).await;
    cluster.put("k", "v").await;
    let (group, end) = (cluster.group(1), cluster.end(1));
    let proposal = ExtendedProposal { session: None, command: ExtendedCommand::Barrier };
    let error = group.propose_extended(proposal, &Capabilities::default()).await.unwrap_err();
    assert!(error.to_string().contains("`extended-commands` is not enabled"), "{error}");
    assert_eq!((error.applied, cluster.end(1)), (Applied::No, end));
}

#[tokio::test]
async fn a_grant_from_the_reserve_gets_a_drawn_id() {
    let cluster = Cluster::new(1, patient()).await;
    cluster.put("k", "v").await;
    let grant = Command::GrantLease { lease: LeaseId::UNCHOSEN, ttl_ms: 60_000 };
    let proposal =
        ExtendedProposal { session: None, command: ExtendedCommand::UseLeaseReserve(grant) };
    let reply = cluster.group(1).propose_extended(proposal, &Capabilities::supported()).await;
    assert!(matches!(reply, Ok(Reply::LeaseGranted { .. })), "{reply:?}");
}

/// Without the clock, the shard would reject the TTL for good, and a resize would never end.
#[tokio::test]
async fn a_load_from_the_reserve_needs_the_ttl_clock_for_an_aged_ttl() {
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
    let command = ExtendedCommand::UseLeaseReserve(Command::Load(step));
    let proposal = ExtendedProposal { session: None, command };
    let reply = cluster.group(1).propose_extended(proposal, &Capabilities::supported()).await;
    // This group has no registry that would let it start the clock.
    assert!(reply.unwrap_err().to_string().contains("needs `ttl-clock`"));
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
