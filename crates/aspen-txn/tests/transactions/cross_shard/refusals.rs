//! Refused prepares: the first one ends the attempt in all shards.

use std::time::Duration;

use aspen_core::{
    KeyValueStore, Operation, ReadConflict, Rejection, Revision, Transaction, WriteCommand,
    WriteFailure, runtime,
};

use super::link::Faults;
use super::support::{Cluster, in_virtual_time, value};

/// Of three shards that are asked to prepare, two refuse, and the answer of one is lost. The locks
/// must be released without waiting for all answers.
#[test]
fn the_first_refusal_releases_what_is_locked() {
    let mut left = 0;
    for lost in 0..3 {
        in_virtual_time(async {
            let cluster = Cluster::new(4);
            let keys = cluster.key_in_each();
            let faults = Faults {
                loses: Some((lost, true)),
                answer_timeout_ms: 60_000,
                ..Faults::default()
            };
            let client = cluster.client(faults, 7);
            let never = |key: &aspen_core::Key| {
                let expected = Revision::new(9);
                ReadConflict::Key { key: key.clone(), expected }
            };
            let transaction = Transaction {
                read_conflicts: keys[1..3].iter().map(never).collect(),
                success: keys.iter().map(|key| Operation::put(key.clone(), value("v"))).collect(),
                ..Transaction::default()
            };
            let write = client.store.write(WriteCommand::Transaction(transaction));
            let refused = runtime::timeout(Duration::from_secs(1), write).await.unwrap();
            let WriteFailure::Rejected(Rejection::Conflict(conflict)) =
                refused.unwrap_err().failure
            else {
                panic!("something else than the conflict")
            };
            let shard = cluster.router().shard_for_key(conflict.key.as_bytes());
            assert_eq!(conflict.shard, Some(shard));
            let held = || cluster.groups.iter().map(|group| group.held()).sum::<usize>();
            runtime::sleep(Duration::from_millis(10)).await;
            left += held();
            runtime::sleep(Duration::from_secs(61)).await;
            assert_eq!(held(), 0, "a late answer is heard, too");
        });
    }
    assert_eq!(left, 1, "only the shard whose answer was lost stayed locked");
}
