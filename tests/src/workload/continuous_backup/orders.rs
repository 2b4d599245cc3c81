//! Orders and receipts, which show whether a restore point is a state that existed.
//!
//! One transaction writes an order's number to several partitions. Once it is acknowledged, a
//! receipt follows in one of them. So all copies are equal, and no receipt is ahead of them.

use std::sync::atomic::{AtomicU64, Ordering};

use aspen_core::{AtomicOperation, Key, KeyValue, Operation, WriteCommand};

use crate::check::{Violation, count};
use crate::workload::Context;
use crate::workload::key_space::{KeySpace, number, text};
use crate::workload::write_outcome::WriteOutcome;

const COPIES: u64 = 3;

pub(super) struct Orders {
    prefix: String,
    next: AtomicU64,
}

impl Orders {
    pub(super) fn new(prefix: String) -> Self {
        Self { prefix, next: AtomicU64::new(0) }
    }

    fn key(&self, copy: u64, name: &str) -> Key {
        KeySpace::new(format!("{}{copy}", self.prefix)).key(name)
    }

    pub(super) async fn place(&self, context: &Context) -> Result<(), Violation> {
        let order = text(format!("{:010}", self.next.fetch_add(1, Ordering::Relaxed)));
        // A delayed write must not lower the number.
        let raise = |copy, name| Operation::Atomic {
            key: self.key(copy, name),
            operation: AtomicOperation::ByteMax(order.clone()),
        };
        let operations = (0..COPIES).map(|copy| raise(copy, "order")).collect();
        let written = context.write(WriteCommand::Batch { operations }).await?;
        if matches!(written.outcome(), WriteOutcome::Applied(_)) {
            let operations = vec![raise(context.random.below(COPIES), "receipt")];
            context.write(WriteCommand::Batch { operations }).await?;
        }
        Ok(())
    }

    pub(super) fn check(&self, contents: &[KeyValue]) -> Result<(), Violation> {
        count("backup", "restore points", 1);
        let stored = |key: Key| number(&contents.iter().find(|entry| entry.key == key)?.value);
        let [orders, receipts]: [Vec<_>; 2] = ["order", "receipt"]
            .map(|name| (0..COPIES).map(|copy| stored(self.key(copy, name))).collect());
        if orders.iter().chain(&receipts).max() == orders.iter().min() {
            return Ok(());
        }
        let detail = format!("orders {orders:?}, receipts {receipts:?}");
        Err(Violation::new("a restore point is a state that existed", detail))
    }
}
