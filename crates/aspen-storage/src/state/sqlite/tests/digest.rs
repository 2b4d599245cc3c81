//! Tests of digests: equal for equal entries, however the replicas stored them.

use aspen_core::{KeyRange, Operation, Revision, Value, WatchPosition};

use super::old_formats::downgrade;
use super::support::{
    Work, apply_model, compact, compare, database, entry, key, open, open_with, options, put,
    some_revision, transaction,
};
use crate::state::{
    Change, ChangesRequest, DigestScan, MemoryTables, SqliteStateMachine, StateDigest, StateError,
    StateMachine, StateOptions,
};

pub(super) async fn try_digest(machine: &SqliteStateMachine) -> Result<StateDigest, StateError> {
    finish(machine.integrity().begin_digest().await?).await
}

async fn finish(mut scan: DigestScan) -> Result<StateDigest, StateError> {
    loop {
        if let Some(digest) = scan.step().await? {
            return Ok(digest);
        }
    }
}

async fn digest(machine: &SqliteStateMachine) -> StateDigest {
    try_digest(machine).await.unwrap()
}

#[tokio::test]
async fn flushes_snapshots_and_rewrites_do_not_change_the_digest() {
    for seed in 0..3 {
        let dirs = [(); 3].map(|()| tempfile::tempdir().unwrap());
        let (eager, mut lazy, copy) =
            (open(dirs[0].path()), open(dirs[1].path()), open(dirs[2].path()));
        let (mut work, mut previous) = (Work::new(seed, 60), None);
        for number in 1..=240 {
            let entry = work.entry(eager.revision());
            for machine in [&eager, &lazy, &copy] {
                machine.apply(vec![entry.clone()]).await.unwrap();
            }
            if number % 3 == 0 {
                eager.flush().await.unwrap();
            }
            if let Some(format) = [(100, 5), (170, 6)].iter().find(|it| it.0 == number) {
                lazy.close().await.unwrap();
                downgrade(dirs[1].path(), format.1);
                lazy = open(dirs[1].path());
            }
            if number % 70 == 0 {
                std::fs::copy(
                    eager.snapshots().build_snapshot().await.unwrap().path,
                    dirs[2].path().join("in"),
                )
                .unwrap();
                copy.snapshots().install_snapshot(dirs[2].path().join("in")).await.unwrap();
            }
            if number % 40 == 0 {
                let expected = digest(&eager).await;
                assert_eq!(
                    [digest(&lazy).await, digest(&copy).await],
                    [expected; 2],
                    "{seed}, {number}"
                );
                assert_ne!(previous.replace(expected), Some(expected));
            }
        }
    }
}

/// Freezes the active layer without waking the flush thread, like a flush that takes long.
fn freeze(machine: &SqliteStateMachine) {
    let core = &machine.core;
    core.applier.lock().freeze(core, &mut core.memtable.write()).unwrap();
}

#[tokio::test]
async fn a_digest_begins_while_a_flush_is_stuck() {
    let dir = tempfile::tempdir().unwrap();
    let machine = open(dir.path());
    let write = |index| machine.apply(vec![entry(index, vec![transaction(vec![put(1, "v")])])]);
    let other_writer = database(dir.path());
    other_writer.execute_batch("BEGIN IMMEDIATE").unwrap();
    write(1).await.unwrap();
    freeze(&machine);
    write(2).await.unwrap();
    let _scan = machine.integrity().begin_digest().await.unwrap();
    assert_eq!(machine.core.memtable.read().active.changes(), 0);
    write(3).await.unwrap();
    other_writer.execute_batch("ROLLBACK").unwrap();
    assert_eq!(machine.flush().await.unwrap(), machine.applied());
}

#[tokio::test]
async fn a_layer_that_waits_behind_a_flush_is_read_and_hashed_like_any_other() {
    for seed in 0..6 {
        let dirs = [(); 2].map(|()| tempfile::tempdir().unwrap());
        let roomy = StateOptions { head_bytes_max: 64 << 20, ..options() };
        let busy = open_with(dirs[0].path(), roomy.clone());
        let idle = open_with(dirs[1].path(), roomy);
        let (mut model, mut work) = (MemoryTables::new(), Work::new(seed, 60));
        let mut write = async || {
            for _ in 0..12 {
                let entry = work.entry(busy.revision());
                let replies = apply_model(&mut model, &entry);
                idle.apply(vec![entry.clone()]).await.unwrap();
                assert_eq!(busy.apply(vec![entry]).await.unwrap(), [replies]);
                let at = some_revision(&model, &mut work);
                compare(&busy, &model, &mut work, at).await;
            }
            assert_eq!(history(&busy).await, history(&idle).await);
        };
        write().await;
        freeze(&busy);
        write().await;
        let (scan, expected) = (busy.freeze_for_digest().await.unwrap(), digest(&idle).await);
        write().await;
        assert_eq!(busy.core.memtable.read().layers().count(), 3);
        // A second digest flushes all layers before the first one's job has run.
        assert_eq!(digest(&busy).await, digest(&idle).await);
        assert_eq!(finish(scan).await.unwrap(), expected);

        write().await;
        freeze(&busy);
        write().await;
        let (scan, expected) =
            (busy.integrity().begin_digest().await.unwrap(), digest(&idle).await);
        write().await;
        assert_eq!(finish(scan).await.unwrap(), expected);
    }
}

