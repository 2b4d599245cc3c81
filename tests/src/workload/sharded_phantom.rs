//! Workload `sharded_phantom`: claims of slots that are spread over several shards.
//!
//! Invariant: a range that was read as empty is still empty when the transaction commits, also when
//! it lies in several shards. As [`super::phantom`], but each place of a slot has its own
//! partition: a client that finds all of them empty claims one. Two claims write to different
//! shards, so that only their read conflicts exclude each other: a slot with two holders shows a
//! phantom.

#[cfg(madsim)]
mod races;

use aspen_core::{Key, KeyRange};
use aspen_txn::{Transaction, TransactionError};
use async_trait::async_trait;

use super::key_space::{KeySpace, text};
use super::retry::ServeDeadline;
use super::runs::Runs;
use super::write_outcome::WriteOutcome;
use super::{Context, Workload};
use crate::check::{Violation, count};

/// How many slots there are: few, so that claims conflict.
const SLOTS: u64 = 2;

/// How many places each has.
const PLACES: u64 = 4;

/// Slots, spread over partitions.
pub(super) struct ShardedPhantom {
    before: String,
    runs: Runs,
}

impl ShardedPhantom {
    pub(super) fn new(before: &str) -> Self {
        Self { before: before.to_owned(), runs: Runs::default() }
    }

    /// The keys of all places of a slot.
    fn slot(&self, slot: u64) -> KeyRange {
        KeyRange::prefix(format!("{}sharded_phantom-{slot}-", self.before).into_bytes())
    }

    fn place(&self, slot: u64, place: u64, name: &str) -> Key {
        KeySpace::new(format!("{}sharded_phantom-{slot}-{place}", self.before)).key(name)
    }

    /// Claims a slot if it is empty; otherwise sometimes frees it.
    async fn visit(&self, context: &Context, name: &str) -> Result<(), Violation> {
        let random = &context.random;
        let (slot, frees) = (random.below(SLOTS), random.one_in(2));
        let place = self.place(slot, random.below(PLACES), name);
        let database = context.database();
        let run = database.run(async |tx| {
            let holders = self.holders(&tx, slot).await?;
            match holders.first() {
                None => {
                    context.think().await;
                    tx.set(place.clone(), text(name))?;
                }
                Some(holder) if frees => tx.delete(holder.clone())?,
                Some(_) => {}
            }
            Ok::<_, TransactionError>(holders)
        });
        match context.run_or_abandon(run).await {
            Some(Ok(holders)) => judge(&holders),
            Some(Err(error)) => WriteOutcome::of_error(&error).map(drop),
            None => Ok(()),
        }
    }

    async fn holders(&self, tx: &Transaction, slot: u64) -> Result<Vec<Key>, TransactionError> {
        let page = tx.get_range(self.slot(slot)).await?;
        Ok(page.entries.into_iter().map(|(key, _)| key).collect())
    }
}

fn judge(holders: &[Key]) -> Result<(), Violation> {
    count("sharded_phantom", "slots", 1);
    match holders.len() {
        0 | 1 => Ok(()),
        _ => {
            let detail = format!("{holders:?}");
            Err(Violation::new("a range of several shards that was read as empty stays so", detail))
        }
    }
}

#[async_trait]
impl Workload for ShardedPhantom {
    fn name(&self) -> &'static str {
        "sharded_phantom"
    }

    async fn prepare(&self, _: &Context) -> Result<(), Violation> {
        Ok(())
    }

    async fn run(&self, context: Context) -> Result<(), Violation> {
        let (run, mut visits) = (self.runs.next(), 0);
        while !context.stop.is_set() {
            context.think().await;
            visits += 1;
            self.visit(&context, &format!("{run:04}-{visits:07}")).await?;
        }
        Ok(())
    }

    #[cfg(madsim)]
    async fn check_fairness(&self, connect: &super::Connect<'_>) -> Result<(), Violation> {
        let client = connect(0).connection;
        races::check(&client).await
    }

    async fn check(&self, context: &Context) -> Result<(), Violation> {
        for slot in 0..SLOTS {
            let deadline = ServeDeadline::new();
            loop {
                let database = context.database();
                let run = database.run(async |tx| self.holders(&tx, slot).await);
                match context.with_timeout(run).await {
                    Some(Ok(holders)) => break judge(&holders)?,
                    Some(Err(error)) => drop(WriteOutcome::of_error(&error)?),
                    None => {}
                }
                deadline.check("transaction")?;
            }
        }
        Ok(())
    }
}
