//! A state machine in SQLite files whose syncs fail: what it reported durable is not lost.
//!
//! SQLite writes again what the failed sync of a commit has lost, so a retry after one is harmless.
//! A retried checkpoint is not: pages that an earlier one has copied, while a reader kept it from
//! its end, are taken to be in the database, and the write-ahead log begins again over them.

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use aspen_core::runtime::sim::{plant, sleep};
use aspen_core::{
    Command, Consistency, GroupId, Key, KeyRange, LogIndex, Operation, Proposal, ProposalBatch,
    ScanRequest, Transaction, Value, codec,
};
use aspen_storage::state::HEAD_BYTES_MIN;
use aspen_storage::{
    Entry, EntryPayload, Position, SqliteStateMachine, StateMachine, StateOptions,
};
use aspen_tests::sim::files::{
    copy_after_kill, copy_after_power_failure, set_sync_failure, sync_has_failed, watch,
};
use bytes::Bytes;
use madsim::rand::{Rng, thread_rng};
use madsim::runtime::Runtime;
use rusqlite::{Connection, OpenFlags};

const GROUP: GroupId = GroupId::META;

/// Different keys. They are written in turn, so that a page is rarely written again soon.
const KEYS: u64 = 2_000;

/// How the process ends under which a sync has failed. Then the power goes.
#[derive(Clone, Copy, Debug)]
enum End {
    /// With the power.
    PowerFailed,
    /// In order.
    Closed,
    /// Killed, and its successor serves for a while.
    Killed,
}

/// A process' way to a group's state.
struct Replica {
    state: Arc<SqliteStateMachine>,
    /// A query or a snapshot under way: no checkpoint copies what was written since it began.
    reader: Option<Connection>,
    /// The last entry that was reported durable.
    durable: u64,
}

impl Replica {
    fn open(directory: &Path) -> Result<Self, String> {
        watch(directory);
        let options = StateOptions {
            head_bytes_max: HEAD_BYTES_MIN,
            flush_interval_ms: 200,
            ..StateOptions::default()
        };
        let state = SqliteStateMachine::open_in_format(
            directory,
            GROUP,
            options,
            aspen_storage::state::StateFormat::SortedRuns,
        );
        let state = state.map_err(|error| error.to_string())?;
        Ok(Self { state, reader: None, durable: 0 })
    }

    fn applied(&self) -> u64 {
        index(&self.state.applied().position)
    }

    /// Applies the next entries and flushes. What fails is not tried again here, but other work
    /// goes on.
    async fn work(&mut self) {
        let next = self.applied() + 1;
        let entries = (next..next + thread_rng().gen_range(1..40)).map(entry).collect();
        let _ = self.state.apply(entries).await;
        sleep(Duration::from_millis(thread_rng().gen_range(0..400))).await;
        if thread_rng().gen_bool(0.5) {
            let _ = self.state.flush().await;
        }
        self.durable = self.durable.max(index(&self.state.flushed().position));
    }

    /// Whether all is there that was reported durable, and nothing else.
    async fn judge(&self, durable: u64) -> Result<(), String> {
        let faults = self.state.integrity().check_integrity().await;
        let faults = faults.unwrap_or_else(|error| vec![error.to_string()]);
        if !faults.is_empty() {
            return Err(faults.join("; "));
        }
        let applied = self.applied();
        if applied < durable {
            return Err(format!("stands at entry {applied}, but {durable} was durable"));
        }
        match content(&*self.state).await? == expected(applied) {
            true => Ok(()),
            false => Err(format!("does not hold what {applied} entries left")),
        }
    }
}

fn index(position: &Option<Position>) -> u64 {
    position.as_ref().map_or(0, |position| position.index.get())
}

fn begin_read(directory: &Path) -> Connection {
    let flags = OpenFlags::SQLITE_OPEN_READ_ONLY | OpenFlags::SQLITE_OPEN_NO_MUTEX;
    let reader = Connection::open_with_flags(directory.join("state-1.db"), flags).unwrap();
    reader.execute_batch("BEGIN; SELECT count(*) FROM register").unwrap();
    reader
}

/// What an entry puts.
fn puts(index: u64) -> impl Iterator<Item = (Key, Value)> {
    let key =
        move |at| Key::new(format!("key {:04}", (4 * index + at) % KEYS).into_bytes()).unwrap();
    let value = move |at| Value::new(format!("{index} {at} ").repeat(60).into_bytes()).unwrap();
    (0..4).map(move |at| (key(at), value(at)))
}

