//! Coordinators that die at any step: no transaction stays half done, and no lock stays for long.

use std::sync::atomic::Ordering;
use std::time::Duration;

use aspen_core::{KeyValueStore, runtime};
use aspen_txn::TransactionError;

use super::link::Faults;
use super::support::{Cluster, in_virtual_time, value};

/// More steps than a transaction of three shards takes: two prepares, a decide, two finishes and a
/// forget.
const STEPS: u32 = 7;

/// Writes three keys of three shards from a process that dies at a step. Returns whether the write
/// was acknowledged.
async fn write_and_die(cluster: &Cluster, at: u32, arrives: bool) -> bool {
    let faults = Faults { dies_at: Some((at, arrives)), ..Faults::default() };
    let client = cluster.client(faults, 7);
    let keys = cluster.keys("k", 3);
    let run = client.database.run(async |tx| {
        for key in &keys {
            tx.set(key.clone(), value("new"))?;
        }
        Ok::<_, TransactionError>(())
    });
    let answered = runtime::timeout(Duration::from_millis(100), run).await;
    matches!(answered, Ok(Ok(())))
}

#[test]
fn transactions_of_a_dead_process_are_atomic() {
    for at in 0..STEPS {
        for arrives in [false, true] {
            in_virtual_time(async {
                let cluster = Cluster::new(5);
                let keys = cluster.keys("k", 3);
                let acknowledged = write_and_die(&cluster, at, arrives).await;
                let reader = cluster.healthy();
                let began = reader.process.steps.load(Ordering::Relaxed);
                let found = reader.database.run(async |tx| tx.get_many(&keys).await).await.unwrap();
                let all = found.iter().all(Option::is_some);
                let none = found.iter().all(Option::is_none);
                assert!(all || none, "step {at}: {found:?}");
                assert!(all || !acknowledged, "step {at}: acknowledged and lost");
                let steps = reader.process.steps.load(Ordering::Relaxed) - began;
                assert!(steps <= 60, "step {at}: {steps} steps to recover");
                for key in &keys {
                    reader.store.set(key.clone(), value("newer")).await.unwrap();
                }
                cluster.resolve_all().await;
            });
        }
    }
}

#[test]
fn a_commit_that_is_dropped_leaves_no_lock_behind() {
    for after_ms in 0..40 {
        in_virtual_time(async {
            let cluster = Cluster::new(5);
            let client = cluster.client(Faults { delay_ms_max: 10, ..Faults::default() }, after_ms);
            let tx = client.database.begin();
            cluster.keys("k", 3).into_iter().for_each(|key| tx.set(key, value("new")).unwrap());
            let _ = runtime::timeout(Duration::from_millis(after_ms), tx.commit()).await;
            runtime::sleep(Duration::from_millis(200)).await;
            let prepared = cluster.groups.iter().map(|it| it.store.prepared_transactions());
            assert_eq!(prepared.sum::<usize>(), 0, "dropped after {after_ms} ms");
        });
    }
}

#[test]
fn a_panic_on_a_state_that_never_existed_is_retried() {
    in_virtual_time(async {
        let cluster = Cluster::new(5);
        let (client, keys) = (&cluster.healthy(), &cluster.keys("k", 2));
        let mut attempts = 0;
        let read = client.database.run(|tx| {
            attempts += 1;
            let is_first = attempts == 1;
            async move {
                let first = tx.get(&keys[0]).await?;
                if is_first {
                    let other = client.database.begin();
                    keys.iter().try_for_each(|key| other.set(key.clone(), value("new")))?;
                    other.commit().await?;
                    runtime::sleep(Duration::from_millis(200)).await;
                }
                assert_eq!(first, tx.get(&keys[1]).await?);
                Ok::<_, TransactionError>(first)
            }
        });
        assert_eq!((read.await.unwrap(), attempts), (Some(value("new")), 2));
    });
}

#[test]
fn a_committed_transaction_is_finished_even_if_nobody_meets_its_locks() {
    in_virtual_time(async {
        let cluster = Cluster::new(5);
        let keys = cluster.keys("k", 3);
        // Both prepares and the decide arrive, and nothing after them.
        assert!(!write_and_die(&cluster, 2, true).await);
        let held: usize = cluster.groups.iter().map(|group| group.held()).sum();
        assert_eq!(held, 3, "two parts and the record");
        cluster.resolve_all().await;
        for key in &keys {
            assert_eq!(cluster.stored(key).await.as_deref(), Some("new"));
        }
    });
}

#[test]
fn a_transaction_that_is_too_slow_is_aborted_and_runs_again() {
    in_virtual_time(async {
        let cluster = Cluster::new(5);
        let keys = cluster.keys("k", 2);
        // Messages take so long that locks are overdue before the decide.
        let slow = cluster.client(Faults { delay_ms_max: 900, ..Faults::default() }, 3);
        let quick = cluster.healthy();
        let write = slow.database.run(async |tx| {
            for key in &keys {
                tx.set(key.clone(), value("slow"))?;
            }
            Ok::<_, TransactionError>(())
        });
        let reads = async {
            for _ in 0..200 {
                let found = quick.database.run(async |tx| tx.get_many(&keys).await).await.unwrap();
                assert_eq!(found[0], found[1]);
                runtime::sleep(Duration::from_millis(20)).await;
            }
        };
        let (written, ()) = futures_util::future::join(write, reads).await;
        written.unwrap();
        cluster.resolve_all().await;
        assert_eq!(cluster.stored(&keys[0]).await.as_deref(), Some("slow"));
    });
}
