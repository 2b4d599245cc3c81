//! Deletion of ranges that may be too large for one write.

use aspen_core::{
    KeyRange, KeyValueStore, Operation, OperationResult, Rejection, Revision, SCAN_RESULTS_MAX,
    TransactionOutcome, WriteCommand, WriteError, WriteFailure,
};

use super::first_keys;

/// The result of one or more writes that delete keys.
#[derive(Clone, Copy, Debug)]
pub struct Deleted {
    /// The number of deleted keys.
    pub count: u64,
    /// The revision of the last write.
    pub revision: Revision,
}

impl From<&TransactionOutcome> for Deleted {
    fn from(outcome: &TransactionOutcome) -> Self {
        let counts = outcome.results.iter().map(|result| match result {
            OperationResult::Deleted { count } => *count,
            _ => 0,
        });
        Self { count: counts.sum(), revision: outcome.revision }
    }
}

impl Deleted {
    /// Deletes the ranges of a command atomically, or in batches if they have too many keys.
    ///
    /// # Errors
    /// If a request fails. Repeating the call deletes the rest.
    pub async fn in_batches(
        store: &dyn KeyValueStore,
        command: WriteCommand,
    ) -> Result<Self, WriteError> {
        match store.write(command.clone()).await {
            // Any other reason than the size fails the first batch too.
            Err(WriteError { failure: WriteFailure::Rejected(Rejection::Invalid(_)), .. }) => {}
            outcome => return Ok(Self::from(&outcome?)),
        }
        let mut deleted = Self { count: 0, revision: Revision::ZERO };
        for operation in command.into_transaction()?.success {
            let Operation::DeleteRange { range } = operation else { continue };
            let mut rest = Some(range);
            while let Some(range) = rest {
                rest = deleted.delete_batch(store, range).await.map_err(|e| deleted.before(e))?;
            }
        }
        Ok(deleted)
    }

    /// Deletes the first keys of a range, and returns the rest if there are more.
    async fn delete_batch(
        &mut self,
        store: &dyn KeyValueStore,
        mut range: KeyRange,
    ) -> Result<Option<KeyRange>, WriteError> {
        let listed = first_keys(store, range.clone(), SCAN_RESULTS_MAX).await;
        let (_, rest) = listed.map_err(WriteError::after_read)?;
        range.end = rest.as_ref().map(|rest| rest.start.clone()).or(range.end);
        let batch = Self::from(&store.write(WriteCommand::DeleteRange { range }).await?);
        *self = Self { count: self.count + batch.count, ..batch };
        Ok(rest)
    }

    /// Returns the error of a write that followed these deletions.
    fn before(self, error: WriteError) -> WriteError {
        if self.count > 0 { WriteError::maybe_applied(error.failure) } else { error }
    }
}
