//! Latencies that clients see before and during a command, such as a resize or a backup. Some put
//! keys, some get them, and others move money between accounts, whose sum is checked at the end.
//! `ASPEN_TICKET` names the cluster. Any failed request ends the run.
//!
//! `cargo run --release -p aspen-node --example latency_during -- aspen shard resize 8`

use std::cell::{Cell, RefCell};
use std::process::Command;
use std::time::Duration;

use aspen_client::Client;
use aspen_client::txn::{Database, TransactionError};
use aspen_core::{Key, KeyValueStore, Value, runtime};
use futures_util::future::{try_join, try_join_all};

type Outcome<T = ()> = Result<T, Box<dyn std::error::Error>>;

const WORKLOADS: [&str; 3] = ["put", "get", "bank"];
const PHASES: [&str; 2] = ["before", "during"];
const ACCOUNTS: u64 = 1_000;

/// The clients of each workload, and the mean pause of each after an operation.
const CLIENTS: usize = 4;
const PAUSE: Duration = Duration::from_millis(40);

/// How long the usual latencies are measured.
const BEFORE: Duration = Duration::from_secs(15);

struct Measurement {
    client: Client,
    database: Database,
    phase: Cell<usize>,
    /// By workload, and by the phase in which the operation began.
    latencies: RefCell<[[Vec<Duration>; PHASES.len()]; WORKLOADS.len()]>,
}

#[tokio::main]
async fn main() -> Outcome {
    let mut command = Command::new(std::env::args_os().nth(1).ok_or("name a command")?);
    command.args(std::env::args_os().skip(2));
    let client = Client::connect(&std::env::var("ASPEN_TICKET")?).await?;
    let database = Database::new(std::sync::Arc::new(client.clone()));
    let run = Measurement { client, database, phase: Cell::new(0), latencies: RefCell::default() };
    let clients = (0..CLIENTS * WORKLOADS.len()).map(|number| run.work(number % WORKLOADS.len()));
    try_join(try_join_all(clients), run.execute(command)).await?;
    run.report();
    let accounts = (0..ACCOUNTS).map(account).collect::<Outcome<Vec<Key>>>()?;
    let found = run.database.run(async |tx| tx.get_many(&accounts).await).await?;
    run.client.close().await;
    match found.iter().map(balance).sum::<i64>() {
        0 => Ok(()),
        sum => Err(format!("the accounts add up to {sum}").into()),
    }
}

fn account(number: u64) -> Outcome<Key> {
    Ok(Key::new(format!("account-{}", number % ACCOUNTS))?)
}

fn balance(account: &Option<Value>) -> i64 {
    let bytes = account.as_ref().and_then(|it| it.as_bytes().try_into().ok());
    bytes.map_or(0, i64::from_le_bytes)
}

impl Measurement {
    async fn execute(&self, mut command: Command) -> Outcome {
        runtime::sleep(BEFORE).await;
        self.phase.set(1);
        let began = runtime::now();
        let status = runtime::spawn_blocking(move || command.status()).await??;
        println!("the command took {:.1?}", runtime::elapsed(began));
        self.phase.set(PHASES.len());
        if status.success() { Ok(()) } else { Err(format!("the command failed: {status}").into()) }
    }

    async fn work(&self, workload: usize) -> Outcome {
        loop {
            let (began, number) = (runtime::now(), runtime::random_u64() % 100_000);
            let phase = self.phase.get();
            match WORKLOADS[workload] {
                "put" => self.put(number).await?,
                "get" => drop(self.client.get(Key::new(format!("put-{number}"))?).await?),
                _ => self.transfer([account(number)?, account(number + 1)?]).await?,
            }
            match self.latencies.borrow_mut()[workload].get_mut(phase) {
                Some(latencies) => latencies.push(runtime::elapsed(began)),
                None => return Ok(()),
            }
            runtime::sleep(PAUSE * (runtime::random_u64() % 200) as u32 / 100).await;
        }
    }

    async fn put(&self, number: u64) -> Outcome {
        self.client.set(Key::new(format!("put-{number}"))?, Value::new(vec![b'v'; 256])?).await?;
        Ok(())
    }

    async fn transfer(&self, accounts: [Key; 2]) -> Outcome {
        let transfer = self.database.run(async |tx| {
            let found = tx.get_many(&accounts).await?;
            for ((key, found), amount) in accounts.iter().zip(&found).zip([-1, 1]) {
                let value = Value::new((balance(found) + amount).to_le_bytes().to_vec());
                tx.set(key.clone(), value.unwrap_or_default())?;
            }
            Ok::<_, TransactionError>(())
        });
        Ok(transfer.await?)
    }

    fn report(&self) {
        for (workload, phases) in WORKLOADS.iter().zip(self.latencies.take()) {
            for (phase, mut all) in PHASES.iter().zip(phases) {
                all.sort_unstable();
                let at = |percent| all.get(all.len().saturating_sub(1) * percent / 100).copied();
                let [p50, p99, max] = [50, 99, 100].map(|percent| at(percent).unwrap_or_default());
                println!("{workload:4} {phase:6} p50 {p50:.1?}, p99 {p99:.1?}, longest {max:.1?}");
            }
        }
    }
}
