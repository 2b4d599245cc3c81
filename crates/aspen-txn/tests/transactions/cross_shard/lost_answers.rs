//! Lost answers: the reported outcome is true nevertheless.

use std::time::Duration;

use aspen_core::{
    Applied, Compare, KeyRange, KeyValueStore, Operation, Transaction, WriteCommand, runtime,
};
use aspen_txn::TransactionError;

use super::link::{Bug, Faults};
use super::support::{Cluster, in_virtual_time, number, value};

#[test]
fn the_reported_outcome_is_true_whichever_step_is_lost() {
    for at in 0..7 {
        for arrives in [false, true] {
            in_virtual_time(async {
                let cluster = Cluster::new(5);
                let keys = cluster.keys("k", 3);
                let faults = Faults { loses: Some((at, arrives)), ..Faults::default() };
                let client = cluster.client(faults, 7);
                let pairs = keys.iter().map(|key| (key.clone(), value("new"))).collect();
                let told = client.store.write(WriteCommand::SetMulti { pairs }).await;
                cluster.resolve_all().await;
                let mut written = 0;
                for key in &keys {
                    written += usize::from(cluster.stored(key).await.is_some());
                }
                match told {
                    Ok(outcome) => assert_eq!((outcome.results.len(), written), (3, 3), "{at}"),
                    Err(error) if error.applied == Applied::No => assert_eq!(written, 0, "{at}"),
                    Err(_) => assert!(written == 0 || written == 3, "{at}: {written}"),
                }
            });
        }
    }
}

/// A session keeps no large answers: a retry learns only that its step was applied. For a prepare,
/// that does not mean that the transaction has committed.
#[test]
fn a_transaction_whose_answer_was_not_kept_is_committed() {
    for at in 0..3 {
        in_virtual_time(async {
            let cluster = Cluster::new(3);
            let keys = cluster.key_in_each();
            let client = cluster.client(Faults { drops: Some(at), ..Faults::default() }, 7);
            let write = client.database.run(async |tx| {
                keys.iter().try_for_each(|key| tx.set(key.clone(), value("new")))?;
                Ok::<_, TransactionError>(())
            });
            write.await.unwrap();
            cluster.resolve_all().await;
            for key in &keys {
                assert_eq!(cluster.stored(key).await.as_deref(), Some("new"), "step {at}");
            }
        });
    }
}

/// A clock that jumps can end the session with a shard between two attempts to reach it. The
/// transaction is aborted then and must run again, not be reported as invalid (seed 600199 of the
/// simulation).
#[test]
fn a_transaction_outlives_the_end_of_a_session() {
    for at in 0..3 {
        for arrives in [false, true] {
            in_virtual_time(async {
                let cluster = Cluster::new(3);
                let keys = cluster.key_in_each();
                let faults = Faults { expires: Some((at, arrives)), ..Faults::default() };
                let client = cluster.client(faults, 7);
                let write = client.database.run(async |tx| {
                    for key in &keys {
                        let count = number(tx.get(key).await?) + 1;
                        tx.set(key.clone(), value(&count.to_string()))?;
                    }
                    Ok::<_, TransactionError>(())
                });
                write.await.unwrap();
                cluster.resolve_all().await;
                for key in &keys {
                    assert_eq!(cluster.stored(key).await.as_deref(), Some("1"), "step {at}");
                }
            });
        }
    }
}

/// A snapshot of busy keys failed as an invalid transaction if one of its steps lost its session or
/// its result. The steps are three prepares, a resolve and three finishes.
#[test]
fn a_locked_snapshot_outlives_a_lost_session_or_result() {
    for at in 0..7 {
        let expiry = |arrives| Faults { expires: Some((at, arrives)), ..Faults::default() };
        for faults in [expiry(false), expiry(true), Faults { drops: Some(at), ..Faults::default() }]
        {
            in_virtual_time(async {
                let cluster = Cluster::new(3);
                let pairs =
                    cluster.key_in_each().into_iter().map(|key| (key, value("1"))).collect();
                cluster.healthy().store.write(WriteCommand::SetMulti { pairs }).await.unwrap();
                let owners = Vec::from_iter(cluster.router().count().shards());
                let store = cluster.client(faults, 7).store;
                let found = store.locked_snapshot(&KeyRange::all().into(), &owners).await.unwrap();
                cluster.resolve_all().await;
                let newest = cluster.groups.iter().map(|group| group.store.revision());
                assert_eq!(
                    Vec::from_iter(found.into_values()),
                    Vec::from_iter(newest),
                    "step {at}"
                );
            });
        }
    }
}

