//! One client's transaction locks must not keep backups and resizes from finishing.

use std::collections::VecDeque;
use std::time::Duration;

use aspen_client::Client;
use aspen_core::request::commit::TransactionEnd;
use aspen_core::{
    ClientRequest, Command, CommitReply, CommitStep, Consistency, ControlRequest, Key,
    KeyValueStore, NodeId, Operation, Participant, ReadRequest, ShardId, TransactionId, Value,
    runtime,
};
use aspen_sharding::{Router, ShardCount};
use aspen_tests::ProcessCluster;
use futures_util::future::join_all;

use super::confinement::Raw;
use super::requests::{SHARD, key, propose, unconditional};
use crate::operator::ask;
use crate::shell::{PATIENCE, aspen, output};

/// Returns a node with two shards, and a ticket for `a/`.
async fn start() -> (ProcessCluster, String) {
    let cluster = ProcessCluster::start_with(1, |_| vec!["--shards=2".into()]).await;
    let ticket = output(&mut aspen(&cluster.ticket(), "ticket --name a --prefix a/")).unwrap();
    (cluster, ticket)
}

fn put_new_key() -> Vec<Operation> {
    let router = Router::new(ShardCount::try_from(2usize).unwrap());
    let mut keys =
        std::iter::repeat_with(|| key(format!("a/{}", runtime::random_u64()).as_bytes()));
    let key = keys.find(|key: &Key| router.shard_for_key(key.as_bytes()) == SHARD).unwrap();
    vec![Operation::put(key, Value::default())]
}

fn prepare(lock_ms: u64) -> (TransactionId, ClientRequest) {
    let id = TransactionId { begun_ms: runtime::unix_time_ms(), nonce: runtime::random_bytes() };
    let (coordinator, transaction) = (ShardId::new(1), unconditional(put_new_key()));
    (id, propose(Command::Commit(CommitStep::Prepare { id, coordinator, lock_ms, transaction })))
}

