//! A cluster that is destroyed under load, and restored from a backup.

use std::path::Path;
use std::process::{Command, Stdio};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use aspen_backup::{
    BackupReader, FileBlock, Moment, RestoreOptions, StoreShards, back_up, restore,
};
use aspen_client::Client;
use aspen_core::expiry::KeyTtl;
use aspen_core::{
    Consistency, Key, KeyRange, KeyValueStore, Leases, LoadEntry, LoadId, LoadStep, Operation,
    Participant, Revision, ScanRequest, Value, WriteCommand,
};
use aspen_node::NodeBuilder;
use aspen_tests::{ProcessCluster, program};
use aspen_txn::{Database, TransactionError};
use tokio::task::JoinHandle;

use crate::shell::{self, eventually, output, with};

/// How many accounts there are; each shard has some.
const ACCOUNTS: u64 = 40;

/// What each account holds at the beginning.
const BALANCE: i64 = 1_000;

fn account(number: u64) -> Key {
    Key::try_from(format!("account-{number}").as_str()).unwrap()
}

fn balance(value: &Value) -> i64 {
    std::str::from_utf8(value.as_bytes()).unwrap().parse().unwrap()
}

fn money(amount: i64) -> Value {
    Value::try_from(amount.to_string().as_str()).unwrap()
}

/// Clients that move money between accounts of different shards.
struct Transfers {
    done: Arc<AtomicU64>,
    stop: Arc<AtomicBool>,
    clients: Vec<JoinHandle<()>>,
}

impl Transfers {
    fn start(client: &Client) -> Self {
        let (done, stop) = (Arc::<AtomicU64>::default(), Arc::<AtomicBool>::default());
        let clients = (0..4).map(|number| {
            let database = Database::new(Arc::new(client.clone()));
            tokio::spawn(transfer(database, number, done.clone(), stop.clone()))
        });
        Self { clients: clients.collect(), done, stop }
    }

    async fn more(&self, count: u64, cluster: &ProcessCluster) {
        let target = self.done.load(Ordering::SeqCst) + count;
        for _ in 0..6_000 {
            if self.done.load(Ordering::SeqCst) >= target {
                return;
            }
            tokio::time::sleep(std::time::Duration::from_millis(10)).await;
        }
        cluster.fail("no money is moved");
    }

    async fn end(self) {
        self.stop.store(true, Ordering::SeqCst);
        for client in self.clients {
            client.await.unwrap();
        }
    }
}

async fn transfer(database: Database, client: u64, done: Arc<AtomicU64>, stop: Arc<AtomicBool>) {
    for round in client.. {
        if stop.load(Ordering::SeqCst) {
            return;
        }
        let (from, to) = (account(round * 7 % ACCOUNTS), account((round * 11 + 3) % ACCOUNTS));
        if from == to {
            continue;
        }
        let moved = database.run(async |tx| {
            let (left, right) = (tx.get(&from).await?, tx.get(&to).await?);
            tx.set(from.clone(), money(balance(&left.unwrap()) - 1))?;
            tx.set(to.clone(), money(balance(&right.unwrap()) + 1))?;
            Ok::<_, TransactionError>(())
        });
        if moved.await.is_ok() {
            done.fetch_add(1, Ordering::SeqCst);
        }
    }
}

async fn aspen(ticket: &str, arguments: &[&str], file: &Path) -> String {
    let mut command = Command::new(program("aspen"));
    command.env("ASPEN_TICKET", ticket).stdin(Stdio::null()).args(arguments).arg(file);
    let output = tokio::task::spawn_blocking(move || command.output().unwrap()).await.unwrap();
    let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
    assert!(output.status.success(), "{arguments:?}: {}", text(&output.stderr));
    text(&output.stdout)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "slow; `cargo xtask test --full` runs it"]
