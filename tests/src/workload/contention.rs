//! Workload `contention`: many tasks run transactions on the same few keys.
//!
//! Invariants: contended transactions are serializable and happen at most once, and neither they
//! nor plain writes starve. Tasks increment one counter, or transfer between a few accounts. A long
//! transaction audits all accounts, while plain writes and atomic adds keep changing the keys that
//! it reads. Some transactions are dropped or stall midway, as if their client had died.
//!
//! Faults may delay anything, so starvation is judged in separate phases: among writers
//! ([`fairness`]), and between readers and writers ([`progress`]).

mod accounts;
mod fairness;
mod progress;
mod task;

use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use aspen_core::runtime::{self, Instant};
use aspen_txn::Database;
use async_trait::async_trait;
use futures_util::future::try_join_all;

use super::{Connect, Context, Workload};
use crate::check::Violation;
use accounts::Accounts;
use task::{Role, Task};

/// The number of tasks that run short transactions during the faults, over all clients.
const TASKS: u64 = 32;

/// All tasks start together at this interval. Constant load would make a seed far more expensive.
const BURST_INTERVAL: Duration = Duration::from_secs(2);

/// The number of plain writes of each client in a burst.
const WRITES_PER_BURST: u64 = 8;

/// One in this many transactions is dropped, after at most [`DROP_WITHIN_MS`].
const DROP_ONE_IN: u64 = 15;
const DROP_WITHIN_MS: u64 = 500;

/// The contended keys, and how this run's transactions use them.
pub(super) struct Contention {
    accounts: Accounts,
    /// Whether all short transactions increment the same key.
    is_counter: AtomicBool,
}

impl Contention {
    pub(super) fn new() -> Self {
        Self { accounts: Accounts::default(), is_counter: AtomicBool::new(false) }
    }

    /// Returns the role of the tasks that run short transactions.
    fn short_role(&self) -> Role {
        if self.is_counter.load(Ordering::SeqCst) { Role::Increment } else { Role::Transfer }
    }
}

async fn run_bursts(task: Task<'_>, role: Role, start: Instant) -> Result<(), Violation> {
    let (stop, mut next) = (&task.context.stop, start);
    let steps = if role == Role::Write { WRITES_PER_BURST } else { 1 };
    while !stop.is_set() {
        for _ in (0..steps).take_while(|_| !stop.is_set()) {
            step_or_drop(&task, role).await?;
        }
        while next <= runtime::now() {
            next += BURST_INTERVAL;
        }
        runtime::sleep_until(next).await;
    }
    Ok(())
}

async fn step_or_drop(task: &Task<'_>, role: Role) -> Result<(), Violation> {
    let random = &task.context.random;
    let step = if role != Role::Write && random.one_in(DROP_ONE_IN) {
        let lifetime = Duration::from_millis(1 + random.below(DROP_WITHIN_MS));
        runtime::timeout(lifetime, task.step(role)).await.ok()
    } else {
        task.context.with_timeout(task.step(role)).await
    };
    step.transpose().map(drop)
}

#[async_trait]
impl Workload for Contention {
    fn name(&self) -> &'static str {
        "contention"
    }

    async fn prepare(&self, context: &Context) -> Result<(), Violation> {
        self.is_counter.store(context.random.one_in(2), Ordering::SeqCst);
        Ok(())
    }

    async fn run(&self, context: Context) -> Result<(), Violation> {
        let (database, start) = (Database::new(context.store.clone()), runtime::now());
        let mut roles = vec![Role::Write];
        roles.extend((0..TASKS.div_ceil(context.clients)).map(|_| self.short_role()));
        roles.extend((context.client.0 == 0).then_some(Role::Audit));
        let tasks = roles.into_iter().map(|role| {
            let task = Task::new(&self.accounts, &context, &database).with_stalls();
            run_bursts(task, role, start)
        });
        try_join_all(tasks).await.map(drop)
    }

    async fn check_fairness(&self, connect: &Connect<'_>) -> Result<(), Violation> {
        fairness::check(&self.accounts, self.short_role(), connect).await?;
        progress::check(connect).await
    }

    async fn check(&self, context: &Context) -> Result<(), Violation> {
        self.accounts.check(context).await
    }
}
