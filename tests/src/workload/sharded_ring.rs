//! Workload `sharded_ring`: swaps in a linked ring of keys of several shards.
//!
//! Invariant: transactions over several shards are serializable. As [`super::ring`], but each node
//! has its own partition, so that a swap reads and writes up to three shards, and an audit all
//! of them in one transaction. Two swaps that overlap and both commit would break the ring apart;
//! an audit that saw half of one would find it broken.

use std::collections::BTreeMap;

use aspen_core::{Compare, Key, KeyRange, Operation, Value, WriteCommand};
use aspen_txn::{Transaction, TransactionError};
use async_trait::async_trait;

use super::key_space::{KeySpace, number, text};
use super::retry::ServeDeadline;
use super::ring::{NODES, is_whole};
use super::write_outcome::WriteOutcome;
use super::{Context, Workload};
use crate::check::{Violation, count};

/// Stands for a value that is not the number of a node.
const NOBODY: u64 = u64::MAX;

/// The successor of each node, spread over partitions.
pub(super) struct ShardedRing {
    before: String,
}

impl ShardedRing {
    pub(super) fn new(before: &str) -> Self {
        Self { before: before.to_owned() }
    }

    fn node(&self, node: u64) -> Key {
        KeySpace::new(format!("{}sharded_ring-{node}", self.before)).key("next")
    }

    fn nodes(&self) -> KeyRange {
        KeyRange::prefix(format!("{}sharded_ring-", self.before).into_bytes())
    }

    /// Swaps the second and the third of three nodes in a row.
    async fn swap(&self, context: &Context) -> Result<(), Violation> {
        let (first, database) = (context.random.below(NODES), context.database());
        let run = database.run(async |tx| {
            let second = self.next(&tx, first).await?;
            let third = self.next(&tx, second).await?;
            let fourth = self.next(&tx, third).await?;
            context.think().await;
            tx.set(self.node(first), text(third))?;
            tx.set(self.node(third), text(second))?;
            tx.set(self.node(second), text(fourth))
        });
        match context.run_or_abandon(run).await {
            Some(Err(error)) => WriteOutcome::of_error(&error).map(drop),
            Some(Ok(())) | None => Ok(()),
        }
    }

    async fn next(&self, tx: &Transaction, node: u64) -> Result<u64, TransactionError> {
        Ok(tx.get(&self.node(node)).await?.as_ref().map_or(NOBODY, successor))
    }

    /// All nodes at one moment, node by node or as one range over all shards.
    async fn ring(
        &self,
        tx: &Transaction,
        by_range: bool,
    ) -> Result<BTreeMap<u64, u64>, TransactionError> {
        let mut ring = BTreeMap::new();
        if by_range {
            // Node numbers have one digit, so their keys are in the same order.
            let page = tx.get_range(self.nodes()).await?;
            ring.extend((0..).zip(page.entries.iter().map(|(_, value)| successor(value))));
            return Ok(ring);
        }
        for node in 0..NODES {
            ring.insert(node, self.next(tx, node).await?);
        }
        Ok(ring)
    }

    async fn audit(&self, context: &Context) -> Result<(), Violation> {
        let (by_range, database) = (context.random.one_in(3), context.database());
        let run = database.run(async |tx| self.ring(&tx, by_range).await);
        match context.run_or_abandon(run).await {
            Some(Ok(ring)) => judge(&ring),
            Some(Err(error)) => WriteOutcome::of_error(&error).map(drop),
            None => Ok(()),
        }
    }
}

fn successor(value: &Value) -> u64 {
    number(value).unwrap_or(NOBODY)
}

fn judge(ring: &BTreeMap<u64, u64>) -> Result<(), Violation> {
    count("sharded_ring", "audits", 1);
    match is_whole(ring) {
        true => Ok(()),
        false => Err(Violation::new("nodes of several shards form one ring", format!("{ring:?}"))),
    }
}

#[async_trait]
impl Workload for ShardedRing {
    fn name(&self) -> &'static str {
        "sharded_ring"
    }

    async fn prepare(&self, context: &Context) -> Result<(), Violation> {
        for node in 0..NODES {
            let key = self.node(node);
            let operations = vec![Operation::put(key.clone(), text((node + 1) % NODES))];
            let conditions = vec![Compare::absent(key)];
            let create = WriteCommand::ConditionalBatch { conditions, operations };
            context.retry_write(create).await?;
        }
        Ok(())
    }

    async fn run(&self, context: Context) -> Result<(), Violation> {
        while !context.stop.is_set() {
            context.think().await;
            match context.random.one_in(4) {
                true => self.audit(&context).await?,
                false => self.swap(&context).await?,
            }
        }
        Ok(())
    }

    async fn check(&self, context: &Context) -> Result<(), Violation> {
        let deadline = ServeDeadline::new();
        loop {
            let database = context.database();
            let run = database.run(async |tx| self.ring(&tx, false).await);
            match context.with_timeout(run).await {
                Some(Ok(ring)) => return judge(&ring),
                Some(Err(error)) => drop(WriteOutcome::of_error(&error)?),
                None => {}
            }
            deadline.check("transaction")?;
        }
    }
}
