//! Snapshots of several shards: each is a consistent state.

use std::sync::atomic::{AtomicBool, AtomicU32, Ordering};
use std::time::Duration;

use aspen_core::Position;
use aspen_core::{ErrorKind, Key, KeyRange, KeyValueStore, Revision, runtime};
use aspen_txn::{Snapshot, TransactionError};
use futures_util::TryStreamExt;

use super::link::Faults;
use super::support::{Client, Cluster, Random, in_virtual_time, key, number, value};

const ACCOUNTS: usize = 6;

async fn transfer(client: &Client, from: &Key, to: &Key) {
    client
        .database
        .run(async |tx| {
            for (account, change) in [(from, -1), (to, 1)] {
                let balance = number(tx.get(account).await?) + change;
                tx.set(account.clone(), value(&balance.to_string()))?;
            }
            Ok::<_, TransactionError>(())
        })
        .await
        .unwrap();
}

async fn balances(snapshot: &Snapshot) -> Vec<i64> {
    let all = snapshot.stream(KeyRange::prefix("account"));
    let all: Vec<_> = all.try_collect().await.unwrap();
    all.into_iter().map(|entry| number(Some(entry.value))).collect()
}

/// Money that is transferred between shards is in a snapshot exactly once, however many transfers
/// are running, and also when the snapshot is read again later.
#[test]
fn a_snapshot_holds_all_of_a_transaction_or_nothing() {
    in_virtual_time(async {
        let cluster = Cluster::new(4);
        let accounts = cluster.keys("account", ACCOUNTS);
        for account in &accounts {
            cluster.healthy().store.set(account.clone(), value("100")).await.unwrap();
        }
        let slow = |seed| cluster.client(Faults { delay_ms_max: 4, ..Faults::default() }, seed);
        let writers = (0..3).map(|seed| {
            let (client, accounts, mut random) = (slow(seed), &accounts, Random::new(seed));
            async move {
                for _ in 0..60 {
                    let from = random.below(ACCOUNTS as u64) as usize;
                    let to = (from + 1 + random.below(ACCOUNTS as u64 - 1) as usize) % ACCOUNTS;
                    transfer(&client, &accounts[from], &accounts[to]).await;
                }
            }
        });
        let reader = slow(9);
        let reads = async {
            let mut seen = Vec::new();
            for _ in 0..15 {
                let snapshot = reader.database.snapshot().await.unwrap();
                let found = balances(&snapshot).await;
                assert_eq!(found.iter().sum::<i64>(), 100 * ACCOUNTS as i64, "{found:?}");
                seen.push((snapshot.position().clone(), found));
            }
            seen
        };
        let (_, seen) = tokio::join!(futures_util::future::join_all(writers), reads);
        assert!(
            seen.windows(2).any(|pair| pair[0].1 != pair[1].1),
            "nothing was written meanwhile"
        );
        for (revision, found) in seen {
            let revision = Position::decode(&revision.encode().unwrap()).unwrap();
            assert_eq!(balances(&reader.database.snapshot_at(revision)).await, found);
        }
        cluster.resolve_all().await;
    });
}

/// A writer increments two keys of two shards in turn, without a pause. A snapshot is a consistent
/// state nevertheless, since it locks the shards against the writer.
#[test]
fn a_snapshot_is_taken_however_much_is_written() {
    in_virtual_time(async {
        let cluster = Cluster::new(4);
        let keys = cluster.keys("k", 2);
        let slow = |seed| cluster.client(Faults { delay_ms_max: 3, ..Faults::default() }, seed);
        let (writer, reader, is_over) = (slow(1), slow(2), AtomicBool::new(false));
        let writes = async {
            for count in 1.. {
                for key in &keys {
                    writer.store.set(key.clone(), value(&count.to_string())).await.unwrap();
                }
                if is_over.load(Ordering::Relaxed) {
                    return;
                }
            }
        };
        let reads = async {
            for _ in 0..20 {
                runtime::sleep(Duration::from_millis(5)).await;
                let snapshot = reader.database.snapshot().await.unwrap();
                let found = snapshot.get_many(&keys).await.unwrap();
                let found: Vec<i64> =
                    found.into_iter().map(|it| number(it.map(|it| it.value))).collect();
                assert!((0..=1).contains(&(found[0] - found[1])), "{found:?}");
            }
            is_over.store(true, Ordering::Relaxed);
        };
        tokio::join!(writes, reads);
        assert!(reader.process.steps.load(Ordering::Relaxed) > 0, "nobody was held off");
        cluster.resolve_all().await;
    });
}

#[test]
fn a_snapshot_of_a_partition_asks_and_reads_one_shard() {
    in_virtual_time(async {
        let cluster = Cluster::new(4);
        let client = cluster.healthy();
        let keys = cluster.keys("k", 2);
        let inside = |key: &Key| KeyRange::prefix([key.as_bytes(), b"\0"].concat());
        let first = Key::new(inside(&keys[0]).start).unwrap();
        client.store.set(first.clone(), value("v")).await.unwrap();
        let snapshot = client.database.snapshot_of(&inside(&keys[0])).await.unwrap();
        assert_eq!(snapshot.revision(), Revision::new(1));
        assert!(snapshot.get(&first).await.unwrap().is_some());
        let error = snapshot.get(&keys[1]).await.unwrap_err();
        assert_eq!(error.kind(), ErrorKind::Invalid, "{error}");
        let all = client.database.snapshot().await.unwrap();
        assert_eq!(all.revision(), Revision::OF_SEVERAL_SHARDS);
        assert!(all.get(&key("other")).await.unwrap().is_none());
    });
}

/// A closure that reads one account before a transfer and the other after it sees a wrong sum. The
/// error that it returns because of that must not end the run.
#[test]
fn an_error_caused_by_inconsistent_reads_does_not_end_the_run() {
    in_virtual_time(async {
        let cluster = Cluster::new(4);
        let accounts = cluster.keys("account", 2);
        let client = cluster.healthy();
        for account in &accounts {
            client.store.set(account.clone(), value("100")).await.unwrap();
        }
        let runs = AtomicU32::new(0);
        let sum = client.database.run(async |tx| {
            let run = runs.fetch_add(1, Ordering::Relaxed);
            let mut sum = number(tx.get(&accounts[0]).await?);
            if run == 0 {
                transfer(&client, &accounts[0], &accounts[1]).await;
            }
            sum += number(tx.get(&accounts[1]).await?);
            match sum {
                200 => Ok(run),
                _ => Err(Box::<dyn std::error::Error>::from(format!("the sum is {sum}"))),
            }
        });
        assert_eq!(sum.await.unwrap(), 1);
        let refused = client.database.run(async |tx| {
            tx.get_many(&accounts).await?;
            Err::<(), Box<dyn std::error::Error>>("no".into())
        });
        assert_eq!(refused.await.unwrap_err().to_string(), "no");
        cluster.resolve_all().await;
    });
}

#[test]
fn a_snapshot_of_a_range_refuses_other_keys_even_in_its_shard() {
    in_virtual_time(async {
        let client = Cluster::new(4).healthy();
        let snapshot = client.database.snapshot_of(&KeyRange::prefix("p\0a")).await.unwrap();
        assert_eq!(snapshot.get(&key("p\0a1")).await, Ok(None));
        let wider = KeyRange::prefix("p\0");
        for error in [
            snapshot.get(&key("p\0b")).await.unwrap_err(),
            snapshot.get_range(wider.clone()).await.unwrap_err(),
            snapshot.count(wider).await.unwrap_err(),
        ] {
            assert!(matches!(error, TransactionError::Invalid(_)), "{error}");
        }
    });
}
