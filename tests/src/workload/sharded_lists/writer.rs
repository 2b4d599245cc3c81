//! The ways to append to lists.

use aspen_core::{AtomicOperation, Operation, ReadRequest, Value, WriteCommand};
use aspen_txn::Transaction;

use super::layout::{List, PARTITIONS, SLOTS, decode, encode};
use super::{Failure, ShardedLists, Steps, flags};
use crate::check::Violation;
use crate::history::ListOp;
use crate::workload::Context;
use crate::workload::guard::Guard;
use crate::workload::write_outcome::{WriteAnswer, WriteOutcome};

/// Makes a write that is usually cross-shard, and then often a single-shard write next to one of
/// its keys. That shard may apply the second write before it finishes the first.
pub(super) async fn write(workload: &ShardedLists, context: &Context) -> Result<(), Violation> {
    let (random, generation) = (&context.random, workload.layout.generation());
    let choices = (PARTITIONS + u64::from(random.one_in(2))) * SLOTS;
    let mut lists = Vec::new();
    for _ in 0..2 + random.below(2) {
        let list = List::numbered(generation, random.below(choices));
        if !lists.contains(&list) {
            lists.push(list);
        }
    }
    let has_flag = random.one_in(5);
    Writer::new(workload, context, &lists, has_flag).run().await?;
    if random.one_in(4) {
        return Ok(());
    }
    let neighbor =
        [List { slot: (lists[0].slot + 1 + random.below(SLOTS - 1)) % SLOTS, ..lists[0] }];
    Writer::new(workload, context, if has_flag { &[] } else { &neighbor }, has_flag).run().await
}

/// Appends to plain lists in one request.
pub(super) async fn append(
    workload: &ShardedLists,
    context: &Context,
    lists: &[List],
) -> Result<(), Violation> {
    let lists = lists.iter().map(|list| (*list, Some(workload.layout.next_element()))).collect();
    let writer = Writer { workload, context, lists, flag: None };
    writer.record("atomic appends", writer.by_atomics()).await
}

/// One atomic write.
struct Writer<'a> {
    workload: &'a ShardedLists,
    context: &'a Context,
    /// The element to append to each list, or `None` if the list is only read.
    lists: Vec<(List, Option<u64>)>,
    flag: Option<u64>,
}

impl<'a> Writer<'a> {
    fn new(
        workload: &'a ShardedLists,
        context: &'a Context,
        lists: &[List],
        has_flag: bool,
    ) -> Self {
        let plan = |list: &List| {
            let appends = lists.len() == 1 || !context.random.one_in(3);
            (*list, appends.then(|| workload.layout.next_element()))
        };
        let flag = has_flag.then(|| workload.flags.take());
        Self { workload, context, lists: lists.iter().map(plan).collect(), flag }
    }

    async fn run(&self) -> Result<(), Violation> {
        let has_record = self.lists.iter().any(|(list, _)| list.is_record());
        match self.context.random.below(if has_record { 3 } else { 8 }) {
            0 if self.lists.len() > 1 => {
                self.record("transactions that write only if retried", self.by_transaction(2)).await
            }
            3 => self.record("conditional batches", self.by_guard()).await,
            4.. if !self.appends().is_empty() => {
                self.record("atomic appends", self.by_atomics()).await
            }
            _ => self.record("transactions", self.by_transaction(1)).await,
        }
    }

    async fn record(
        &self,
        name: &'static str,
        write: impl Future<Output = Steps>,
    ) -> Result<(), Violation> {
        self.workload.record(self.context, ("list writes", name), self.appends(), write).await
    }

    fn appends(&self) -> Vec<ListOp> {
        let lists =
            self.lists.iter().filter_map(|(list, element)| Some((list.name(), (*element)?)));
        let flag = self.flag.map(|flag| (flags::name(flag), flag));
        lists.chain(flag).map(|(name, element)| ListOp::append(name, element)).collect()
    }

    /// Runs a transaction whose attempts before `first_writing` only read. The next one therefore
    /// starts on a reader's snapshot.
    async fn by_transaction(&self, first_writing: u32) -> Steps {
        let mut attempts = 0;
        let attempt = |tx| {
            attempts += 1;
            self.attempt(tx, attempts >= first_writing)
        };
        self.context.database().run(attempt).await
    }

    async fn attempt(&self, tx: Transaction, writes: bool) -> Steps {
        let (workload, mut steps) = (self.workload, Vec::new());
        if self.context.random.one_in(2) {
            tx.avoid_read_locks();
        }
        for &(list, element) in &self.lists {
            let mut elements = workload.get(&tx, list).await?;
            steps.push(ListOp::saw(list.name(), elements.clone()));
            let Some(element) = element.filter(|_| writes) else { continue };
            elements.push(element);
            if list.is_record() {
                workload.records.put(&tx, list, elements).await?;
            } else {
                tx.set(workload.layout.key(list), encode(&elements))?;
            }
        }
        if writes {
            for key in self.flag.iter().flat_map(|flag| workload.flags.keys(*flag)) {
                tx.set(key, Value::default())?;
            }
            steps.extend(self.appends());
        }
        Ok(steps)
    }

    /// Reads the lists one after the other, and writes if none of them has changed since.
    async fn by_guard(&self) -> Steps {
        let (mut reads, mut steps, mut puts) = (Vec::new(), Vec::new(), self.flag_puts());
        for &(list, element) in &self.lists {
            let key = self.workload.layout.key(list);
            let reply = self.context.read(ReadRequest::one(key.clone())).await?;
            let entry = reply.ok_or(Failure::NotApplied)?.values.pop().flatten();
            let mut elements = decode(entry.as_ref().map(|entry| &entry.value))?;
            steps.push(ListOp::saw(list.name(), elements.clone()));
            if let Some(element) = element {
                elements.push(element);
                puts.push(Operation::put(key.clone(), encode(&elements)));
            }
            reads.push((key, entry));
        }
        steps.extend(self.send(Guard::pick(&self.context.random).command(&reads, puts)).await?);
        Ok(steps)
    }

    async fn by_atomics(&self) -> Steps {
        let mut operations = self.flag_puts();
        for &(list, element) in &self.lists {
            let Some(element) = element else { continue };
            let operation = AtomicOperation::AppendIfFits(encode(&[element]));
            operations.push(Operation::Atomic { key: self.workload.layout.key(list), operation });
        }
        self.send(WriteCommand::Batch { operations }).await
    }

    fn flag_puts(&self) -> Vec<Operation> {
        let keys = self.flag.iter().flat_map(|flag| self.workload.flags.keys(*flag));
        keys.map(|key| Operation::put(key, Value::default())).collect()
    }

    async fn send(&self, command: WriteCommand) -> Steps {
        let answer = self.context.store.write(command).await.map(WriteAnswer::Done);
        match answer.or_else(WriteAnswer::from_error)?.outcome() {
            WriteOutcome::Applied(_) => Ok(self.appends()),
            WriteOutcome::NotApplied => Err(Failure::NotApplied),
            WriteOutcome::Unknown => Err(Failure::Unknown),
        }
    }
}
