//! Workload `sharded_lists`: appends to lists in several shards, observed through every read path.
//!
//! Invariant: transactions and linearizable reads are strictly serializable, and each append took
//! effect once. Each partition has several lists, and single-shard writers are mixed with
//! cross-shard ones, so a shard's newest revision can have a write but lack a transaction that was
//! acknowledged before it. A read of a range is recorded as a read of every list in the range.
//!
//! Sometimes a client abandons a transaction or a read midway, as if its process had died: others
//! must then finish or abort it as a whole.

mod exports;
mod failure;
mod flags;
mod layout;
mod reader;
mod records;
mod writer;

use std::collections::BTreeMap;

use aspen_client::Client;
use aspen_txn::Transaction;
use async_trait::async_trait;
use futures_util::future::{try_join_all, try_join3};
use parking_lot::Mutex;

use super::mixed::part_of;
use super::retry::ServeDeadline;
use super::{Context, Workload};
use crate::check::exactly_once::check_lists;
use crate::check::serializability::check_strictly_serializable;
use crate::check::{Violation, count};
use crate::history::{ListOp, OpId, Outcome, TransactionRecorder};
use failure::Failure;
use flags::Flags;
use layout::{Layout, List, PARTITIONS, SLOTS, decode};
use records::Records;

/// The number of concurrent tasks, over all clients.
const TASKS: u64 = 6;

/// The steps of a transaction or read, with the lists that it saw.
type Steps = Result<Vec<ListOp>, Failure>;

/// The heading and the name under which an operation is counted.
type Label = (&'static str, &'static str);

/// The lists, and the history of the operations on them.
pub(super) struct ShardedLists {
    layout: Layout,
    records: Records,
    flags: Flags,
    /// Runs SQL on a real cluster. Simulated clients use their own connection.
    client: Option<Client>,
    serial: TransactionRecorder,
    /// The operations that succeeded.
    labels: Mutex<Vec<(OpId, Label)>>,
}

impl ShardedLists {
    pub(super) fn new(before: &str, client: Option<Client>) -> Self {
        Self {
            layout: Layout::new(before),
            records: Records::new(before),
            flags: Flags::new(before),
            client,
            serial: TransactionRecorder::new(),
            labels: Mutex::default(),
        }
    }

    async fn run_task(&self, context: Context) -> Result<(), Violation> {
        while !context.stop.is_set() {
            context.think().await;
            let partition = context.random.below(PARTITIONS);
            match context.random.below(8) {
                0 | 1 if context.may_write() => {
                    Box::pin(self.overtake(&context, partition)).await?
                }
                2..5 if context.may_write() => Box::pin(writer::write(self, &context)).await?,
                choice => {
                    let partition = (choice < 6).then_some(partition);
                    Box::pin(reader::read(self, &context, partition)).await?;
                }
            }
        }
        Ok(())
    }

    /// Reads a partition that probably still has the lock of an acknowledged write. While the reads
    /// wait, a cross-shard write and then a single-shard write overtake them. Independent readers
    /// and writers rarely produce this order.
    async fn overtake(&self, context: &Context, partition: u64) -> Result<(), Violation> {
        let (generation, first) = (self.layout.generation(), context.random.below(SLOTS));
        let here = |slot: u64| List { generation, partition, slot: (first + slot) % SLOTS };
        // The shard of the first key decides, and the others finish afterwards.
        let across =
            |slot| [List { partition: (partition + 1) % PARTITIONS, ..here(slot) }, here(slot)];
        writer::append(self, context, &across(0)).await?;
        let writes = async {
            writer::append(self, context, &across(1)).await?;
            writer::append(self, context, &[here(2)]).await
        };
        let read = || reader::read(self, context, Some(partition));
        try_join3(read(), read(), writes).await.map(drop)
    }

    /// Runs an operation that may make these appends, and adds it to the history.
    async fn record(
        &self,
        context: &Context,
        label: Label,
        appends: Vec<ListOp>,
        operation: impl Future<Output = Steps>,
    ) -> Result<(), Violation> {
        let id = self.serial.invoke(context.client, appends);
        let operation = Box::pin(operation);
        // An abandoned lock soon stops every task for `lock_ms`, which is too long in real time.
        let result = if self.client.is_none() && context.random.one_in(2) {
            context.run_or_abandon(operation).await
        } else {
            context.with_timeout(operation).await
        };
        let outcome = match result {
            Some(Ok(steps)) => {
                self.labels.lock().push((id, label));
                Outcome::Ok(steps)
            }
            Some(Err(Failure::NotApplied)) => Outcome::Failed,
            Some(Err(Failure::Unknown)) | None => Outcome::Unknown,
            Some(Err(Failure::Broken(mut violation))) => {
                violation.detail += &format!(" ({}: {})", label.0, label.1);
                return Err(violation);
            }
        };
        self.serial.complete(id, outcome);
        Ok(())
    }

    async fn get(&self, tx: &Transaction, list: List) -> Result<Vec<u64>, Failure> {
        if list.is_record() {
            return self.records.get(tx, list).await;
        }
        Ok(decode(tx.get(&self.layout.key(list)).await?.as_ref())?)
    }

    /// Reads every list that was ever in use.
    async fn read_back(&self, context: &Context) -> Result<BTreeMap<String, Vec<u64>>, Violation> {
        let (database, mut found) = (context.database(), BTreeMap::new());
        for list in self.layout.all() {
            let read = || database.run(|tx| async move { self.get(&tx, list).await });
            found.insert(list.name(), retry(context, read).await?);
        }
        for group in 0..=self.flags.group() {
            found.extend(retry(context, || self.flags.read(context, group)).await?);
        }
        Ok(found)
    }

    /// Adds the kind of each operation that the violation mentions.
    fn explain(&self, mut violation: Violation) -> Violation {
        for (OpId(id), (heading, name)) in self.labels.lock().iter() {
            if violation.detail.contains(&format!("T{id} (")) {
                violation.detail += &format!("\nT{id} is among the {heading}: {name}");
            }
        }
        violation
    }
}

/// Repeats a request until it succeeds.
async fn retry<T, F: Future<Output = Result<T, Failure>>>(
    context: &Context,
    request: impl Fn() -> F,
) -> Result<T, Violation> {
    let deadline = ServeDeadline::new();
    loop {
        match context.with_timeout(request()).await {
            Some(Ok(value)) => return Ok(value),
            Some(Err(Failure::Broken(violation))) => return Err(violation),
            _ => deadline.check("request")?,
        }
        context.think().await;
    }
}

#[async_trait]
impl Workload for ShardedLists {
    fn name(&self) -> &'static str {
        "sharded_lists"
    }

    async fn prepare(&self, context: &Context) -> Result<(), Violation> {
        self.records.create(context).await
    }

    async fn run(&self, context: Context) -> Result<(), Violation> {
        let tasks = if context.may_write() { TASKS.div_ceil(context.clients) } else { 1 };
        try_join_all((0..tasks).map(|_| self.run_task(part_of(&context)))).await.map(drop)
    }

    async fn check(&self, context: &Context) -> Result<(), Violation> {
        let found = self.read_back(context).await?;
        for (_, (heading, name)) in self.labels.lock().iter() {
            count(heading, name, 1);
        }
        let history = self.serial.history();
        check_lists(&history, &found)
            .and_then(|()| check_strictly_serializable(&history))
            .map_err(|violation| self.explain(violation))
    }
}
