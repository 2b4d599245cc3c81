//! Benchmark of a change of the number of shards, as the clients of a running cluster see it: some
//! put keys, others move money between accounts, whose sum is checked at the end. The cluster holds
//! the data already (`aspen bench --workload load`), and `ASPEN_TICKET` names it.
//!
//! `cargo run --release -p aspen-node --example resize_speed -- SHARDS [MB_PER_S]`

use std::cell::{Cell, RefCell};
use std::time::Duration;

use aspen_client::Client;
use aspen_core::{
    ControlRequest, ControlResponse, Key, KeyValueStore, ResizePhase, ResizeRequest, ResizeStatus,
    Value, runtime,
};
use aspen_txn::{Database, TransactionError};
use futures_util::future::{try_join, try_join_all};

type Outcome<T = ()> = Result<T, Box<dyn std::error::Error>>;

const WORKLOADS: [&str; 2] = ["put", "bank"];
const PHASES: [&str; 4] = ["before", "copy", "switch", "after"];
const ACCOUNTS: u64 = 1_000;

/// The clients of each workload, and the pause of each after an operation.
const CLIENTS: usize = 4;
const PAUSE: Duration = Duration::from_millis(40);

/// How long the phases before and after the change are.
const AROUND: Duration = Duration::from_secs(15);

struct Measurement {
    client: Client,
    database: Database,
    phase: Cell<usize>,
    /// By workload, and by the phase in which the operation ended.
    latencies: RefCell<[[Vec<Duration>; PHASES.len()]; WORKLOADS.len()]>,
}

#[tokio::main]
async fn main() -> Outcome {
    let shards = std::env::args().nth(1).ok_or("name the number of shards")?.parse()?;
    let mb_per_s = std::env::args().nth(2).map(|rate| rate.parse()).transpose()?;
    let client = Client::connect(&std::env::var("ASPEN_TICKET")?).await?;
    let database = Database::new(std::sync::Arc::new(client.clone()));
    let run = Measurement { client, database, phase: Cell::new(0), latencies: RefCell::default() };
    let clients = (0..CLIENTS * WORKLOADS.len()).map(|number| run.work(number % WORKLOADS.len()));
    try_join(try_join_all(clients), run.resize(ResizeRequest::Start { shards, mb_per_s })).await?;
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
    async fn resize(&self, start: ResizeRequest) -> Outcome {
        runtime::sleep(AROUND).await;
        let (mut status, began) = (self.ask(start).await?, runtime::now());
        while status.ended_ms.is_none() {
            let copies = matches!(status.phase, ResizePhase::Preparing | ResizePhase::Copying);
            self.phase.set(if copies { 1 } else { 2 });
            runtime::sleep(Duration::from_millis(100)).await;
            status = self.ask(ResizeRequest::Status).await?;
        }
        let ResizeStatus { from, to, keys, bytes, .. } = status;
        let seconds = began.elapsed().as_secs_f64();
        println!(
            "{from} to {to}: {keys} keys in {seconds:.1} s, {:.1} MB/s",
            bytes as f64 / 1e6 / seconds
        );
        // Those who waited for the switch end a moment after it.
        for (phase, time) in [(2, Duration::from_secs(2)), (3, AROUND), (4, Duration::ZERO)] {
            self.phase.set(phase);
            runtime::sleep(time).await;
        }
        Ok(())
    }

    async fn ask(&self, request: ResizeRequest) -> Outcome<ResizeStatus> {
        match self.client.control(ControlRequest::Resize(request)).await? {
            ControlResponse::Resize(Some(status)) => Ok(*status),
            other => Err(format!("unexpected answer: {other:?}").into()),
        }
    }

    async fn work(&self, workload: usize) -> Outcome {
        loop {
            let (began, number) = (runtime::now(), runtime::random_u64() % 100_000);
            match WORKLOADS[workload] {
                "put" => self.put(number).await?,
                _ => self.transfer([account(number)?, account(number + 1)?]).await?,
            }
            match self.latencies.borrow_mut()[workload].get_mut(self.phase.get()) {
                Some(latencies) => latencies.push(began.elapsed()),
                None => return Ok(()),
            }
            runtime::sleep(PAUSE).await;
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
