//! The transactions and writes of one task.

use std::future::pending;
use std::time::Duration;

use aspen_core::{AtomicOperation, Key, Operation, Revision, WriteCommand, runtime};
use aspen_txn::{Committed, Database, Transaction, TransactionError};

use super::accounts::{self, ACCOUNTS, Accounts, decode, deposit, encode};
use crate::check::Violation;
use crate::workload::Context;
use crate::workload::key_space::{KeySpace, text};
use crate::workload::mixed::part_of;
use crate::workload::write_outcome::WriteOutcome;

/// The time between a transaction's reads and its commit, in milliseconds.
const SHORT_WORK_MS: u64 = 3;
const LONG_WORK_MS: u64 = 40;

/// The longest pause before a plain write, in milliseconds. Most audits overlap with one.
const WRITE_PAUSE_MS: u64 = 40;

/// One in this many closures stalls, for up to a little more than the default `age_ms_max`.
const STALL_ONE_IN: u64 = 100;
const STALL_MS_MAX: u64 = 6_000;

/// What a task does repeatedly.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Role {
    /// Increments the first account in a transaction.
    Increment,
    /// Transfers between two accounts in a transaction.
    Transfer,
    /// Reads all keys in a long transaction, and writes a report.
    Audit,
    /// Writes a key that audits read, without a transaction.
    Write,
}

/// The number of attempts that a step took, or the error of its transaction.
pub(super) type Attempts = Result<u32, TransactionError>;

/// One of a client's concurrent tasks.
pub(super) struct Task<'a> {
    pub(super) context: Context,
    accounts: &'a Accounts,
    database: &'a Database,
    may_stall: bool,
}

impl<'a> Task<'a> {
    pub(super) fn new(accounts: &'a Accounts, client: &Context, database: &'a Database) -> Self {
        Self { context: part_of(client), accounts, database, may_stall: false }
    }

    /// Makes the task's closures stall occasionally.
    pub(super) fn with_stalls(self) -> Self {
        Self { may_stall: true, ..self }
    }

    /// Runs one transaction or write. If the future is dropped, its outcome counts as unknown.
    pub(super) async fn step(&self, role: Role) -> Result<Attempts, Violation> {
        match role {
            Role::Increment => self.update(&[(0, 0)]).await,
            Role::Transfer => {
                let from = self.pick(ACCOUNTS);
                let to = (from + 1 + self.pick(ACCOUNTS - 1)) % ACCOUNTS;
                let amount = 1 + self.context.random.below(100).cast_signed();
                self.update(&[(from, -amount), (to, amount)]).await
            }
            Role::Audit => self.audit().await,
            Role::Write => self.write().await.map(|()| Ok(1)),
        }
    }

    /// Runs a transaction that conflicts and then hangs in its retry, which others may wait for.
    pub(super) async fn hang(&self) {
        let mut attempts = 0;
        let run = self.database.run(|tx| {
            attempts += 1;
            let is_retry = attempts > 1;
            async move {
                tx.get_many(&accounts::keys()).await?;
                if is_retry {
                    pending::<()>().await;
                }
                self.work(LONG_WORK_MS).await;
                tx.set(other_key("report"), text("hung"))
            }
        });
        // Only its effect on other transactions matters.
        let _ = run.await;
    }

    fn pick(&self, count: usize) -> usize {
        self.context.random.below(count as u64) as usize
    }

    async fn work(&self, usual_ms: u64) {
        let random = &self.context.random;
        let stalls = self.may_stall && random.one_in(STALL_ONE_IN);
        let work_ms = if stalls { random.below(STALL_MS_MAX) } else { usual_ms };
        runtime::sleep(Duration::from_millis(work_ms)).await;
    }

    /// Deposits an amount in each of the accounts by reading and writing them.
    async fn update(&self, deposits: &[(usize, i64)]) -> Result<Attempts, Violation> {
        let tallies: Vec<_> =
            deposits.iter().map(|(account, _)| &self.accounts.changes[*account]).collect();
        tallies.iter().for_each(|tally| tally.begin());
        let result = self.database.run_committed(|tx| self.add(tx, deposits)).await;
        let outcome = outcome_of(&result)?;
        tallies.iter().for_each(|tally| tally.complete(outcome));
        Ok(result.map(|done| done.attempts))
    }

    async fn add(
        &self,
        tx: Transaction,
        deposits: &[(usize, i64)],
    ) -> Result<(), TransactionError> {
        for &(account, amount) in deposits {
            let key = accounts::key(account);
            let value = decode(tx.get(&key).await?.as_ref());
            tx.set(key, encode(value.wrapping_add(deposit(amount))))?;
        }
        self.work(SHORT_WORK_MS).await;
        Ok(())
    }

    async fn audit(&self) -> Result<Attempts, Violation> {
        let (acknowledged, by_range) =
            (self.accounts.acknowledged(), self.context.random.one_in(2));
        let result = self.database.run_committed(|tx| self.report(tx, by_range)).await;
        outcome_of(&result)?;
        if let Ok(done) = &result {
            self.accounts.check_values(acknowledged, &done.value)?;
        }
        Ok(result.map(|done| done.attempts))
    }

    /// Returns the values of all accounts. It writes too, or it could not conflict on one shard.
    async fn report(&self, tx: Transaction, by_range: bool) -> Result<Vec<u64>, TransactionError> {
        let keys = accounts::keys();
        let values = if by_range {
            let entries = tx.get_range(accounts::range()).await?.entries;
            let find = |key: &Key| entries.iter().find(|(found, _)| found == key);
            keys.iter().map(|key| decode(find(key).map(|(_, value)| value))).collect()
        } else {
            tx.get_many(&keys).await?.iter().map(|value| decode(value.as_ref())).collect()
        };
        let note = tx.get(&other_key("note")).await?;
        self.work(LONG_WORK_MS).await;
        tx.set(other_key("report"), note.unwrap_or_default())?;
        Ok(values)
    }

    /// Overwrites the note, or changes an account with an atomic add.
    async fn write(&self) -> Result<(), Violation> {
        let (context, random) = (&self.context, &self.context.random);
        runtime::sleep(Duration::from_millis(1 + random.below(WRITE_PAUSE_MS))).await;
        if random.one_in(2) {
            let (key, value) = (other_key("note"), text(random.next_u64()));
            return context.write(WriteCommand::Set { key, value }).await.map(drop);
        }
        let account = self.pick(ACCOUNTS);
        let (key, operation) = (accounts::key(account), AtomicOperation::Add(encode(deposit(0))));
        let operations = vec![Operation::Atomic { key, operation }];
        let tally = &self.accounts.changes[account];
        tally.begin();
        tally.complete(context.write(WriteCommand::Batch { operations }).await?.outcome());
        Ok(())
    }
}

fn other_key(name: &str) -> Key {
    KeySpace::new("contention".to_owned()).key(name)
}

fn outcome_of<T>(
    result: &Result<Committed<T>, TransactionError>,
) -> Result<WriteOutcome, Violation> {
    match result {
        Ok(done) => Ok(WriteOutcome::Applied(done.revision.unwrap_or(Revision::ZERO))),
        Err(error) => WriteOutcome::of_error(error),
    }
}
