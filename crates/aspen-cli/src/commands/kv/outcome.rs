//! The outcome of a write as text and JSON.

use aspen_core::{KeyValue, OperationResult, TransactionOutcome};
use aspen_text::Dialect;

use crate::exit::CliError;
use crate::output::Output;
use crate::text;

/// Prints which branch ran and its results; a failed compare is exit code 3.
pub(crate) fn print_branch(
    outcome: &TransactionOutcome,
    output: &mut Output,
) -> Result<(), CliError> {
    if output.is_json() {
        output.json(&Dialect::Cli.outcome(outcome))?;
    } else {
        let branch = if outcome.succeeded { "succeeded" } else { "compare failed" };
        output.line(with_revision(branch, outcome))?;
        outcome.results.iter().try_for_each(|result| print_result(result, output))?;
    }
    if outcome.succeeded { Ok(()) } else { Err(CliError::Negative) }
}

fn print_result(result: &OperationResult, output: &mut Output) -> Result<(), CliError> {
    match result {
        OperationResult::Put { version, .. } => output.line(format!("put: version {version}")),
        OperationResult::Deleted { count } => output.line(format!("delete: {count}")),
        OperationResult::Get(None) => output.line("get: not found"),
        OperationResult::Get(Some(entry)) => {
            output.line(format!("get: {} (version {})", entry_text(entry), entry.version))
        }
        OperationResult::Scan { entries, more } => {
            let more = if *more { ", more follow" } else { "" };
            output.line(format!("scan: {} keys{more}", entries.len()))?;
            entries.iter().try_for_each(|entry| output.line(format!("  {}", entry_text(entry))))
        }
    }
}

fn entry_text(entry: &KeyValue) -> String {
    format!("{} = {}", text::escape(entry.key.as_bytes()), text::value(entry.value.as_bytes()))
}

/// Adds the revision of a write, if it has a single one.
pub(crate) fn with_revision(done: &str, outcome: &TransactionOutcome) -> String {
    match text::revision(outcome.revision) {
        Some(revision) => format!("{done}, revision {revision}"),
        None => done.to_owned(),
    }
}
