//! Transactions of several clients that contend for the same keys.
//!
//! Invariants: totals are exact, and no transaction starves. The tests count attempts, not time.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use aspen_client::Client;
use aspen_core::request::access::IssueTicket;
use aspen_core::request::contention::{GetContendedKeys, ProtectReads, TakeTurn};
use aspen_core::request::health::{GetAilments, GetLeader};
use aspen_core::turn::{Claim, Footprint};
use aspen_core::{
    ErrorKind, GroupId, Key, KeyRange, KeyValueStore, NodeId, Operation, Rights, TransactionId,
    Value, runtime,
};
use aspen_tests::workload::Stop;
use aspen_tests::{ProcessCluster, shard_flags};
use aspen_txn::{Database, RunOptions, Transaction, TransactionError};
use futures_util::future::{join, join_all};

use crate::upgrade::{LAST_RELEASE, released};

const CLIENTS: usize = 3;

/// The number of concurrent tasks over all clients, and of the transactions that each runs.
const TASKS: usize = 48;
const RUNS: usize = 6;

/// Limits on the attempts of one transaction, and on their mean. Protection starts at the third.
const ATTEMPTS_MAX: u32 = 10;
const MEAN_ATTEMPTS_MAX: f64 = 4.0;

/// Few enough accounts that transfers conflict.
const ACCOUNTS: usize = 12;

/// The number of keys that the large transaction reads.
const LARGE_READ_KEYS: usize = 1_000;

/// How long the next writes may take to be acknowledged: many elections.
const PROGRESS_TIMEOUT: Duration = Duration::from_secs(60);

fn key(number: usize) -> Key {
    Key::try_from(format!("key/{number:04}").as_str()).unwrap()
}

fn encode(number: i64) -> Value {
    Value::new(number.to_le_bytes().to_vec()).unwrap()
}

fn decode(value: Option<Value>) -> i64 {
    value.map_or(0, |value| i64::from_le_bytes(value.as_bytes().try_into().unwrap()))
}

/// Clients with separate connections, and a database on each.
struct Clients {
    clients: Vec<Client>,
    databases: Vec<Database>,
}

impl Clients {
    async fn connect(cluster: &ProcessCluster) -> Self {
        Self::with_ticket(&cluster.ticket()).await
    }

    async fn with_ticket(ticket: &str) -> Self {
        let connect = |_| async { Client::connect(ticket).await.unwrap() };
        let clients = join_all((0..CLIENTS).map(connect)).await;
        // A turn may follow three times `TASKS` commits, which a busy machine takes long for.
        let options = RunOptions { timeout_ms: 120_000, ..RunOptions::default() };
        let database = |client: &Client| {
            Database::new(Arc::new(client.clone())).with_options(options.clone()).unwrap()
        };
        Self { databases: clients.iter().map(database).collect(), clients }
    }

    /// Adds amounts to keys in one transaction of a task's client, and returns the attempts.
    async fn add(&self, task: usize, amounts: &[(usize, i64)]) -> Result<u32, TransactionError> {
        let body = |tx: Transaction| async move {
            for &(number, amount) in amounts {
                let sum = decode(tx.get(&key(number)).await?) + amount;
                tx.set(key(number), encode(sum))?;
            }
            Ok::<_, TransactionError>(())
        };
        Ok(self.databases[task % CLIENTS].run_committed(body).await?.attempts)
    }

    async fn read(&self, number: usize) -> i64 {
        decode(self.clients[0].get(key(number)).await.unwrap().map(|entry| entry.value))
    }

    async fn close(self) {
        for client in self.clients {
            client.close().await;
        }
    }
}