/// Only the branch that is not chosen touches another shard. A decide of the other branch would
/// leave no record, since it has no participants. With the answer lost, the caller would be told
/// that nothing was written.
#[test]
fn the_reported_outcome_of_a_branch_in_one_shard_is_true() {
    for arrives in [false, true] {
        in_virtual_time(async {
            let cluster = Cluster::new(4);
            let keys = cluster.key_in_each();
            cluster.healthy().store.set(keys[0].clone(), value("1")).await.unwrap();
            let faults = Faults { loses: Some((0, arrives)), ..Faults::default() };
            let client = cluster.client(faults, 7);
            let transaction = Transaction {
                compares: vec![Compare::value(keys[0].clone(), value("1"))],
                success: vec![Operation::put(keys[0].clone(), value("2"))],
                failure: vec![Operation::Get { key: keys[1].clone() }],
                ..Transaction::default()
            };
            let told = client.store.write(WriteCommand::Transaction(transaction)).await;
            let is_written = cluster.stored(&keys[0]).await.as_deref() == Some("2");
            assert_eq!(is_written, arrives);
            let error = told.expect_err("the answer is lost");
            assert!(error.applied == Applied::Maybe || !is_written, "{error:?}");
        });
    }
}

/// A prepare that is delivered again, long after the transaction is forgotten, has no effect.
#[test]
fn late_duplicates_have_no_effect() {
    for seed in 0..20 {
        in_virtual_time(async {
            let cluster = Cluster::new(5);
            let keys = cluster.keys("k", 3);
            let faults = Faults { duplicated: 1_000, delay_ms_max: 2, ..Faults::default() };
            let client = cluster.client(faults, seed);
            for content in ["first", "second", "third"] {
                let puts = keys.iter().map(|key| Operation::put(key.clone(), value(content)));
                let operations = puts.collect();
                client.store.write(WriteCommand::Batch { operations }).await.unwrap();
            }
            cluster.resolve_all().await;
            for key in &keys {
                let store = &cluster.group_of(key).store;
                let entry = store.get(key.clone()).await.unwrap().unwrap();
                assert_eq!((entry.value, entry.version), (value("third"), 3));
            }
        });
    }
}

/// Runs a transaction that increments counters in three shards. Its decide is applied, but the
/// answer is lost, and others finish and forget the transaction before its coordinator asks.
/// Returns whether the coordinator learned that it has committed, and the value of a counter.
fn increment_with_lost_decide(bug: Option<Bug>) -> (bool, String) {
    in_virtual_time(async {
        let cluster = Cluster::new(5);
        let keys = cluster.keys("k", 3);
        let faults =
            Faults { loses: Some((2, true)), answer_timeout_ms: 5_000, ..Faults::default() };
        let slow = cluster.client(faults, 7);
        let run = slow.database.run(async |tx| {
            for key in &keys {
                let count = number(tx.get(key).await?) + 1;
                tx.set(key.clone(), value(&count.to_string()))?;
            }
            Ok::<_, TransactionError>(())
        });
        let others = async {
            let healthy = cluster.client(Faults { bug, ..Faults::default() }, 1);
            for _ in 0..4 {
                runtime::sleep(Duration::from_secs(1)).await;
                cluster.resolve_held(&healthy).await;
            }
            assert!(cluster.groups.iter().all(|group| group.held() == 0), "all is finished");
        };
        let (told, ()) = futures_util::future::join(run, others).await;
        cluster.resolve_all().await;
        (told.is_ok(), cluster.stored(&keys[0]).await.unwrap())
    })
}

#[test]
fn a_coordinator_learns_what_others_have_finished_for_it() {
    assert_eq!(increment_with_lost_decide(None), (true, "1".to_owned()));
}

#[test]
fn forgetting_an_outcome_that_nobody_was_told_is_found() {
    let found = increment_with_lost_decide(Some(Bug::ForgetsOutcomes));
    assert_eq!(found.1, "2", "told that it did not happen, the coordinator ran it again");
}