fn entry(index: u64) -> Entry {
    let success = puts(index).map(|(key, value)| Operation::put(key, value)).collect();
    let command = Command::Transaction(Transaction { success, ..Transaction::default() });
    let proposals = vec![Proposal { session: None, command }];
    let batch = ProposalBatch { time_ms: 1_000 + index, proposals };
    let position = Position { index: LogIndex::new(index), marker: Bytes::from_static(b"at") };
    Entry { position, payload: EntryPayload::Batch(codec::encode(&batch).unwrap()) }
}

fn expected(applied: u64) -> BTreeMap<Key, Value> {
    (1..=applied).flat_map(puts).collect()
}

async fn content(state: &dyn StateMachine) -> Result<BTreeMap<Key, Value>, String> {
    let mut request =
        ScanRequest { consistency: Consistency::Stale, ..ScanRequest::new(KeyRange::all()) };
    let mut content = BTreeMap::new();
    loop {
        let page = state.scan(request.clone(), None).await.map_err(|error| error.to_string())?;
        content.extend(page.entries.into_iter().map(|entry| (entry.key, entry.value)));
        request.cursor = page.cursor;
        if request.cursor.is_none() {
            return Ok(content);
        }
    }
}

/// A sync fails under a process, which goes on until it ends; answers what the power then leaves
/// wrong.
async fn live(directory: &Path, end: End) -> Result<(), String> {
    let mut replica = Replica::open(directory)?;
    for _ in 0..thread_rng().gen_range(1..8) {
        replica.work().await;
    }
    for _ in 0..thread_rng().gen_range(2..8) {
        // Each begins before the last one ends.
        replica.reader = Some(begin_read(directory));
        replica.work().await;
    }
    replica.reader = None;
    set_sync_failure(directory, Some(thread_rng().gen_range(0..4)));
    while !sync_has_failed(directory) {
        replica.work().await;
    }
    for _ in 0..thread_rng().gen_range(0..10) {
        replica.work().await;
    }
    let (mut last, mut durable) = (directory.to_owned(), replica.durable);
    match end {
        End::PowerFailed => {}
        End::Closed => {
            let _ = replica.state.close().await;
            drop(replica);
            // Its threads let go of the files.
            sleep(Duration::from_secs(1)).await;
        }
        End::Killed => {
            last = directory.with_extension("successor");
            copy_after_kill(directory, &last);
            drop(replica);
            let mut successor = Replica::open(&last)?;
            successor.judge(durable).await?;
            for _ in 0..thread_rng().gen_range(0..10) {
                successor.work().await;
            }
            durable = successor.durable.max(durable);
        }
    }
    let left = directory.with_extension("left");
    copy_after_power_failure(&last, &left);
    Replica::open(&left)?.judge(durable).await
}

/// Runs a seed on a thread of its own, with or without the planted bug.
fn simulate(seed: u64, end: End, planted: bool) -> Result<(), String> {
    let run = || {
        let root = tempfile::tempdir().unwrap();
        let runtime = Runtime::with_seed_and_config(seed, madsim::Config::default());
        runtime.block_on(async {
            if planted {
                plant("retry-failed-sync");
            }
            live(&root.path().join("own"), end).await
        })
    };
    std::thread::scope(|scope| scope.spawn(run).join().unwrap())
}

/// Seeds of each end.
const SEEDS: u64 = 40;

const ENDS: [End; 3] = [End::PowerFailed, End::Closed, End::Killed];

#[test]
fn what_was_durable_survives_a_failed_sync() {
    let mut wrong = Vec::new();
    for end in ENDS {
        for seed in 0..SEEDS {
            if let Err(what) = simulate(seed, end, false) {
                wrong.push(format!("{end:?}, seed {seed}: {what}"));
            }
        }
    }
    assert!(wrong.is_empty(), "{}:\n{}", wrong.len(), wrong.join("\n"));
}

#[test]
fn a_failed_sync_that_is_tried_again_loses_what_was_durable() {
    for end in ENDS {
        let lost = (0..SEEDS).filter(|seed| simulate(*seed, end, true).is_err()).count();
        println!("{end:?}: {lost}");
        assert!(lost > 0, "{end:?}");
    }
}