/// Runs numbered transactions, each of which adds its `amounts`, and checks totals and attempts.
async fn contend(clients: &Clients, amounts: fn(usize) -> Vec<(usize, i64)>) {
    let task = |task: usize| async move {
        let mut attempts = Vec::new();
        for run in task * RUNS..(task + 1) * RUNS {
            attempts.push(clients.add(task, &amounts(run)).await.unwrap());
        }
        attempts
    };
    let attempts = join_all((0..TASKS).map(task)).await.concat();

    let mut totals = [0; ACCOUNTS];
    (0..TASKS * RUNS).flat_map(amounts).for_each(|(number, amount)| totals[number] += amount);
    assert_eq!(join_all((0..ACCOUNTS).map(|number| clients.read(number))).await, totals);
    let mean = f64::from(attempts.iter().sum::<u32>()) / attempts.len() as f64;
    assert!(mean <= MEAN_ATTEMPTS_MAX, "a mean of {mean} attempts: {attempts:?}");
    assert!(attempts.iter().all(|count| *count <= ATTEMPTS_MAX), "{attempts:?}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn process_increments_of_one_key_need_few_attempts() {
    let cluster = ProcessCluster::start(3).await;
    let clients = Clients::connect(&cluster).await;
    contend(&clients, |_| vec![(0, 1)]).await;
    clients.close().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "slow; `cargo xtask test --full` runs it"]
async fn process_cross_shard_transfers_need_few_attempts() {
    let cluster = ProcessCluster::start_with(3, |id| shard_flags(id, 4)).await;
    let clients = Clients::connect(&cluster).await;
    clients.clients[0].learn_shards().await.unwrap();
    let shard_of = |number| clients.clients[0].sole_shard(&KeyRange::single(&key(number)));
    assert!((1..ACCOUNTS).any(|number| shard_of(number) != shard_of(0)));
    contend(&clients, |run| {
        let (from, amount) = (run % ACCOUNTS, 1 + run as i64);
        let to = (from + 1 + run % (ACCOUNTS - 1)) % ACCOUNTS;
        vec![(from, -amount), (to, amount)]
    })
    .await;
    clients.close().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn process_a_scoped_ticket_takes_turns_only_within_its_scope() {
    let cluster = ProcessCluster::start(1).await;
    let admin = cluster.client().await;
    let ticket = admin.request(&IssueTicket::new("app", Rights::Write, ["key/"])).await.unwrap();
    let clients = Clients::with_ticket(&ticket).await;
    contend(&clients, |_| vec![(0, 1)]).await;
    let (client, group) = (&clients.clients[0], GroupId::from_raw(1));
    let hot = client.request(&GetContendedKeys { range: KeyRange::prefix("key/") }).await.unwrap();
    assert!(hot.iter().any(|hot| hot.key == key(0).as_bytes() && hot.waits > 0), "{hot:?}");
    let leader = client.request(&GetLeader { group }).await.unwrap();
    assert_eq!(leader.map(|(_, node)| node), Some(NodeId::new(1)));

    let success = vec![Operation::put(Key::try_from("other").unwrap(), encode(1))];
    let outside = aspen_core::Transaction { success, ..Default::default() };
    let id = TransactionId { begun_ms: runtime::unix_time_ms(), nonce: runtime::random_bytes() };
    let claim = Claim { id, footprint: Footprint::of([&outside].into_iter()), hold_ms: 100 };
    let refusals = [
        client.request(&TakeTurn { group, claim: claim.clone() }).await.unwrap_err(),
        client.request(&ProtectReads { group, claim }).await.unwrap_err(),
        client.request(&GetContendedKeys { range: KeyRange::all() }).await.unwrap_err(),
        client.request(&GetAilments).await.unwrap_err(),
    ];
    assert!(refusals.iter().all(|error| error.kind() == ErrorKind::Denied), "{refusals:?}");
    join(admin.close(), clients.close()).await;
}

/// The number of acknowledged writes of background tasks, and the flag that stops them.
#[derive(Default)]
struct Progress {
    acknowledged: AtomicU64,
    stop: Stop,
}

impl Progress {
    async fn more_writes(&self, count: u64, cluster: &ProcessCluster) {
        let target = self.acknowledged.load(Ordering::SeqCst) + count;
        let waited = tokio::time::timeout(PROGRESS_TIMEOUT, async {
            while self.acknowledged.load(Ordering::SeqCst) < target {
                tokio::time::sleep(Duration::from_millis(5)).await;
            }
        });
        waited.await.unwrap_or_else(|_| cluster.fail("the writers make no progress"));
    }
}

async fn large_transaction_commits_beside_puts(shards: u16) {
    let cluster = ProcessCluster::start_with(3, move |id| shard_flags(id, shards)).await;
    let (clients, progress) = (Clients::connect(&cluster).await, Progress::default());
    let keys: Vec<Key> = (0..LARGE_READ_KEYS).map(key).collect();
    let put = async |task: usize| {
        let client = &clients.clients[1 + task % (CLIENTS - 1)];
        for key in keys.iter().cycle().skip(task * 100).take_while(|_| !progress.stop.is_set()) {
            client.set(key.clone(), encode(1)).await.unwrap();
            progress.acknowledged.fetch_add(1, Ordering::SeqCst);
        }
    };
    let attempts = AtomicU64::new(0);
    let count_keys = async |tx: Transaction| {
        let count = tx.get_many(&keys).await?.iter().flatten().count() as i64;
        if attempts.fetch_add(1, Ordering::SeqCst) == 0 {
            // Forces a conflict. Later attempts cannot wait, because they may hold back the puts.
            progress.more_writes(20, &cluster).await;
        }
        tx.set(key(LARGE_READ_KEYS), encode(count))?;
        Ok::<_, TransactionError>(count)
    };
    let large = async {
        progress.more_writes(20, &cluster).await;
        let done = clients.databases[0].run_committed(count_keys).await.unwrap();
        progress.more_writes(20, &cluster).await;
        progress.stop.set();
        done
    };
    let (done, _) = join(large, join_all((0..8).map(&put))).await;
    assert!((2..=ATTEMPTS_MAX).contains(&done.attempts), "{done:?}");
    assert!(done.value >= 20, "{done:?}");
    assert_eq!(clients.read(LARGE_READ_KEYS).await, done.value);
    clients.close().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn process_a_large_transaction_commits_beside_puts_on_one_shard() {
    large_transaction_commits_beside_puts(1).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn process_a_large_transaction_commits_beside_puts_on_four_shards() {
    large_transaction_commits_beside_puts(4).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "slow; `cargo xtask test --full` runs it"]
async fn process_a_contended_counter_stays_exact_through_a_rolling_upgrade() {
    let directory = tempfile::tempdir().unwrap();
    let Some(program) = released(LAST_RELEASE, directory.path()) else { return };
    let mut cluster = ProcessCluster::of_program(program);
    cluster.launch(3).await;
    let (clients, progress) = (Clients::connect(&cluster).await, Progress::default());
    let increment = async |task: usize| {
        let mut unknown = 0_i64;
        while !progress.stop.is_set() {
            match clients.add(task, &[(0, 1)]).await {
                Ok(_) => drop(progress.acknowledged.fetch_add(1, Ordering::SeqCst)),
                Err(TransactionError::CommitUnknown(_)) => unknown += 1,
                Err(error) => panic!("an increment failed: {error}"),
            }
            // Without a pause, the last winner could keep a task that backs off from committing.
            tokio::time::sleep(Duration::from_millis(50)).await;
        }
        unknown
    };
    let upgrade = async {
        progress.more_writes(50, &cluster).await;
        for id in cluster.ids() {
            cluster.upgrade(id).await;
            cluster.wait_converged().await;
            progress.more_writes(50, &cluster).await;
        }
        progress.stop.set();
    };
    let (unknown, ()) = join(join_all((0..4).map(&increment)), upgrade).await;
    let least = progress.acknowledged.load(Ordering::SeqCst).cast_signed();
    let (most, total) = (least + unknown.iter().sum::<i64>(), clients.read(0).await);
    assert!((least..=most).contains(&total), "{total} is not within {least}..={most}");
    clients.close().await;
}
