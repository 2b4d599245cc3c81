//! Transfers between accounts in different shards, each with a receipt in a third shard.

use std::sync::Arc;

use aspen_core::{Key, KeyRange, Value, runtime};
use aspen_txn::{Database, TransactionError};
use parking_lot::Mutex;

use super::link::Faults;
use super::support::{Client, Cluster, Random, key, number, text};

const ACCOUNTS: usize = 6;
const INITIAL_BALANCE: i64 = 100;

pub(crate) struct Bank {
    pub(crate) cluster: Cluster,
    pub(crate) accounts: Vec<Key>,
    /// The reported outcome of each transfer: its receipt, and whether it has committed, if known.
    told: Mutex<Vec<(Key, Option<bool>)>>,
    /// The sums that were read and are wrong.
    pub(crate) wrong_sums: Mutex<Vec<i64>>,
}

/// The errors that the final check has found.
pub(crate) type Findings = Vec<String>;

impl Bank {
    pub(crate) async fn open(shards: usize) -> Arc<Self> {
        let cluster = Cluster::new(shards);
        let accounts = cluster.keys("account", ACCOUNTS);
        for account in &accounts {
            let each = Value::try_from(INITIAL_BALANCE.to_string().as_str()).unwrap();
            let store = &cluster.group_of(account).store;
            aspen_core::KeyValueStore::set(store, account.clone(), each).await.unwrap();
        }
        let (told, wrong_sums) = (Mutex::default(), Mutex::default());
        Arc::new(Self { cluster, accounts, told, wrong_sums })
    }

    /// Transfers a random amount, and records the reported outcome.
    pub(crate) async fn transfer(&self, database: &Database, name: &str, random: &mut Random) {
        let from = random.below(ACCOUNTS as u64) as usize;
        let to = (from + 1 + random.below(ACCOUNTS as u64 - 1) as usize) % ACCOUNTS;
        let amount = 1 + random.below(9) as i64;
        let receipt = key(&format!("receipt/{name}"));
        let (from_key, to_key) = (&self.accounts[from], &self.accounts[to]);
        let place = self.told.lock().len();
        self.told.lock().push((receipt.clone(), None));
        let result = database
            .run(async |tx| {
                let from = number(tx.get(from_key).await?);
                let to = number(tx.get(to_key).await?);
                tx.set(from_key.clone(), balance(from - amount))?;
                tx.set(to_key.clone(), balance(to + amount))?;
                let line = format!("{from_key} {to_key} {amount}");
                tx.set(receipt.clone(), Value::try_from(line.as_str())?)?;
                Ok::<_, TransactionError>(())
            })
            .await;
        self.told.lock()[place].1 = match result {
            Ok(()) => Some(true),
            Err(error) if error.may_have_committed() => None,
            Err(_) => Some(false),
        };
    }

    /// Reads all accounts in one transaction; their sum never changes.
    pub(crate) async fn audit(&self, database: &Database) -> bool {
        let sum = database
            .run(async |tx| {
                let mut sum = 0;
                for account in &self.accounts {
                    sum += number(tx.get(account).await?);
                }
                Ok::<_, TransactionError>(sum)
            })
            .await;
        if let Ok(sum) = sum
            && sum != INITIAL_BALANCE * ACCOUNTS as i64
        {
            self.wrong_sums.lock().push(sum);
        }
        sum.is_ok()
    }

    pub(crate) async fn receipts(&self) -> Vec<(Key, String)> {
        let healthy = self.cluster.healthy();
        healthy
            .database
            .run(async |tx| {
                let page = tx.get_range(KeyRange::prefix("receipt/")).await?;
                let lines = page.entries.iter().map(|(key, value)| (key.clone(), text(value)));
                Ok::<_, TransactionError>(lines.collect())
            })
            .await
            .unwrap()
    }

