//! The command `aspen txn`.

use std::path::Path;

use aspen_core::KeyValueStore;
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
        PlainDeletion::check_operations(namespace, &transaction, store).await?;
    }
    print_branch(&txn::write(store, transaction).await?, output)
}

#[cfg(test)]
mod tests;
