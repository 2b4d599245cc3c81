//! The check that readers finish and do not hold up writers, in a phase without faults.
//!
//! Each writer sets two keys back to back: one in a shared partition and one in a partition of its
//! own. Writers never conflict with each other, and the shared partition almost always has locks.
//! A *round* ends when every writer has completed another write.

use std::fmt::Display;
use std::time::Duration;

use aspen_core::runtime;
use aspen_core::{Key, KeyRange, Operation, ReadRequest, ScanRequest, WriteCommand};
use aspen_txn::{Database, Transaction, TransactionError};
use futures_util::future::{try_join, try_join_all};
use tokio::sync::watch;

use crate::check::{Violation, count};
use crate::workload::key_space::{KeySpace, text};
use crate::workload::{Connect, Context, READ_ONLY_CLIENT, Stop};

const PREFIX: &str = "contention_progress-";

const WRITERS: usize = 4;

/// The number of readers that run at once to starve the writers.
const READERS: usize = 16;

/// A reader's pause between two reads, which bounds the cost of a seed with a fast network.
const READ_PAUSE: Duration = Duration::from_millis(10);

const READER_ATTEMPTS_MAX: u32 = 3;

/// How long a closure waits for the writers: less than the default `age_ms_max`.
const CLOSURE_TIMEOUT: Duration = Duration::from_secs(4);

/// The number of rounds that are timed, without readers and with them.
const ROUNDS: u64 = 8;

/// Writers starve if readers slow them by more than this factor, beyond [`SLOWDOWN_GRACE`].
const SLOWDOWN_MAX: u32 = 10;

/// Allows for backoffs, which are no shorter on a fast cluster.
const SLOWDOWN_GRACE: Duration = Duration::from_secs(2);

const READERS_FINISH: &str = "a read-only transaction finishes in three attempts";
const WRITERS_FINISH: &str = "readers do not starve writers";

/// Runs the phase.
pub(super) async fn check(connect: &Connect<'_>) -> Result<(), Violation> {
    let writers = Writers { context: connect(0), completed: watch::Sender::new([0; WRITERS]) };
    let clients = [connect(1), connect(READ_ONLY_CLIENT)];
    let checks = async {
        // The first round also opens sessions.
        writers.rounds(1).await;
        let start = runtime::now();
        writers.rounds(ROUNDS).await;
        let alone = runtime::now().saturating_duration_since(start);
        for client in &clients {
            try_join(read_slowly(client, &writers, false), read_slowly(client, &writers, true))
                .await?;
        }
        read_in_crowd(&clients, &writers, alone).await
    };
    let writing = try_join_all((0..WRITERS).map(|writer| writers.run(writer)));
    tokio::select! {
        biased;
        result = checks => result,
        failed = writing => failed.map(drop),
    }
}

struct Writers {
    context: Context,
    /// The number of acknowledged writes of each writer.
    completed: watch::Sender<[u64; WRITERS]>,
}

impl Writers {
    /// Writes until a write fails.
    async fn run(&self, writer: usize) -> Result<(), Violation> {
        loop {
            let value = text(self.completed.borrow()[writer]);
            let operations = keys(writer).map(|key| Operation::put(key, value.clone())).into();
            let written = self.context.store.write(WriteCommand::Batch { operations }).await;
            written.map_err(|error| Violation::new(WRITERS_FINISH, error.to_string()))?;
            self.completed.send_modify(|completed| completed[writer] += 1);
            count("progress", "writes", 1);
        }
    }

    async fn rounds(&self, rounds: u64) {
        let targets = self.completed.borrow().map(|completed| completed + rounds);
        let is_over = |completed: &[u64; WRITERS]| {
            completed.iter().zip(&targets).all(|(completed, target)| completed >= target)
        };
        self.completed.subscribe().wait_for(is_over).await.expect("the sender is alive");
    }
}