    /// Resolves all transactions, then checks that the balances match the receipts, and that there
    /// is a receipt for each transfer that was reported as committed and for none that was reported
    /// as failed.
    pub(crate) async fn findings(&self) -> Findings {
        self.cluster.resolve_all().await;
        let mut findings: Findings =
            self.wrong_sums.lock().iter().map(|sum| format!("a sum of {sum}")).collect();
        let receipts = self.receipts().await;
        for account in &self.accounts {
            let mut expected = INITIAL_BALANCE;
            for (_, line) in &receipts {
                let [from, to, amount] = line.split(' ').collect::<Vec<_>>()[..] else {
                    panic!("{line}");
                };
                let amount: i64 = amount.parse().unwrap();
                expected -= if key(from) == *account { amount } else { 0 };
                expected += if key(to) == *account { amount } else { 0 };
            }
            let found: i64 = self.cluster.stored(account).await.unwrap().parse().unwrap();
            if found != expected {
                findings.push(format!("{account} has {found}, its receipts say {expected}"));
            }
        }
        for (receipt, told) in self.told.lock().iter() {
            let found = receipts.iter().any(|(key, _)| key == receipt);
            if told.is_some_and(|told| told != found) {
                findings.push(format!("{receipt} is told {told:?}, found {found}"));
            }
        }
        findings
    }
}

fn balance(amount: i64) -> Value {
    Value::try_from(amount.to_string().as_str()).unwrap()
}

/// Runs several processes concurrently: each makes transfers and audits until it is done or dies.
pub(crate) async fn run(shards: usize, seed: u64, faults: impl Fn(u64) -> Faults) -> Findings {
    let bank = Bank::open(shards).await;
    let mut clients = Vec::new();
    for number in 0..4 {
        let client = bank.cluster.client(faults(number), seed * 100 + number);
        clients.push(runtime::spawn(work(bank.clone(), client, seed * 100 + number)));
    }
    for client in clients {
        // A process that has died never ends.
        let _ = runtime::timeout(std::time::Duration::from_secs(300), client).await;
    }
    bank.findings().await
}

async fn work(bank: Arc<Bank>, client: Client, seed: u64) {
    let mut random = Random::new(seed);
    for round in 0..8 {
        let name = format!("{seed}-{round}");
        bank.transfer(&client.database, &name, &mut random).await;
        if random.below(2) == 0 {
            bank.audit(&client.database).await;
        }
    }
}

#[test]
fn money_is_conserved_however_messages_travel() {
    for seed in 0..20 {
        let faults = |_| Faults { delay_ms_max: 5, duplicated: 200, lost: 30, ..Faults::default() };
        let findings = super::support::in_virtual_time(run(3 + seed as usize % 3, seed, faults));
        assert_eq!(findings, Findings::new(), "seed {seed}");
    }
}

#[test]
fn money_is_conserved_while_processes_die() {
    for seed in 0..40 {
        let faults = |number: u64| {
            let dies = number > 0;
            let step = (seed * 7 + number * 3) as u32 % 24;
            Faults {
                delay_ms_max: 4,
                duplicated: 100,
                dies_at: dies.then_some((step, seed.is_multiple_of(2))),
                ..Faults::default()
            }
        };
        let findings = super::support::in_virtual_time(run(4, seed, faults));
        assert_eq!(findings, Findings::new(), "seed {seed}");
    }
}

#[test]
fn money_is_conserved_while_shards_are_unavailable() {
    for seed in 0..20 {
        let findings = super::support::in_virtual_time(async {
            let bank = Bank::open(4).await;
            let mut clients = Vec::new();
            for number in 0..4 {
                let faults = Faults { delay_ms_max: 3, ..Faults::default() };
                let client = bank.cluster.client(faults, seed * 100 + number);
                clients.push(runtime::spawn(work(bank.clone(), client, seed * 100 + number)));
            }
            let mut random = Random::new(seed);
            for _ in 0..40 {
                let group = &bank.cluster.groups[random.below(4) as usize];
                group.set_down(true);
                runtime::sleep(std::time::Duration::from_millis(random.below(30))).await;
                group.set_down(false);
            }
            for client in clients {
                client.await.unwrap();
            }
            bank.findings().await
        });
        assert_eq!(findings, Findings::new(), "seed {seed}");
    }
}
