//! Transactions near the limits, which commit on several shards as they do on one.

use aspen_core::{
    Compare, Key, KeyRange, KeyValueStore, Leases, Operation, StampPosition, Transaction,
    VALUE_BYTES_MAX, VERSIONSTAMP_BYTES, Value, WriteCommand,
};

use crate::sharding::{machines, start, stop};

/// With two shards, each gets more than `RANGE_LOCKS_MAX` of these.
const MANY: usize = 2_500;

fn key(number: usize) -> Key {
    Key::new(format!("key-{number}")).unwrap()
}

fn stamped(number: usize) -> Operation {
    let prefix = format!("log-{}\0", number % 8);
    let position = StampPosition::Key(prefix.len() as u32);
    let key = Key::new(format!("{prefix}{}{number}", "\0".repeat(VERSIONSTAMP_BYTES))).unwrap();
    Operation::PutVersionstamped { key, value: Value::default(), position, lease: None }
}

fn delete_range(number: usize) -> Operation {
    Operation::DeleteRange { range: KeyRange::prefix(format!("range-{number}/")) }
}

#[tokio::test(flavor = "multi_thread")]
async fn many_ranges_stamps_compares_and_leases_commit() {
    let dir = tempfile::tempdir().unwrap();
    let running = start(&machines::<1>(&dir), 2).await;
    let client = running[0].node.client();
    let commit = async |compares, success| {
        let transaction = Transaction { compares, success, ..Transaction::default() };
        assert!(client.write(WriteCommand::Transaction(transaction)).await.unwrap().succeeded);
    };
    let puts = || (0..16).map(|number| Operation::put(key(number), Value::default())).collect();
    commit(Vec::new(), (0..MANY).map(stamped).collect()).await;
    commit(Vec::new(), (0..MANY).map(delete_range).collect()).await;
    commit((0..MANY).map(|number| Compare::absent(key(number))).collect(), puts()).await;

    let large = Value::new(vec![1; VALUE_BYTES_MAX]).unwrap();
    let mut written = Vec::new();
    for number in 0..10 {
        written.push(client.set(key(number), large.clone()).await.unwrap().revision);
    }
    commit(
        (0..10).map(|number| Compare::mod_revision(key(number), written[number])).collect(),
        puts(),
    )
    .await;

    let mut leased = Vec::new();
    for number in 0..40 {
        let lease = Some(client.grant(None, 600_000).await.unwrap().lease);
        leased.push(Operation::Put { key: key(number), value: Value::default(), lease });
    }
    commit(Vec::new(), leased).await;
    stop(running).await;
}