/// Runs a read-only transaction whose closure waits until the keys that it read are overwritten.
/// If it `wanders`, each attempt reads the keys of one more writer.
async fn read_slowly(client: &Context, writers: &Writers, wanders: bool) -> Result<(), Violation> {
    let (database, mut attempts) = (Database::new(client.store.clone()), 0);
    let run = database.run(|tx: Transaction| {
        attempts += 1;
        let attempt = attempts;
        async move {
            if attempt > READER_ATTEMPTS_MAX {
                let detail = format!("{} began attempt {attempt}", client.client);
                return Ok(Err(Violation::new(READERS_FINISH, detail)));
            }
            if wanders {
                for writer in 0..=attempt as usize {
                    tx.get_many(&keys(writer)).await?;
                }
            } else {
                tx.get_range(KeyRange::prefix(PREFIX)).await?;
            }
            // The writes of the first round may have committed before the read.
            let waited = runtime::timeout(CLOSURE_TIMEOUT, writers.rounds(2)).await;
            Ok::<_, TransactionError>(waited.map_err(|_| {
                let detail = format!("writers stalled in attempt {attempt} of {}", client.client);
                Violation::new("no writer waits for a reader's closure", detail)
            }))
        }
    });
    run.await.map_err(|error| Violation::new(READERS_FINISH, error.to_string()))??;
    count("progress", "slow read-only transactions", 1);
    count("progress", "slow closures", attempts as usize);
    Ok(())
}

/// Runs many readers until the writers have completed the rounds that took `alone` without them.
async fn read_in_crowd(
    clients: &[Context; 2],
    writers: &Writers,
    alone: Duration,
) -> Result<(), Violation> {
    let stop = &Stop::new();
    let readers = (0..READERS).map(|reader| async move {
        while !stop.is_set() {
            read_quickly(&clients[reader % 2], reader / 2).await?;
            count("progress", "reads of a busy range", 1);
            runtime::sleep(READ_PAUSE).await;
        }
        Ok(())
    });
    let timed = async {
        let bound = alone * SLOWDOWN_MAX + SLOWDOWN_GRACE;
        let waited = runtime::timeout(bound, writers.rounds(ROUNDS)).await;
        stop.set();
        let detail =
            format!("{ROUNDS} rounds took {alone:?} alone, and over {bound:?} with readers");
        waited.map_err(|_| Violation::new(WRITERS_FINISH, detail))
    };
    try_join(try_join_all(readers), timed).await.map(drop)
}

async fn read_quickly(client: &Context, kind: usize) -> Result<(), Violation> {
    let unreadable = |error: &dyn Display| {
        let detail = format!("read of kind {kind} by {}: {error}", client.client);
        Violation::new("a range under constant writes is readable", detail)
    };
    let (store, is_wide) = (&client.store, kind % 2 == 1);
    let range = &if is_wide { KeyRange::prefix(PREFIX) } else { shared().range("") };
    let scan = ScanRequest::new(range.clone());
    let read = match kind / 2 {
        0 => store.scan(scan).await.map(drop),
        1 => store.scan_first(ScanRequest { limit: 3, ..scan }).await.map(drop),
        2 => {
            let keys = (0..WRITERS).flat_map(keys).filter(|key| range.contains(key.as_bytes()));
            let request = ReadRequest { keys: keys.collect(), consistency: scan.consistency };
            store.read(request).await.map(drop)
        }
        _ => {
            let database = Database::new(store.clone());
            let run = database.run_committed(|tx| async move { tx.get_range(range.clone()).await });
            let attempts = run.await.map_err(|error| unreadable(&error))?.attempts;
            if attempts > READER_ATTEMPTS_MAX {
                return Err(Violation::new(READERS_FINISH, format!("a scan took {attempts}")));
            }
            Ok(())
        }
    };
    read.map_err(|error| unreadable(&error))
}

fn shared() -> KeySpace {
    KeySpace::new(format!("{PREFIX}shared"))
}

fn keys(writer: usize) -> [Key; 2] {
    [KeySpace::new(format!("{PREFIX}{writer}")).key("own"), shared().key(writer)]
}
