//! Measures random puts, gets and scans of a large state, without a log or a network.
//!
//! ```sh
//! cargo run --release -p aspen-storage --example state_speed -- KEYS VALUE_BYTES MEMORY_MIB
//! ```
//!
//! It loads the keys, and overwrites half as many in each of four rounds. History lasts one round.
//! Times are CPU times, and include flushes and merges. It needs Linux.

use std::error::Error;
use std::sync::Arc;

use aspen_core::{
    Command, GroupId, Key, KeyRange, LogIndex, Operation, Proposal, ProposalBatch, Revision,
    ScanRequest, Transaction, Value, codec,
};
use aspen_storage::state::{MemoryLimits, StateFormat};
use aspen_storage::{Entry, EntryPayload, Position, SqliteStateMachine, StateMachine};
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};

type Outcome<T = ()> = Result<T, Box<dyn Error>>;

const ENTRY_PUTS: u64 = 100;
const READS: u64 = 20_000;
const HEAD_BYTES: usize = 48 << 20;

struct Bench {
    state: Arc<SqliteStateMachine>,
    keys: u64,
    value: Vec<u8>,
    random: StdRng,
    entries: u64,
}

fn key(number: u64) -> Outcome<Key> {
    Ok(Key::new(format!("bench/{number:010}"))?)
}

/// Returns the process's CPU time in microseconds, and the bytes that it has written.
fn usage() -> Outcome<[u64; 2]> {
    let field = |file: &str, place: usize| -> Outcome<u64> {
        let text = std::fs::read_to_string(file)?;
        Ok(text.split_whitespace().nth(place).ok_or("a short file in /proc")?.parse()?)
    };
    let ticks = field("/proc/self/stat", 13)? + field("/proc/self/stat", 14)?;
    Ok([ticks * 10_000, field("/proc/self/io", 3)?])
}

impl Bench {
    async fn measure(&mut self, name: &str, count: u64) -> Outcome {
        let before = usage()?;
        match name {
            "get" => self.gets(count).await?,
            "scan of 100" => self.scans(count).await?,
            _ => self.puts(count, name == "load").await?,
        }
        let after = usage()?;
        let [cpu, bytes] = [0, 1].map(|it| (after[it] - before[it]) as f64 / count as f64);
        let file_mib = self.state.size().total_bytes >> 20;
        println!("{name:12} {cpu:7.1} µs {bytes:7.0} bytes written {file_mib:6} MiB");
        Ok(())
    }

    async fn puts(&mut self, count: u64, is_load: bool) -> Outcome {
        for first in (0..count).step_by(ENTRY_PUTS as usize) {
            let history = self.keys / 2;
            let horizon = Revision::new(self.state.revision().get().saturating_sub(history));
            let mut commands = vec![Command::Compact { horizon }];
            for number in first..first + ENTRY_PUTS {
                let number = if is_load { number } else { self.random.random_range(0..self.keys) };
                let success = vec![Operation::put(key(number)?, Value::new(self.value.clone())?)];
                commands.push(Command::Transaction(Transaction { success, ..Default::default() }));
            }
            let proposals = commands.into_iter().map(|command| Proposal { session: None, command });
            let batch =
                codec::encode(&ProposalBatch { time_ms: 0, proposals: proposals.collect() })?;
            self.entries += 1;
            let position =
                Position { index: LogIndex::new(self.entries), marker: Default::default() };
            self.state.apply(vec![Entry { position, payload: EntryPayload::Batch(batch) }]).await?;
        }
        // The second flush waits for the maintenance after the first.
        self.state.flush().await?;
        self.state.flush().await?;
        Ok(())
    }

    async fn gets(&mut self, count: u64) -> Outcome {
        for _ in 0..count / 100 {
            let keys = (0..100).map(|_| key(self.random.random_range(0..self.keys)));
            let request = (keys.collect::<Outcome<_>>()?, None);
            self.state.read(vec![request]).await.into_iter().try_for_each(|it| it.map(drop))?;
        }
        Ok(())
    }

    async fn scans(&mut self, count: u64) -> Outcome {
        for _ in 0..count {
            let start = key(self.random.random_range(0..self.keys))?.into_bytes();
            let request = ScanRequest { limit: 100, ..ScanRequest::new(KeyRange::from_key(start)) };
            self.state.scan(request, None).await?;
        }
        Ok(())
    }
}

#[tokio::main(flavor = "current_thread")]
async fn main() -> Outcome {
    let argument =
        |place, default| std::env::args().nth(place).map_or(Ok(default), |it| it.parse());
    let (keys, value_bytes) = (argument(1, 5_000_000_usize)? as u64, argument(2, 256)?);
    let format = StateFormat::SortedRuns;
    let dir = tempfile::tempdir()?;
    let state =
        SqliteStateMachine::open_in_format(dir.path(), GroupId::META, Default::default(), format)?;
    state.set_memory_limits(MemoryLimits::within(argument(3, 860)? << 20, HEAD_BYTES));
    let (value, random) = (vec![7; value_bytes], StdRng::seed_from_u64(1));
    let mut bench = Bench { state, keys, value, random, entries: 0 };
    bench.measure("load", keys).await?;
    for _ in 0..4 {
        bench.measure("put", keys / 2).await?;
        bench.measure("get", 10 * READS).await?;
        bench.measure("scan of 100", READS).await?;
    }
    Ok(bench.state.close().await?)
}