async fn history(machine: &SqliteStateMachine) -> Vec<Change> {
    let (until, mut history) = (machine.revision(), Vec::new());
    let mut after = WatchPosition::through(machine.horizon());
    while after < WatchPosition::through(until) {
        let (range, visits_max, bytes_max) = (KeyRange::all(), 1_000, 1 << 20);
        let request = ChangesRequest { range, after, until, visits_max, bytes_max };
        let found = machine.changes(request).await.unwrap();
        history.extend(found.changes);
        after = found.through;
    }
    history
}

/// One replica records the deletion as the key's previous version, and the other has removed it.
#[tokio::test]
async fn a_key_that_returns_after_its_deletion_was_compacted_is_no_difference() {
    let dirs = [(); 2].map(|()| tempfile::tempdir().unwrap());
    let (eager, lazy) = (open(dirs[0].path()), open(dirs[1].path()));
    let delete = transaction(vec![Operation::Delete { key: key(1) }]);
    let write = || transaction(vec![put(1, "v")]);
    for (index, proposal) in (1..).zip([write(), delete, compact(Revision::new(2)), write()]) {
        lazy.apply(vec![entry(index, vec![proposal.clone()])]).await.unwrap();
        eager.apply(vec![entry(index, vec![proposal])]).await.unwrap();
        // The second flush waits for the compaction that follows the first.
        eager.flush().await.unwrap();
        eager.flush().await.unwrap();
    }
    assert_eq!(digest(&eager).await, digest(&lazy).await);
}

#[tokio::test]
async fn a_resumable_scan_ends_although_each_process_takes_only_one_step() {
    let dir = tempfile::tempdir().unwrap();
    let machine = open(dir.path());
    let large = |number| Operation::put(key(number), Value::new(vec![1; 100_000]).unwrap());
    machine.apply(vec![entry(1, vec![transaction((0..20).map(large).collect())])]).await.unwrap();
    let expected = digest(&machine).await;
    machine.close().await.unwrap();
    drop(machine);
    let mut have_ended = Vec::new();
    for _ in 0..5 {
        let machine = open(dir.path());
        let step =
            machine.integrity().begin_digest().await.unwrap().resumable().step().await.unwrap();
        have_ended.push(step.is_some());
        machine.close().await.unwrap();
    }
    assert_eq!(have_ended, [false, false, false, true, false]);
    assert_eq!(digest(&open(dir.path())).await, expected, "a comparison reads all rows");
}

#[tokio::test]
async fn a_scan_of_several_steps_sees_one_index_and_every_row() {
    let dir = tempfile::tempdir().unwrap();
    let machine = open(dir.path());
    let large = |number| Operation::put(key(number), Value::new(vec![1; 100_000]).unwrap());
    machine.apply(vec![entry(1, vec![transaction((0..20).map(large).collect())])]).await.unwrap();
    let expected = digest(&machine).await;

    let mut scan = machine.integrity().begin_digest().await.unwrap();
    machine.apply(vec![entry(2, vec![transaction(vec![put(19, "later")])])]).await.unwrap();
    machine.flush().await.unwrap();
    let mut steps = Vec::new();
    while steps.last().is_none_or(Option::is_none) {
        steps.push(scan.step().await.unwrap());
    }
    assert_eq!((steps.len(), steps.pop().unwrap()), (4, Some(expected)));

    let database = database(dir.path());
    let mut seen = vec![digest(&machine).await];
    for change in [
        "UPDATE large_value SET value = x'00' WHERE id = 7",
        "DELETE FROM undo WHERE revision = 2",
        "UPDATE register SET lease_grants = 5",
        "INSERT INTO leased VALUES (1, x'01')",
    ] {
        assert_eq!(database.execute(change, []).unwrap(), 1, "{change}");
        let changed = digest(&machine).await;
        assert!(!seen.contains(&changed), "{change}");
        seen.push(changed);
    }
}
