//! Tests of the cache of ranges.

use aspen_core::{Key, KeyRange, Operation, Revision, ScanOrder, ScanRequest};

use super::support::{
    Work, apply_model, compare, entry, key, open_with, options, put, some_revision, transaction,
};
use crate::state::sqlite::{SqliteStateMachine, StateOptions};
use crate::state::{MemoryLimits, MemoryTables, StateMachine};

/// Without the cache of single keys, which would answer in the blocks' place.
fn open(dir: &tempfile::TempDir) -> std::sync::Arc<SqliteStateMachine> {
    let options = StateOptions { warm_bytes_max: 0, summary_bytes_max: 0, ..options() };
    open_with(dir.path(), options)
}

#[tokio::test]
async fn blocks_below_any_changes_answer_as_the_model() {
    let mut from_blocks = [0; 2];
    for seed in 0..6 {
        let dir = tempfile::tempdir().unwrap();
        let (machine, mut model, mut work) =
            (open(&dir), MemoryTables::default(), Work::new(seed, 400));
        for step in 0..200 {
            let entry = work.entry(machine.revision());
            let replies = apply_model(&mut model, &entry);
            assert_eq!(machine.apply(vec![entry]).await.unwrap(), [replies]);
            if step % 7 == 0 {
                machine.flush().await.unwrap();
            }
            let at = some_revision(&model, &mut work).filter(|_| step % 3 == 0);
            compare(&machine, &model, &mut work, at).await;
            let order = [ScanOrder::Forward, ScanOrder::Reverse][step % 2];
            let request = ScanRequest { order, limit: 20, ..ScanRequest::new(work.range()) };
            let page = machine.core.memtable.read().page(&request, machine.revision());
            if let Ok(page) = page {
                assert_eq!(page, model.scan(&request, None).unwrap());
                from_blocks[step % 2] += 1;
            }
        }
    }
    assert!(from_blocks.iter().all(|pages| *pages > 25), "{from_blocks:?}");
}

#[tokio::test]
async fn neighbours_are_read_ahead_within_a_bound() {
    let dir = tempfile::tempdir().unwrap();
    let machine = open(&dir);
    let puts = (0..5_000).map(|number| put(number, &"v".repeat(200))).collect();
    machine.apply(vec![entry(1, vec![transaction(puts)])]).await.unwrap();
    machine.flush().await.unwrap();
    let neighbours: Vec<Key> = (90..110).map(key).collect();
    assert_eq!(machine.read_in_memory(&neighbours, None), None);
    machine.read(vec![(vec![key(100)], None)]).await;
    assert_eq!(
        machine.read_in_memory(&neighbours, None).unwrap().values.iter().flatten().count(),
        20
    );
    for first in (0..5_000).step_by(100) {
        let range = KeyRange::half_open(key(first).into_bytes(), key(first + 100).into_bytes());
        assert_eq!(machine.scan(ScanRequest::new(range), None).await.unwrap().entries.len(), 100);
        let held = machine.core.memtable.read().blocks.bytes();
        assert!(held <= 3 * options().head_bytes_max);
    }
    // A full cache still takes in a range that is read often.
    let (often, request) =
        ([key(4_900)], ScanRequest::new(KeyRange::from_key(key(4_900).into_bytes())));
    for _ in 0..5_000 {
        if machine.read_in_memory(&often, None).is_some() {
            return;
        }
        machine.scan(request.clone(), None).await.unwrap();
    }
    panic!("it is not cached");
}

#[tokio::test]
async fn the_caches_follow_new_limits() {
    let dir = tempfile::tempdir().unwrap();
    let machine = open(&dir);
    machine.set_memory_limits(MemoryLimits::within(64 << 20, 1 << 20));
    let puts = (0..10_000).map(|number| put(number, &"v".repeat(500))).collect();
    machine.apply(vec![entry(1, vec![transaction(puts)])]).await.unwrap();
    machine.flush().await.unwrap();
    for first in (0..10_000).step_by(100) {
        let range = KeyRange::half_open(key(first).into_bytes(), key(first + 100).into_bytes());
        machine.scan(ScanRequest::new(range), None).await.unwrap();
    }
    let cached =
        || (0..10_000).filter_map(|number| machine.read_in_memory(&[key(number)], None)).count();
    assert!(machine.core.memtable.read().blocks.bytes() > 9_900 * 500);
    assert_eq!((cached(), machine.core.head_bytes_max()), (10_000, 1 << 20));
    machine.set_memory_limits(MemoryLimits::within(500_000, 1 << 20));
    assert!(cached() < 1_000);
    assert_eq!(machine.core.head_bytes_max(), 125_000);
}

#[tokio::test]
async fn deleted_keys_are_skipped_until_one_returns() {
    for order in [ScanOrder::Forward, ScanOrder::Reverse] {
        let dir = tempfile::tempdir().unwrap();
        let machine = open(&dir);
        let write = async |index, operations| {
            machine.apply(vec![entry(index, vec![transaction(operations)])]).await.unwrap();
            machine.flush().await.unwrap();
        };
        let count = async |at: u64| {
            let request = ScanRequest { order, limit: 5_000, ..ScanRequest::new(KeyRange::all()) };
            machine.scan(request, Some(Revision::new(at))).await.unwrap().count
        };
        write(0, (0..100).map(|number| put(number, "v")).collect()).await;
        write(1, (1..99).map(|number| Operation::Delete { key: key(number) }).collect()).await;
        assert_eq!(count(2).await, 2);
        assert!(machine.core.memtable.read().deleted.contains(key(50).as_bytes()));
        write(2, vec![put(50, "back")]).await;
        assert_eq!([count(1).await, count(2).await, count(3).await], [100, 2, 3]);
    }
}
