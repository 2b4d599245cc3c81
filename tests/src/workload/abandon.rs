//! Transactions that a client may abandon midway.

use std::time::Duration;

use aspen_core::runtime;
use aspen_txn::{Database, RunOptions, TransactionError};

use super::Context;
use super::write_outcome::{BEING_RESTORED, WriteOutcome};
use crate::check::Violation;

/// How long one transaction with its retries may take, in milliseconds.
const RUN_TIMEOUT_MS: u64 = 8_000;

/// Once in so many transactions the client abandons it midway.
const ABANDON_ONE_IN: u64 = 15;

/// The longest time before a client abandons a transaction, in milliseconds: that of a commit over
/// a slow network.
const ABANDON_WITHIN_MS: u64 = 60;

impl Context {
    /// Transactions on the store, each tried for a few seconds.
    pub(super) fn database(&self) -> Database {
        let options = RunOptions { timeout_ms: RUN_TIMEOUT_MS, ..RunOptions::default() };
        Database::new(self.store.clone()).with_options(options).expect("the options are in range")
    }

    /// Runs a transaction, or sometimes drops it midway. A commit in flight then either goes on in
    /// the background, or stops as if the client had died. `None` when the outcome is unknown.
    pub(super) async fn run_or_abandon<T>(&self, run: impl Future<Output = T>) -> Option<T> {
        if !self.random.one_in(ABANDON_ONE_IN) {
            return self.with_timeout(run).await;
        }
        let left = Duration::from_millis(1 + self.random.below(ABANDON_WITHIN_MS));
        runtime::timeout(left, run).await.ok()
    }
}

impl WriteOutcome {
    /// The outcome of a transaction that ended with an error.
    ///
    /// # Errors
    /// The error is one that a well-formed transaction never gets.
    pub(super) fn of_error(error: &TransactionError) -> Result<Self, Violation> {
        if error.may_have_committed() {
            return Ok(Self::Unknown);
        }
        match error.kind() {
            _ if error.to_string().contains(BEING_RESTORED) => Ok(Self::NotApplied),
            aspen_core::ErrorKind::Invalid | aspen_core::ErrorKind::Bug => {
                Err(Violation::new("well-formed transactions run", error.to_string()))
            }
            _ => Ok(Self::NotApplied),
        }
    }
}
