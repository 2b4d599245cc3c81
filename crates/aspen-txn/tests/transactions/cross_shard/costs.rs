//! The round trips, proposals and turns that transactions take.

use std::sync::atomic::{AtomicBool, Ordering};

use aspen_core::{KeyRange, KeyValueStore};
use aspen_txn::RangeQuery;
use futures_util::TryStreamExt;

use super::metered::Metered;
use super::support::{in_virtual_time, value};

#[test]
fn a_transfer_takes_five_round_trips_with_a_multi_get() {
    in_virtual_time(async {
        let store = Metered::new(4);
        let accounts = &store.keys[1..3];
        for (keys_per_get, round_trips) in [(2, 5), (1, 7)] {
            let transfer = store.database.run(async |tx| {
                for keys in accounts.chunks(keys_per_get) {
                    tx.get_many(keys).await?;
                }
                accounts.iter().try_for_each(|key| tx.set(key.clone(), value("1")))
            });
            assert_eq!(store.cost(transfer).await, (round_trips, vec![0, 2, 2, 0]));
        }
    });
}

#[test]
fn readers_log_nothing() {
    in_virtual_time(async {
        let store = Metered::new(4);
        for (count, round_trips) in [(1, 2), (4, 3)] {
            let read = store.database.run(async |tx| tx.get_many(&store.keys[..count]).await);
            assert_eq!(store.cost(read).await, (round_trips, vec![0; 4]));
        }
        let scan = store.database.scan(RangeQuery::new(KeyRange::all()).limit(10));
        assert_eq!(store.cost(scan.try_collect::<Vec<_>>()).await, (3, vec![0; 4]));
    });
}

#[test]
fn a_scan_with_one_put_logs_only_in_the_written_shard() {
    in_virtual_time(async {
        for count in [3, 8, 64] {
            let store = Metered::new(count);
            let run = store.database.run(async |tx| {
                tx.get_range(KeyRange::all()).await?;
                tx.set(store.keys[1].clone(), value("1"))
            });
            let mut proposals = vec![0; count];
            proposals[1] = 3;
            assert_eq!(store.cost(run).await, (8, proposals));
        }
    });
}

#[test]
fn a_single_read_only_shard_is_spared_on_request() {
    in_virtual_time(async {
        let store = Metered::new(3);
        for (is_requested, cost) in [(false, (5, vec![2, 2, 0])), (true, (7, vec![0, 3, 0]))] {
            let run = store.database.run(async |tx| {
                if is_requested {
                    tx.avoid_read_locks();
                }
                tx.get_many(&store.keys[..2]).await?;
                tx.set(store.keys[1].clone(), value("1"))
            });
            assert_eq!(store.cost(run).await, cost);
        }
    });
}

#[test]
fn a_contended_transaction_skips_silent_queues_until_it_reaches_its_own() {
    in_virtual_time(async {
        for (silent, expected) in [(0, 0), (1, 1), (3, 4), (6, 4)] {
            let (store, has_lost) = (Metered::new(6), AtomicBool::new(false));
            for shard in &store.shards[..silent] {
                shard.meter.lock().has_silent_queue = true;
            }
            let run = store.database.run(async |tx| {
                tx.get(&store.keys[4]).await?;
                if !has_lost.swap(true, Ordering::Relaxed) {
                    store.shards[4].store.set(store.keys[4].clone(), value("1")).await.unwrap();
                }
                tx.set(store.keys[5].clone(), value("1"))
            });
            run.await.unwrap();
            let queue = store.shards.iter().position(|shard| shard.meter.lock().turns > 0);
            assert_eq!(queue, Some(expected));
        }
    });
}
