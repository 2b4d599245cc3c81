//! The check that nothing starves, in a phase without faults.
//!
//! Tasks of several clients run short transactions back to back, beside an auditor, a plain writer
//! and a transaction that hangs. The measure is the number of short transactions that finish during
//! one step, which does not depend on the speed of the network or the disks. In a queue, each task
//! overtakes a transaction about once per attempt. With backoff, there is no such bound.

use std::future::pending;
use std::sync::atomic::{AtomicU64, Ordering};

use aspen_txn::{Database, TransactionError};
use futures_util::future::try_join_all;

use super::accounts::Accounts;
use super::task::{Attempts, Role, Task};
use crate::check::{Violation, count};
use crate::workload::{Connect, Context};

const CLIENTS: usize = 4;

/// The number of tasks that run short transactions, over all clients.
const TASKS: u64 = 16;

/// A step has starved if more short transactions than this finish while it runs.
const OVERTAKEN_MAX: u64 = 10 * TASKS;

/// A transaction has starved if it needs more attempts than this.
const ATTEMPTS_MAX: u32 = 20;

/// The phase ends after this many short transactions: enough to exceed [`OVERTAKEN_MAX`].
const TRANSACTIONS: u64 = 15 * TASKS;

/// Runs the phase, with short transactions of the role `short`.
pub(super) async fn check(
    accounts: &Accounts,
    short: Role,
    connect: &Connect<'_>,
) -> Result<(), Violation> {
    let contexts: Vec<Context> = (0..CLIENTS as u64).map(connect).collect();
    let databases: Vec<Database> =
        contexts.iter().map(|context| Database::new(context.store.clone())).collect();
    let task = |client: usize| Task::new(accounts, &contexts[client], &databases[client]);
    let finished = AtomicU64::new(0);
    let mut roles = vec![Role::Audit, Role::Write];
    roles.extend((0..TASKS).map(|_| short));
    let mut tasks = Vec::new();
    for (index, role) in roles.into_iter().enumerate() {
        tasks.push(repeat(task(index % CLIENTS), role, &finished));
    }
    let hanging = task(CLIENTS - 1);
    let hang = async {
        hanging.hang().await;
        pending().await
    };
    tokio::select! {
        biased;
        result = try_join_all(tasks) => result.map(drop),
        never = hang => never,
    }
}

async fn repeat(task: Task<'_>, role: Role, finished: &AtomicU64) -> Result<(), Violation> {
    loop {
        let before = finished.load(Ordering::SeqCst);
        if before >= TRANSACTIONS {
            return Ok(());
        }
        let attempts = task.step(role).await?;
        judge(role, &attempts, finished.load(Ordering::SeqCst) - before)?;
        if matches!(role, Role::Increment | Role::Transfer) {
            finished.fetch_add(1, Ordering::SeqCst);
        }
    }
}

fn judge(role: Role, attempts: &Attempts, overtaken: u64) -> Result<(), Violation> {
    count("fairness", "transactions and writes", 1);
    let tried_too_often = match attempts {
        Ok(attempts) => *attempts > ATTEMPTS_MAX,
        // Other errors can occur without faults, for example when a leader is moved.
        Err(error) => matches!(error, TransactionError::GaveUp { .. }),
    };
    if tried_too_often || overtaken > OVERTAKEN_MAX {
        let detail = format!("{role:?} was overtaken {overtaken} times; attempts: {attempts:?}");
        return Err(Violation::new("nothing starves under contention", detail));
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_step_starves_if_it_is_overtaken_too_often_retries_too_often_or_gives_up() {
        let passes = |attempts, overtaken| judge(Role::Audit, &attempts, overtaken).is_ok();
        assert!(passes(Ok(ATTEMPTS_MAX), OVERTAKEN_MAX));
        assert!(!passes(Ok(1), OVERTAKEN_MAX + 1));
        assert!(!passes(Ok(ATTEMPTS_MAX + 1), 0));
        let gave_up = TransactionError::GaveUp { attempts: 2, limit: "timeout_ms", cause: None };
        assert!(!passes(Err(gave_up), 0));
    }
}