async fn process_a_destroyed_cluster_is_restored_with_other_shards() {
    let mut lost = ProcessCluster::start_with(3, |id| match id {
        1 => ["--shards", "3"].map(str::to_owned).into(),
        _ => Vec::new(),
    })
    .await;
    let client = lost.client().await;
    for number in 0..ACCOUNTS {
        client.set(account(number), money(BALANCE)).await.unwrap();
    }
    let transfers = Transfers::start(&client);
    transfers.more(50, &lost).await;
    let directory = tempfile::tempdir().unwrap();
    let file = directory.path().join("backup");
    aspen(&lost.ticket(), &["backup"], &file).await;
    transfers.more(50, &lost).await;
    let last = client.set(account(0), money(0)).await.unwrap().revision;
    lost.kill_all();
    transfers.end().await;
    client.close().await;
    drop(lost);

    assert!(aspen("", &["backup", "inspect"], &file).await.contains("the file is intact"));
    let found =
        ProcessCluster::start_with(1, |_| ["--shards", "4"].map(str::to_owned).into()).await;
    aspen(&found.ticket(), &["restore"], &file).await;
    let client = found.client().await;
    let accounts = client.scan(ScanRequest::new(KeyRange::prefix("account-"))).await.unwrap();
    assert_eq!(accounts.entries.len() as u64, ACCOUNTS);
    let total: i64 = accounts.entries.iter().map(|entry| balance(&entry.value)).sum();
    assert_eq!(total, BALANCE * ACCOUNTS as i64, "a transaction is there in part");

    // The revisions go on above all that were lost, and the accounts can be used.
    let written = client.set(account(ACCOUNTS), money(0)).await.unwrap();
    assert!(written.revision > last, "{} {last}", written.revision);
    let transfers = Transfers::start(&client);
    transfers.more(20, &found).await;
    transfers.end().await;
    client.close().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_backup_that_spans_a_resize_keeps_ttls() {
    let dir = tempfile::tempdir().unwrap();
    let node =
        NodeBuilder::new(1, dir.path()).cookie("c".repeat(32)).bootstrap().start().await.unwrap();
    node.wait_until_serving(std::time::Duration::from_secs(60)).await.unwrap();
    let put = Operation::PutTtl { key: account(1), value: money(1), ttl_ms: 3_600_000 };
    node.store().write(WriteCommand::Batch { operations: vec![put] }).await.unwrap();
    let store = StoreShards::new(node.client().sharded().await.unwrap());
    let moment = Moment::newest(&store).await.unwrap();
    crate::released::resize(&node, 2).await;

    assert_eq!(backed_up_hours(&store, &moment).await, [Some(1)]);
    node.shutdown().await;
}

/// Returns in how many hours each key ends, if the backup has a time for that.
async fn backed_up_hours(store: &StoreShards, moment: &Moment) -> Vec<Option<u64>> {
    let (file, _) = back_up(store, moment, Vec::new(), &Arc::default()).await.unwrap();
    let mut reader = BackupReader::open(std::io::Cursor::new(file)).unwrap();
    let mut found = Vec::new();
    while let Some(block) = reader.next_block().unwrap() {
        if let FileBlock::Keys { entries, .. } = block {
            found.extend(entries.into_iter().map(|entry| match entry {
                LoadEntry::Put { ttl_ms, .. } => ttl_ms.and_then(hours_left),
                LoadEntry::Delete { .. } => None,
            }));
        }
    }
    found
}

fn hours_left(ttl_ms: u64) -> Option<u64> {
    let KeyTtl::Until(unix_ms) = KeyTtl::decode(ttl_ms) else { return None };
    Some((unix_ms + 1_800_000 - aspen_core::runtime::unix_time_ms()) / 3_600_000)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn process_a_backup_keeps_ttls_across_a_restart_and_without_a_majority() {
    let mut cluster = ProcessCluster::start(3).await;
    let client = cluster.client().await;
    let set = |ttl_ms| {
        let put = Operation::PutTtl { key: account(1), value: money(1), ttl_ms };
        client.write(WriteCommand::Batch { operations: vec![put] })
    };
    set(3_600_000).await.unwrap();
    let store = StoreShards::new(client.sharded().await.unwrap());
    let moment = Moment::newest(&store).await.unwrap();
    set(7_200_000).await.unwrap();
    cluster.kill_all();
    cluster.restart_all();
    cluster.wait_converged().await;
    assert_eq!(backed_up_hours(&store, &moment).await, [Some(1)]);

    cluster.kill(1);
    cluster.kill(2);
    let moment = Moment::stale(&store).await.unwrap();
    assert_eq!(backed_up_hours(&store, &moment).await, [Some(2)]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn process_a_read_only_ticket_backs_up_busy_shards_and_an_unfinished_restore_is_reported() {
    let mut cluster = ProcessCluster::new(|_| vec!["--shards".to_owned(), "8".to_owned()]);
    cluster.launch(1).await;
    let (client, admin) = (cluster.client().await, cluster.ticket());
    let reader = output(&mut shell::aspen(&admin, "ticket --rights read")).unwrap();
    let writers = (0..16).map(|number| {
        let client = client.clone();
        tokio::spawn(async move { while client.set(account(number), money(1)).await.is_ok() {} })
    });
    let writers: Vec<_> = writers.collect();
    let command = format!("backup {}", cluster.directory().join("backups").display());
    for _ in 0..3 {
        output(&mut shell::aspen(reader.trim(), &command)).unwrap();
    }
    writers.iter().for_each(JoinHandle::abort);

    let (load, range) = (LoadId::new(1), KeyRange::prefix("other"));
    let shard = client.shard_for_key(&account(0)).await.unwrap();
    shard.load(LoadStep::Begin { load, range, revision: Revision::ZERO }).await.unwrap();
    let status = || output(&mut shell::aspen(&admin, "cluster status --json"));
    eventually(|| with(r#""restore_unfinished":true"#, status()?));
    let findings = shell::aspen(&admin, "doctor").output().unwrap().stdout;
    with("aspen restore --give-up", String::from_utf8(findings).unwrap()).unwrap();
    let refusal = output(&mut shell::aspen(&admin, "shard resize 2")).unwrap_err();
    with("a restore is unfinished", refusal).unwrap();
    output(&mut shell::aspen(&admin, "restore --give-up")).unwrap();
    eventually(|| with(r#""restore_unfinished":false"#, status()?));
}

#[tokio::test(flavor = "multi_thread")]
async fn an_unfinished_restore_serves_only_stale_reads() {
    let dir = tempfile::tempdir().unwrap();
    let node =
        NodeBuilder::new(1, dir.path()).cookie("c".repeat(32)).bootstrap().start().await.unwrap();
    node.wait_until_serving(std::time::Duration::from_secs(60)).await.unwrap();
    let client = node.client();
    let store = StoreShards::new(client.sharded().await.unwrap());
    client.set(account(1), money(1)).await.unwrap();
    let moment = Moment::newest(&store).await.unwrap();
    let (file, _) = back_up(&store, &moment, Vec::new(), &Arc::default()).await.unwrap();
    moment.release().await;
    client.delete(account(1)).await.unwrap();
    let restore_first = async |len: usize| {
        let reader = BackupReader::open(std::io::Cursor::new(file[..len].to_vec())).unwrap();
        restore(&store, reader, &RestoreOptions::default(), &Arc::default()).await
    };
    restore_first(file.len() - 1).await.unwrap_err();

    let all = ScanRequest::new(KeyRange::all());
    let (got, scanned) = tokio::join!(client.get(account(1)), client.scan(all.clone()));
    for refusal in [got.unwrap_err(), scanned.unwrap_err()] {
        with("is being restored", refusal.to_string()).unwrap();
    }
    client.scan(ScanRequest { consistency: Consistency::Stale, ..all }).await.unwrap();
    restore_first(file.len()).await.unwrap();
    assert!(client.get(account(1)).await.unwrap().is_some());
    assert_eq!(client.list().await.unwrap(), []);
    node.shutdown().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn process_a_finished_restore_says_so_and_a_lease_of_one_shard_stays_renewable() {
    let mut cluster = ProcessCluster::new(|_| vec!["--shards".to_owned(), "2".to_owned()]);
    cluster.launch(1).await;
    let (client, ticket) = (cluster.client().await, cluster.ticket());
    let run = |arguments: &str| output(&mut shell::aspen(&ticket, arguments));
    client.set(account(0), money(1)).await.unwrap();
    let file = cluster.directory().join("backup").display().to_string();
    run(&format!("backup {file}")).unwrap();
    with("it has already finished", run(&format!("restore {file}")).unwrap_err()).unwrap();

    // After a resize, a lease of one shard also exists at its home, where it must be renewed too.
    let lease = aspen_core::LeaseId::new(7);
    let home = client.sharded().await.unwrap().router().shard_for_lease(lease).get();
    for shard in 0..2 {
        run(&format!("lease --shard {shard} grant --id 7 600s")).unwrap();
    }
    let remaining = async || client.time_to_live(lease, false).await.unwrap().unwrap().remaining_ms;
    // Only a renewal makes it grow.
    let renewed = async {
        loop {
            tokio::time::sleep(std::time::Duration::from_secs(1)).await;
            let before = remaining().await;
            run(&format!("lease --shard {} keep-alive 7", 1 - home)).unwrap();
            if remaining().await > before {
                return;
            }
        }
    };
    tokio::time::timeout(shell::PATIENCE, renewed).await.expect("the home is renewed");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn process_one_partition_is_restored_into_several_shards() {
    let mut cluster = ProcessCluster::new(|_| vec!["--shards".to_owned(), "3".to_owned()]);
    cluster.launch(1).await;
    let (client, ticket) = (cluster.client().await, cluster.ticket());
    let run = |arguments: &str| output(&mut shell::aspen(&ticket, arguments));
    let key = Key::try_from("a\0b").unwrap();
    client.set(key.clone(), money(1)).await.unwrap();
    let file = cluster.directory().join("backup").display().to_string();
    run(&format!("backup {file}")).unwrap();
    let restore = format!("restore {file} --hex-keys --prefix 6100");
    with("the store is not empty", run(&restore).unwrap_err()).unwrap();

    client.delete(key.clone()).await.unwrap();
    run(&restore).unwrap();
    assert_eq!(client.get(key).await.unwrap().unwrap().value, money(1));
    // Every shard is open again.
    for number in 0..ACCOUNTS {
        client.set(account(number), money(0)).await.unwrap();
    }
}
