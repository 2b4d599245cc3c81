//! The parsers of user input, for fuzzers and tests.

use aspen_core::Transaction;

use crate::txn;

pub use aspen_import::fuzzing::{FORMATS, import, parse_record};

/// Parses a transaction's description.
///
/// # Errors
/// Names the field.
pub fn parse_transaction(text: &[u8]) -> Result<Transaction, String> {
    txn::parse(text).map_err(|error| error.to_string())
}

#[cfg(test)]
mod tests;
