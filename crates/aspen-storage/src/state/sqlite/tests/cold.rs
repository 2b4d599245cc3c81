//! Tests of parallel lookups, for states that are not in the page cache.

use std::sync::atomic::Ordering;
use std::time::Duration;

use super::support::{
    Work, apply_model, compare, entry, key, open_with, options, put, transaction,
};
use crate::state::sqlite::StateOptions;
use crate::state::sqlite::apply::prefetch::prefetch;
use crate::state::{MemoryTables, StateMachine};

#[tokio::test]
async fn prefetched_entries_apply_as_in_the_model() {
    let dir = tempfile::tempdir().unwrap();
    let options = StateOptions { warm_bytes_max: 0, summary_bytes_max: 8_000, ..options() };
    let machine = open_with(dir.path(), options);
    let (mut model, mut work) = (MemoryTables::default(), Work::new(1, 400));
    for _ in 0..80 {
        let entries = vec![work.entry(machine.revision())];
        let replies = apply_model(&mut model, &entries[0]);
        // The lookups race with a change of the same keys, and its flush.
        tokio::join!(prefetch(&machine.core, &machine.pool, &entries), async {
            assert_eq!(machine.apply(entries.clone()).await.unwrap(), [replies]);
            machine.flush().await.unwrap();
        });
    }
    compare(&machine, &model, &mut work, None).await;
    assert!(machine.core.pool_connections.load(Ordering::Relaxed) > machine.core.options.readers);
}

#[tokio::test]
async fn slow_lookups_are_spread_over_more_readers() {
    let dir = tempfile::tempdir().unwrap();
    let open = || open_with(dir.path(), options());
    let loader = open();
    let puts = (0..4_000).map(|number| put(number, &"v".repeat(200))).collect();
    loader.apply(vec![entry(1, vec![transaction(puts)])]).await.unwrap();
    loader.close().await.unwrap();

    let machine = open();
    (0..32).for_each(|_| machine.core.disk_waits.note(Duration::from_millis(1)));
    let requests: Vec<(Vec<_>, _)> = (0..30)
        .map(|number| ((0..number % 7).map(|at| key(number * 50 + at)).collect(), None))
        .collect();
    for (reply, (keys, _)) in machine.read(requests.clone()).await.into_iter().zip(requests) {
        let found = reply.unwrap().values.into_iter().map(|entry| entry.unwrap().key);
        assert_eq!(found.collect::<Vec<_>>(), keys);
    }
    assert_eq!(machine.core.connections.count(), 5 * options().readers);
    assert!(!machine.core.has_long_reader());

    let is_cached = |number| machine.core.memtable.read().summary(&key(number)).is_some();
    let puts = (3_000..3_005).map(|number| put(number, "new")).collect();
    assert!(!(3_000..3_005).any(is_cached));
    prefetch(&machine.core, &machine.pool, &[entry(2, vec![transaction(puts)])]).await;
    assert!((3_000..3_005).all(is_cached));
    machine.close().await.unwrap();
    assert_eq!(machine.core.connections.count(), 0);
}
