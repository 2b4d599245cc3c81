//! Counters without write conflicts.

use aspen_core::{
    AtomicOperation, Compare, InvalidRequest, Key, Operation, OperationResult, Revision, Value,
    WriteError, WriteFailure,
};
use aspen_txn::{Transaction, TransactionBuilder, TransactionError};

use super::CoordinationError;
use super::keyspace::Keyspace;

/// The largest delta that is added without reading the sum first.
const BLIND_DELTA_MAX: u64 = 1 << 24;

/// From this sum on, every addition reads it first. Below it, an overflow would take 2^38 of the
/// largest blind additions.
const LARGE_SUM_MIN: u64 = 1 << 62;

/// A shared signed counter. Concurrent additions of up to 2^24 do not conflict.
#[derive(Clone, Debug)]
pub struct Counter {
    keyspace: Keyspace,
}

impl Counter {
    pub(super) fn new(keyspace: Keyspace) -> Self {
        Self { keyspace }
    }

    /// Adds a number, which may be negative, and returns the sum. A small one takes one round trip.
    ///
    /// # Errors
    /// If the sum would overflow; also see [`CoordinationError`]. If `may_have_applied` is true,
    /// the number may have been added.
    pub async fn add(&self, delta: i64) -> Result<i64, CoordinationError> {
        (self.keyspace.coordinator.check_caller)()?;
        if delta.unsigned_abs() <= BLIND_DELTA_MAX {
            let is_small = Compare::mod_revision(self.large_mark(), Revision::ZERO);
            if let Some(sum) = add_if(&self.keyspace, Some(is_small), delta.to_le_bytes()).await? {
                return Ok(i64::from_le_bytes(sum));
            }
        }
        let database = &self.keyspace.coordinator.database;
        Ok(database.run(async |tx| self.add_checked(&tx, delta).await).await?)
    }

    async fn add_checked(&self, tx: &Transaction, delta: i64) -> Result<i64, TransactionError> {
        let key = key(&self.keyspace);
        let current = tx.get(&key).await?.map_or(0, |value| i64::from_le_bytes(bytes_of(&value)));
        let sum = current.checked_add(delta).ok_or_else(|| {
            InvalidRequest::new(format!("adding {delta} to the counter at {current} overflows"))
        })?;
        tx.set(key, Value::new(sum.to_le_bytes().to_vec())?)?;
        if sum.unsigned_abs() >= LARGE_SUM_MIN {
            tx.set(self.large_mark(), Value::default())?;
        } else {
            tx.delete(self.large_mark())?;
        }
        Ok(sum)
    }

    fn large_mark(&self) -> Key {
        self.keyspace.key(&[b"l"])
    }

    /// Returns the current value, which is 0 if nothing has been added yet.
    ///
    /// # Errors
    /// If the read fails.
    pub async fn get(&self) -> Result<i64, CoordinationError> {
        (self.keyspace.coordinator.check_caller)()?;
        let found = self.keyspace.store().get(key(&self.keyspace)).await?;
        Ok(found.map_or(0, |entry| i64::from_le_bytes(bytes_of(&entry.value))))
    }

    /// Resets the counter to 0.
    ///
    /// # Errors
    /// As [`Counter::add`].
    pub async fn reset(&self) -> Result<(), CoordinationError> {
        (self.keyspace.coordinator.check_caller)()?;
        let reset = TransactionBuilder::new().delete(key(&self.keyspace)).delete(self.large_mark());
        reset.execute(&**self.keyspace.store()).await?;
        Ok(())
    }
}

fn key(keyspace: &Keyspace) -> Key {
    keyspace.key(&[b"n"])
}

fn bytes_of(value: &Value) -> [u8; 8] {
    value.as_bytes().try_into().unwrap_or_default()
}

/// Adds to a primitive's number and reads it in one write, unless a condition fails.
pub(super) async fn add_if(
    keyspace: &Keyspace,
    condition: Option<Compare>,
    delta: [u8; 8],
) -> Result<Option<[u8; 8]>, CoordinationError> {
    let delta = Value::new(delta.to_vec()).map_err(InvalidRequest::from)?;
    let outcome = TransactionBuilder::new()
        .when(condition)
        .atomic(key(keyspace), AtomicOperation::Add(delta))
        .then([Operation::Get { key: key(keyspace) }])
        .execute(&**keyspace.store())
        .await?;
    match outcome.results.last() {
        Some(OperationResult::Get(Some(entry))) => Ok(Some(bytes_of(&entry.value))),
        None if !outcome.succeeded => Ok(None),
        other => {
            let bug =
                WriteFailure::Bug(format!("unexpected result of a counter update: {other:?}"));
            Err(WriteError::maybe_applied(bug).into())
        }
    }
}
