//! Recovery of a node that has the old shard, but only one of the two new ones.

use aspen_core::{
    ControlRequest, ControlResponse, GroupId, KeyRange, KeyValue, KeyValueStore, LEASE_KEYS_MAX,
    LOAD_ENTRIES_MAX, LeaseId, Leases, LoadEntry, LoadStep, Operation, ResizePhase, ResizeRequest,
    Revision, ScanRequest, ShardId, WriteCommand,
};

use super::super::generations::RECOVERY_LOAD;
use super::super::{OfflineShard, Step, fill};
use super::*;

const TTL_MS: u64 = 3_600_000;

fn value(text: &str) -> Value {
    Value::try_from(text).unwrap()
}

async fn resize_to_two(node: &Node) {
    let mut request = ResizeRequest::Start { shards: 2, mb_per_s: None };
    let done = async {
        loop {
            match node.client().control(ControlRequest::Resize(request)).await.unwrap() {
                ControlResponse::Resize(Some(it)) if it.phase == ResizePhase::Done => return,
                _ => request = ResizeRequest::Status,
            }
            runtime::sleep(Duration::from_millis(50)).await;
        }
    };
    runtime::timeout(TIMEOUT, done).await.unwrap();
}

/// Resizes a cluster of two nodes, and then overwrites the even keys and deletes the odd ones.
/// Returns the keys of the first new shard, and the highest revision.
async fn resize_and_write(root: &Path) -> (Vec<Key>, Revision) {
    let first = builder(root, 1).bootstrap().start().await.unwrap();
    first.wait_until_serving(TIMEOUT).await.unwrap();
    let ticket = first.ticket(Rights::Admin).unwrap();
    let second = builder(root, 2).join(ticket).start().await.unwrap();
    second.wait_until_serving(TIMEOUT).await.unwrap();
    let client = first.client();
    for number in 0..KEYS {
        let put = Operation::PutTtl { key: key(number), value: value("old"), ttl_ms: TTL_MS };
        client.write(WriteCommand::Batch { operations: vec![put] }).await.unwrap();
    }
    resize_to_two(&first).await;
    let mut highest = Revision::ZERO;
    for number in 0..KEYS {
        match number % 2 {
            0 => {
                highest = highest.max(client.set(key(number), value("new")).await.unwrap().revision)
            }
            _ => drop(client.delete(key(number)).await.unwrap()),
        }
    }
    let router = client.sharded().await.unwrap().router();
    let is_in_first = |key: &Key| router.shard_for_key(key.as_bytes()) == ShardId::new(0);
    second.shutdown().await;
    first.shutdown().await;
    ((0..KEYS).map(key).filter(is_in_first).collect(), highest)
}

#[tokio::test(flavor = "multi_thread")]
async fn process_a_missing_shard_is_filled_from_the_older_generation() {
    let root = tempfile::tempdir().unwrap();
    let (kept, highest) = resize_and_write(root.path()).await;
    assert!(!kept.is_empty() && kept.len() < KEYS as usize);
    let (dir, lost) = (root.path().join("1"), GroupId::of_generation(1, ShardId::new(1)).unwrap());
    let recovery = prepare(&dir).await;
    recovery.log.forget(lost).await.unwrap();
    std::fs::remove_dir_all(recovery.dir.group_dir(lost)).unwrap();
    recovery.close().await;

    // It is interrupted when the shard has only a log, and when it is filled but not opened.
    for next in [Some(Step::ReadRevisions), Some(Step::Jump(lost)), None] {
        let mut recovery = prepare(&dir).await;
        let (sources, has_all_keys) = (vec![GroupId::shard(ShardId::new(0))], true);
        assert_eq!(
            recovery.fill_reports(),
            [crate::FillReport { group: lost, sources, has_all_keys }]
        );
        assert!(recovery.set_above(Revision::new(u64::MAX)).is_err());
        recovery.set_above(Revision::new(highest.get() + 5_000)).unwrap();
        let steps = recovery.steps().into_iter();
        for step in steps.take_while(|step| Some(*step) != next) {
            recovery.take(step).await.unwrap();
        }
        recovery.close().await;
    }

    let node = builder(root.path(), 1).start().await.unwrap();
    node.wait_until_serving(TIMEOUT).await.unwrap();
    let client = node.client();
    let found = client.scan(ScanRequest::new(KeyRange::all())).await.unwrap().entries;
    for number in 0..KEYS {
        let entry = found.iter().find(|entry| entry.key == key(number));
        let expected = match kept.contains(&key(number)) {
            true => (number % 2 == 0).then(|| value("new")),
            false => Some(value("old")),
        };
        assert_eq!(entry.map(|entry| entry.value.clone()), expected, "key {number}");
        if let Some(lease) = entry.filter(|it| it.value == value("old")).map(|it| it.lease.unwrap())
        {
            let shard = client.shard_for_key(&key(number)).await.unwrap();
            let left_ms = shard.time_to_live(lease, false).await.unwrap().unwrap().remaining_ms;
            assert!((TTL_MS / 2..=TTL_MS).contains(&left_ms), "{left_ms}");
        }
        let written = client.set(key(number), value("after")).await.unwrap().revision.get();
        assert!((5_000..6_000).contains(&(written - highest.get())), "{written}");
    }
    node.shutdown().await;
}

/// A recovery that has begun cannot go back, so a limit must not stop it.
#[tokio::test(flavor = "multi_thread")]
async fn a_fill_keeps_the_keys_that_exceed_the_limit_of_their_lease() {
    let root = tempfile::tempdir().unwrap();
    lose_first_of_two(root.path()).await;
    let mut recovery = prepare(&root.path().join("2")).await;
    let group = GroupId::shard(ShardId::new(0));
    recovery.take(Step::Begin).await.unwrap();
    recovery.take(Step::Separate(group)).await.unwrap();
    let shard = OfflineShard::open(recovery.files(), group, 1).await.unwrap();
    shard.load(vec![LoadStep::Close { load: RECOVERY_LOAD }]).await.unwrap();
    let leased = |number: usize| {
        let (key, first) = (Key::new(format!("leased-{number:06}").into_bytes()), Revision::new(1));
        let entry = KeyValue {
            key: key.unwrap(),
            value: value(""),
            version: 1,
            create_revision: first,
            mod_revision: first,
            lease: Some(LeaseId::new(7)),
        };
        LoadEntry::of_key(entry, |_| TTL_MS)
    };
    let entries: Vec<LoadEntry> = (0..LEASE_KEYS_MAX).map(leased).collect();
    for step in entries.chunks(LOAD_ENTRIES_MAX) {
        assert_eq!(fill::add(&shard, Vec::new(), step.to_vec()).await.unwrap(), 0);
    }
    let last = leased(LEASE_KEYS_MAX);
    assert_eq!(fill::add(&shard, Vec::new(), vec![last.clone()]).await.unwrap(), 1);
    let found = shard.state.read(vec![(vec![last.key().clone()], None)]).await.remove(0).unwrap();
    assert!(matches!(&found.values[..], [Some(KeyValue { lease: None, .. })]), "{found:?}");
    shard.close().await.unwrap();
    recovery.close().await;
}
