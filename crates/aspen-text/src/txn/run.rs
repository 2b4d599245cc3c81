//! Runs a transaction whose `add`, `max` and `min` may meet numbers that are stored as text.

use aspen_core::runtime::{self, Backoff};
use aspen_core::{
    Consistency, KeyValueStore, ReadConflict, ReadError, ReadRequest, Rejection, Transaction,
    TransactionOutcome, WriteCommand, WriteError, WriteFailure,
};

use super::numbers::{Fitted, number_keys};

/// An error from [`write()`].
#[derive(Debug, thiserror::Error)]
pub enum RunError {
    /// An operation on a number met another value or overflowed, or an append did not fit. Nothing
    /// was written.
    #[error("{0}")]
    NotANumber(String),
    /// The numbers could not be read. Nothing was written.
    #[error(transparent)]
    Read(#[from] ReadError),
    /// The write failed.
    #[error(transparent)]
    Write(#[from] WriteError),
}

/// How often a transaction is tried whose numbers others change at the same time.
const NUMBER_ATTEMPTS_MAX: u32 = 100;

/// The pauses between these attempts, in milliseconds: together some seconds.
const PAUSE_MS: std::ops::Range<u64> = 1..100;

/// Runs a transaction, on numbers as they are stored.
pub async fn write(
    store: &dyn KeyValueStore,
    transaction: Transaction,
) -> Result<TransactionOutcome, RunError> {
    let keys = number_keys(&transaction);
    if keys.is_empty() {
        return Ok(store.write(WriteCommand::Transaction(transaction)).await?);
    }
    let mut pauses = Backoff::new(PAUSE_MS.start, PAUSE_MS.end);
    let mut attempt = 1;
    loop {
        let read = ReadRequest { keys: keys.clone(), consistency: Consistency::Linearizable };
        let fitted = Fitted::new(&transaction, &keys, &store.read(read).await?);
        match write_fitted(store, fitted).await {
            Err(RunError::Write(error))
                if is_conflict(&error, &transaction) && attempt < NUMBER_ATTEMPTS_MAX =>
            {
                attempt += 1;
                runtime::sleep(pauses.pause()).await;
            }
            outcome => return outcome,
        }
    }
}

async fn write_fitted(
    store: &dyn KeyValueStore,
    fitted: Fitted,
) -> Result<TransactionOutcome, RunError> {
    let refused = |refusal: Option<&String>| match refusal {
        Some(problem) => Err(RunError::NotANumber(problem.clone())),
        None => Ok(()),
    };
    if fitted.transaction.compares.is_empty() {
        refused(fitted.refusal(true))?;
    }
    let outcome = store.write(WriteCommand::Transaction(fitted.transaction.clone())).await?;
    refused(fitted.refusal(outcome.succeeded))?;
    Ok(outcome)
}

/// Returns whether a number has changed. A key that the caller has read would conflict again.
fn is_conflict(error: &WriteError, transaction: &Transaction) -> bool {
    let WriteFailure::Rejected(Rejection::Conflict(conflict)) = &error.failure else {
        return false;
    };
    let mut reads = transaction.read_conflicts.iter();
    !reads.any(|read| matches!(read, ReadConflict::Key { key, .. } if *key == conflict.key))
}
