//! Counters without write conflicts.

use aspen_core::{
    AtomicOperation, InvalidRequest, Key, Operation, OperationResult, Value, WriteError,
    WriteFailure,
};
use aspen_txn::TransactionBuilder;

use super::CoordinationError;
use super::keyspace::Keyspace;

/// A shared counter. Concurrent additions do not conflict. It wraps around on `i64` overflow.
#[derive(Clone, Debug)]
pub struct Counter {
    keyspace: Keyspace,
}

impl Counter {
    pub(super) fn new(keyspace: Keyspace) -> Self {
        Self { keyspace }
    }

    /// Adds a number, which may be negative, and returns the sum. One round trip.
    ///
    /// # Errors
    /// See [`CoordinationError`]. If `may_have_applied` is true, the number may have been added.
    pub async fn add(&self, delta: i64) -> Result<i64, CoordinationError> {
        add_and_get(&self.keyspace, delta.to_le_bytes()).await.map(i64::from_le_bytes)
    }

    /// Returns the current value, which is 0 if nothing has been added yet.
    ///
    /// # Errors
    /// If the read fails.
    pub async fn get(&self) -> Result<i64, CoordinationError> {
        let found = self.keyspace.store().get(key(&self.keyspace)).await?;
        Ok(found.map_or(0, |entry| i64::from_le_bytes(bytes_of(&entry.value))))
    }

    /// Resets the counter to 0.
    ///
    /// # Errors
    /// As [`Counter::add`].
    pub async fn reset(&self) -> Result<(), CoordinationError> {
        self.keyspace.store().delete(key(&self.keyspace)).await?;
        Ok(())
    }
}

fn key(keyspace: &Keyspace) -> Key {
    keyspace.key(&[b"n"])
}

fn bytes_of(value: &Value) -> [u8; 8] {
    value.as_bytes().try_into().unwrap_or_default()
}

/// Adds to a primitive's number, and reads it, in one write.
pub(super) async fn add_and_get(
    keyspace: &Keyspace,
    delta: [u8; 8],
) -> Result<[u8; 8], CoordinationError> {
    let delta = Value::new(delta.to_vec()).map_err(InvalidRequest::from)?;
    let outcome = TransactionBuilder::new()
        .atomic(key(keyspace), AtomicOperation::Add(delta))
        .then([Operation::Get { key: key(keyspace) }])
        .execute(&**keyspace.store())
        .await?;
    match outcome.results.last() {
        Some(OperationResult::Get(Some(entry))) => Ok(bytes_of(&entry.value)),
        other => {
            let bug =
                WriteFailure::Bug(format!("unexpected result of a counter update: {other:?}"));
            Err(WriteError::maybe_applied(bug).into())
        }
    }
}
