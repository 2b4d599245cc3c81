//! Workload `sharded_bank`: transfers between accounts of several shards.
//!
//! Invariant: money is neither made nor lost by transfers over several shards. As [`super::bank`],
//! but each account has its own partition, and the receiving account is changed by a blind atomic
//! add as often as by a read and a write. Audits read all accounts in one transaction, key by key
//! or as one range over all shards. Sometimes a client abandons a transfer midway, as if its
//! process had died.

use std::collections::{BTreeMap, BTreeSet};

use aspen_core::{
    AtomicOperation, Compare, Key, KeyRange, Operation, ReadRequest, Revision, Value, WriteCommand,
};
use aspen_txn::{Transaction, TransactionError};
use async_trait::async_trait;

use super::key_space::{KeySpace, text};
use super::ledger::Ledger;
use super::runs::Runs;
use super::write_outcome::WriteOutcome;
use super::{Context, Workload};
use crate::check::{Violation, count};

/// How many accounts there are: few, so that transfers conflict.
const ACCOUNTS: u64 = 5;

/// The initial balance of each account.
const OPENING_BALANCE: u64 = 40;

/// Accounts, each in its own partition, and the outcome of each transfer.
pub(super) struct ShardedBank {
    before: String,
    runs: Runs,
    transfers: Ledger,
}

/// One transfer between two accounts.
#[derive(Clone, Copy)]
struct MoneyTransfer {
    from: u64,
    to: u64,
    amount: u64,
    /// Whether the receiving account is changed without reading it.
    is_blind: bool,
}

/// Why a transfer was not made.
enum TransferError {
    TooLittle,
    Failed(TransactionError),
}

impl From<TransactionError> for TransferError {
    fn from(error: TransactionError) -> Self {
        Self::Failed(error)
    }
}

impl ShardedBank {
    pub(super) fn new(before: &str) -> Self {
        let (runs, transfers) = (Runs::default(), Ledger::default());
        Self { before: before.to_owned(), runs, transfers }
    }

    /// The key space of an account, or of the transfers from it: a separate partition.
    fn space(&self, what: &str, account: u64) -> KeySpace {
        KeySpace::new(format!("{}sharded_bank_{what}-{account}", self.before))
    }

    fn account(&self, account: u64) -> Key {
        self.space("account", account).key("balance")
    }

    fn accounts(&self) -> KeyRange {
        KeyRange::prefix(format!("{}sharded_bank_account-", self.before).into_bytes())
    }

    async fn transfer(&self, context: &Context, name: &str) -> Result<(), Violation> {
        let random = &context.random;
        let from = random.below(ACCOUNTS);
        let to = (from + 1 + random.below(ACCOUNTS - 1)) % ACCOUNTS;
        let amount = 1 + random.below(OPENING_BALANCE / 2);
        let transfer = MoneyTransfer { from, to, amount, is_blind: random.one_in(2) };
        self.transfers.begin(name);
        let database = context.database();
        let run =
            database.run_committed(async |tx| self.move_money(context, &tx, transfer, name).await);
        let outcome = match context.run_or_abandon(run).await {
            Some(Ok(done)) => WriteOutcome::Applied(done.revision.unwrap_or(Revision::ZERO)),
            Some(Err(TransferError::TooLittle)) => WriteOutcome::NotApplied,
            Some(Err(TransferError::Failed(error))) => WriteOutcome::of_error(&error)?,
            None => WriteOutcome::Unknown,
        };
        self.transfers.complete(name, outcome);
        Ok(())
    }

    async fn move_money(
        &self,
        context: &Context,
        tx: &Transaction,
        transfer: MoneyTransfer,
        name: &str,
    ) -> Result<(), TransferError> {
        let MoneyTransfer { from, to, amount, is_blind } = transfer;
        let (source, target) = (self.account(from), self.account(to));
        let rest = tx.get(&source).await?.as_ref().map_or(0, balance);
        let rest = rest.checked_sub(amount).ok_or(TransferError::TooLittle)?;
        tx.set(source, money(rest))?;
        if is_blind {
            tx.atomic(target, AtomicOperation::Add(money(amount)))?;
        } else {
            let before = tx.get(&target).await?.as_ref().map_or(0, balance);
            tx.set(target, money(before + amount))?;
        }
        tx.set(self.space("transfer", from).key(name), text(format_args!("{to} {amount}")))?;
        for _ in 0..context.random.below(3) {
            context.think().await;
        }
        Ok(())
    }