#[tokio::test(flavor = "multi_thread")]
async fn process_a_backup_overtakes_overlapping_transactions() {
    let ((cluster, scoped), dir) = (start().await, tempfile::tempdir().unwrap());
    for (ticket, open_max) in [(cluster.ticket(), 3), (scoped, 1_000)] {
        let (raw, mut open) = (Raw::connect(&ticket).await, VecDeque::new());
        let mut backup = aspen(&cluster.ticket(), &format!("backup {}", dir.path().display()));
        let backup = tokio::task::spawn_blocking(move || output(&mut backup));
        while !backup.is_finished() {
            let (id, request) = prepare(5_000);
            open.push_back(id);
            raw.call(request).await;
            raw.call(propose(Command::Transaction(unconditional(put_new_key())))).await;
            for id in open.drain(..open.len().saturating_sub(open_max)) {
                raw.call(propose(Command::Commit(CommitStep::Finish { id, commit: false }))).await;
            }
            runtime::sleep(Duration::from_millis(20)).await;
        }
        backup.await.unwrap().unwrap();
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn process_a_list_finishes_only_the_transactions_of_its_own_ticket() {
    let (cluster, scoped) = start().await;
    let clients = [Client::connect(scoped.trim()).await.unwrap(), cluster.client().await];
    let shards = join_all(clients.iter().map(async |it| it.shard(SHARD).await.unwrap())).await;
    let (mut ends, mut keys) = (Vec::new(), Vec::new());
    for shard in &shards {
        let (id, transaction) = (prepare(1).0, unconditional(put_new_key()));
        let Operation::Put { key, .. } = &transaction.success[0] else { unreachable!() };
        keys.push(key.clone());
        ends.push(TransactionEnd::Finish(id));
        let (coordinator, lock_ms) = (ShardId::new(1), 5_000);
        shard
            .commit_step(CommitStep::Prepare { id, coordinator, lock_ms, transaction })
            .await
            .unwrap();
    }
    let stored = async || {
        let request = ReadRequest { keys: keys.clone(), consistency: Consistency::Stale };
        let values = shards[1].read(request).await.unwrap().values;
        Vec::from_iter(values.iter().map(Option::is_some))
    };
    assert!(shards[0].end_transactions(ends.clone()).await);
    assert_eq!(stored().await, [true, false]);
    assert!(shards[1].end_transactions(ends).await);
    assert_eq!(stored().await, [true, true]);
}

#[tokio::test(flavor = "multi_thread")]
async fn process_a_resize_aborts_abandoned_transactions() {
    let (cluster, scoped) = start().await;
    let refusal = Raw::connect(&scoped).await.call(prepare(60_000).1).await;
    assert!(format!("{refusal:?}").contains("SCOPED_LOCK_MS_MAX"), "{refusal:?}");
    let raw = Raw::connect(&cluster.ticket()).await;
    let prepared = join_all((0..2_500).map(|_| raw.call(prepare(60_000).1))).await;
    assert_eq!(format!("{prepared:?}").matches("Prepared").count(), 2_500);
    output(&mut aspen(&cluster.ticket(), "shard resize 3")).unwrap();
}

/// Nodes kept resolving transactions in the shards that their clients had cached before a resize.
#[tokio::test(flavor = "multi_thread")]
async fn process_abandoned_transactions_are_resolved_after_a_resize() {
    let cluster = ProcessCluster::start_with(3, |_| vec!["--shards=4".into()]).await;
    for command in ["shard balance", "shard resize 3"] {
        output(&mut aspen(&cluster.ticket(), command)).unwrap();
        let client = cluster.client().await;
        let shards = client.sharded().await.unwrap();
        // The resize's coordinator learns of it anyway, so the other nodes must lead shards too.
        for shard in 0..3 {
            let group = shards.shard(ShardId::new(shard)).unwrap().group();
            let to = NodeId::new(u64::from(shard) + 1);
            ask(&cluster, ControlRequest::TransferLeader { group, to }).await;
        }
        let keys: Vec<Key> = (0..40).map(|number| key(&[number + 1])).collect();
        for key in &keys {
            let id =
                TransactionId { begun_ms: runtime::unix_time_ms(), nonce: runtime::random_bytes() };
            let coordinator =
                ShardId::new((shards.router().shard_for_key(key.as_bytes()) == SHARD).into());
            let transaction = unconditional(vec![Operation::put(key.clone(), Value::default())]);
            let step = CommitStep::Prepare { id, coordinator, lock_ms: 300, transaction };
            let reply = shards.store_for_key(key).commit_step(step).await.unwrap();
            assert!(matches!(reply, CommitReply::Prepared { .. }), "{reply:?}");
        }
        // A read from a single shard reports a lock without resolving it.
        let deadline = runtime::now() + PATIENCE;
        for key in keys {
            while let Err(error) = shards.store_for_key(&key).get(key.clone()).await {
                assert!(runtime::now() < deadline, "after `{command}`: {error}");
                runtime::sleep(Duration::from_millis(20)).await;
            }
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn process_renewed_locks_last_until_the_coordinator_dies_or_an_outsider_needs_them() {
    let (cluster, scoped) = start().await;
    let (owner, outsider) = (Client::connect(scoped.trim()).await.unwrap(), cluster.client().await);
    let coordinator = ShardId::new(1);
    let shard = owner.shard(SHARD).await.unwrap();
    let deciding = owner.shard(coordinator).await.unwrap();
    let [dead, alive, unwanted] = [(); 3].map(|()| prepare(1).0);
    let mut keys = Vec::new();
    for id in [unwanted, alive, dead] {
        assert!(shard.renew_locks(id).await);
        let transaction = unconditional(put_new_key());
        let Operation::Put { key, .. } = &transaction.success[0] else { unreachable!() };
        keys.push(key.clone());
        let step = CommitStep::Prepare { id, coordinator, lock_ms: 1, transaction };
        shard.commit_step(step).await.unwrap();
    }
    let renewing = async {
        while shard.renew_locks(alive).await && shard.renew_locks(unwanted).await {
            runtime::sleep(Duration::from_millis(100)).await;
        }
    };
    let checks = async {
        assert_eq!(outsider.get(keys[0].clone()).await.unwrap(), None);
        // A read from a single shard leaves the lock to the leader.
        while shard.get(keys[2].clone()).await.is_err() {
            runtime::sleep(Duration::from_millis(50)).await;
        }
        deciding.commit_step(CommitStep::Resolve { id: alive, abort: true }).await.unwrap()
    };
    let reply = tokio::select! {
        () = renewing => panic!("a renewal was refused"),
        reply = runtime::timeout(PATIENCE, checks) => reply.unwrap(),
    };
    assert_eq!(reply, CommitReply::Resolved(aspen_core::Resolution::Undecided));
}
