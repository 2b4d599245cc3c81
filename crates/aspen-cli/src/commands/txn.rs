//! The command `aspen txn`.

use std::path::Path;

use aspen_core::runtime::{self, Backoff};
use aspen_core::{
    Consistency, KeyValueStore, ReadRequest, Rejection, Transaction, TransactionOutcome,
    WriteCommand, WriteError, WriteFailure,
};

use super::input;
use super::outcome::print_branch;
use crate::exit::CliError;
use crate::output::Output;
use crate::txn;
use crate::txn::numbers::{Fitted, number_keys};

/// How often a transaction is tried whose numbers others change at the same time.
const NUMBER_ATTEMPTS_MAX: u32 = 100;

/// The pauses between these attempts, in milliseconds: together some seconds.
const PAUSE_MS: std::ops::Range<u64> = 1..100;

pub(super) async fn run(
    store: &dyn KeyValueStore,
    file: &Path,
    output: &mut Output,
) -> Result<(), CliError> {
    let description = input::description_from(file)?;
    let transaction = txn::parse(&description)
        .map_err(|error| CliError::Invalid(error.to_string()).at(file.display().to_string()))?;
    if let Some(warning) = txn::warning(&description) {
        output.remark(format!("warning: {}: {warning}", file.display()));
    }
    print_branch(&write(store, transaction).await?, output)
}

/// Runs a transaction, on numbers as they are stored.
pub(super) async fn write(
    store: &dyn KeyValueStore,
    transaction: Transaction,
) -> Result<TransactionOutcome, CliError> {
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
            Err(CliError::Write(error)) if is_conflict(&error) && attempt < NUMBER_ATTEMPTS_MAX => {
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
) -> Result<TransactionOutcome, CliError> {
    let refused = |refusal: Option<&String>| match refusal {
        Some(problem) => Err(CliError::Invalid(problem.clone())),
        None => Ok(()),
    };
    if fitted.transaction.compares.is_empty() {
        refused(fitted.refusal(true))?;
    }
    let outcome = store.write(WriteCommand::Transaction(fitted.transaction.clone())).await?;
    refused(fitted.refusal(outcome.succeeded))?;
    Ok(outcome)
}

fn is_conflict(error: &WriteError) -> bool {
    matches!(error.failure, WriteFailure::Rejected(Rejection::Conflict(_)))
}

#[cfg(test)]
mod tests;