    async fn audit(&self, context: &Context) -> Result<(), Violation> {
        let database = context.database();
        let (by_range, first) = (context.random.one_in(3), context.random.below(ACCOUNTS));
        let run = database.run(async |tx| {
            if by_range {
                let page = tx.get_range(self.accounts()).await?;
                return Ok(page.entries.into_iter().map(|(_, value)| value).collect());
            }
            let mut values = Vec::new();
            for place in 0..ACCOUNTS {
                values.extend(tx.get(&self.account((first + place) % ACCOUNTS)).await?);
            }
            Ok::<Vec<Value>, TransactionError>(values)
        });
        match context.run_or_abandon(run).await {
            Some(Ok(values)) => check_sum(values.iter().map(balance)),
            Some(Err(error)) => WriteOutcome::of_error(&error).map(drop),
            None => Ok(()),
        }
    }

    /// The names of all transfers that were found, and the balances that follow from them.
    async fn records(
        &self,
        context: &Context,
    ) -> Result<(BTreeSet<String>, BTreeMap<u64, u64>), Violation> {
        let opened = (0..ACCOUNTS).map(|account| (account, OPENING_BALANCE));
        let (mut names, mut balances) = (BTreeSet::new(), BTreeMap::from_iter(opened));
        for from in 0..ACCOUNTS {
            let space = self.space("transfer", from);
            for entry in context.retry_scan(space.range("")).await?.entries {
                names.insert(space.name(&entry.key).into_owned());
                let text = String::from_utf8_lossy(entry.value.as_bytes()).into_owned();
                let numbers = text.split(' ').map(|part| part.parse().unwrap_or(u64::MAX));
                if let [to, amount] = numbers.collect::<Vec<u64>>()[..] {
                    // Negative in between: the order of the records is not that of the transfers.
                    let mut add = |account, amount: u64| {
                        let balance = balances.entry(account).or_default();
                        *balance = u64::wrapping_add(*balance, amount);
                    };
                    add(to, amount);
                    add(from, amount.wrapping_neg());
                }
            }
        }
        Ok((names, balances))
    }
}

fn money(amount: u64) -> Value {
    Value::new(amount.to_le_bytes().to_vec()).expect("eight bytes")
}

fn balance(value: &Value) -> u64 {
    value.as_bytes().try_into().map_or(u64::MAX, u64::from_le_bytes)
}

fn check_sum(balances: impl Iterator<Item = u64>) -> Result<(), Violation> {
    count("sharded_bank", "audits", 1);
    let balances: Vec<u64> = balances.collect();
    let sum = balances.iter().fold(0, |sum: u64, balance| sum.saturating_add(*balance));
    match sum == ACCOUNTS * OPENING_BALANCE {
        true => Ok(()),
        false => Err(broken(format!("accounts hold {balances:?}"))),
    }
}

fn broken(detail: String) -> Violation {
    Violation::new("money is neither made nor lost over shards", detail)
}

#[async_trait]
impl Workload for ShardedBank {
    fn name(&self) -> &'static str {
        "sharded_bank"
    }

    async fn prepare(&self, context: &Context) -> Result<(), Violation> {
        for account in 0..ACCOUNTS {
            let key = self.account(account);
            let operations = vec![Operation::put(key.clone(), money(OPENING_BALANCE))];
            let conditions = vec![Compare::absent(key)];
            let open = WriteCommand::ConditionalBatch { conditions, operations };
            context.retry_write(open).await?;
        }
        Ok(())
    }

    async fn run(&self, context: Context) -> Result<(), Violation> {
        let (run, mut transfers) = (self.runs.next(), 0);
        while !context.stop.is_set() {
            context.think().await;
            if context.random.one_in(3) {
                self.audit(&context).await?;
                continue;
            }
            transfers += 1;
            self.transfer(&context, &format!("{run:04}-{transfers:07}")).await?;
        }
        Ok(())
    }

    async fn check(&self, context: &Context) -> Result<(), Violation> {
        let mut balances = BTreeMap::new();
        for account in 0..ACCOUNTS {
            let reply = context.retry_read(ReadRequest::one(self.account(account))).await?;
            let value = reply.values.into_iter().flatten().next();
            balances.insert(account, value.map_or(0, |entry| balance(&entry.value)));
        }
        check_sum(balances.values().copied())?;
        let (names, by_records) = self.records(context).await?;
        if balances != by_records {
            return Err(broken(format!("{balances:?}, and by the transfers {by_records:?}")));
        }
        self.transfers.check(&names)
    }
}
