//! The command `aspen txn`.

use std::path::Path;

use aspen_client::txn::Prefix;
use aspen_core::{InvalidRequest, KeyValueStore, Operation, Transaction};
use aspen_layers::{Namespace, PlainDeletion};

use super::input;
use super::kv::outcome::print_branch;
use crate::exit::CliError;
use crate::output::Output;
use crate::txn;

pub(super) async fn run(
    store: &dyn KeyValueStore,
    namespace: Option<&Namespace>,
    file: &Path,
    output: &mut Output,
) -> Result<(), CliError> {
    let description = input::description_from(file)?;
    let transaction = txn::parse(&description)
        .map_err(|error| CliError::Invalid(error.to_string()).at(file.display().to_string()))?;
    if let Some(namespace) = namespace {
        require_within(namespace, &transaction)?;
        PlainDeletion::check_operations(namespace, &transaction, store).await?;
    }
    print_branch(&txn::write(store, transaction).await?, output)
}

fn require_within(namespace: &Namespace, transaction: &Transaction) -> Result<(), InvalidRequest> {
    let prefix = Prefix::new(namespace.join(""));
    transaction.compares.iter().try_for_each(|compare| prefix.check_key(&compare.key))?;
    transaction.success.iter().chain(&transaction.failure).try_for_each(|it| match it {
        Operation::DeleteRange { range } | Operation::Scan { range, .. } => {
            prefix.check_range(range)
        }
        Operation::Put { key, .. }
        | Operation::PutTtl { key, .. }
        | Operation::PutVersionstamped { key, .. }
        | Operation::Atomic { key, .. }
        | Operation::Delete { key }
        | Operation::Get { key } => prefix.check_key(key),
    })
}

#[cfg(test)]
mod tests;
