//! Retries of a continuous backup, and its warnings while it records nothing.

use std::convert::Infallible;
use std::time::Duration;

use aspen_core::runtime::{self, Instant};
use aspen_core::{ErrorKind, Moved, ReadError, WatchError, WriteError, WriteFailure};
use aspen_txn::TransactionError;
use parking_lot::Mutex;

use crate::BackupError;

/// How long to wait before the store is asked again after an error.
pub(crate) const RETRY_AFTER: Duration = Duration::from_secs(1);

/// How long nothing may be recorded before a warning is logged, and how often that is repeated.
const STALL_WARNING_EVERY: Duration = Duration::from_secs(15);

/// Returns an error of the store that may pass, and fails with any other. Whatever request has
/// found the keys moved, that becomes [`WatchError::Moved`].
pub(crate) fn retryable(error: BackupError) -> Result<BackupError, BackupError> {
    if let Some(moved) = moved(&error) {
        return Err(WatchError::Moved(moved).into());
    }
    match &error {
        BackupError::Io { .. }
        | BackupError::Damaged(_)
        | BackupError::Invalid(_)
        | BackupError::Watch(WatchError::Closed(_)) => Err(error),
        _ if matches!(error.kind(), ErrorKind::Denied | ErrorKind::Bug) => Err(error),
        _ => Ok(error),
    }
}

/// Returns an error after which the backup compares its files with the store again.
pub(crate) fn start_over(reason: &str) -> BackupError {
    ReadError::Unavailable(reason.to_owned()).into()
}

pub(crate) fn clock_went_back() -> BackupError {
    start_over("the clock has gone back")
}

/// Returns whether an error of object storage may pass.
pub(crate) fn is_outage(error: &BackupError) -> bool {
    error.storage_failure().is_some_and(|failure| !failure.is_permanent())
}

fn moved(error: &BackupError) -> Option<Moved> {
    let of_write = |error: &WriteError| match error.failure {
        WriteFailure::Moved(moved) => Some(moved),
        _ => None,
    };
    match error {
        BackupError::Read(ReadError::Moved(moved))
        | BackupError::Watch(WatchError::Moved(moved))
        | BackupError::Snapshot(TransactionError::Read(ReadError::Moved(moved))) => Some(*moved),
        BackupError::Write(error) => of_write(error),
        BackupError::Snapshot(TransactionError::Pin(error) | TransactionError::Commit(error)) => {
            of_write(error)
        }
        _ => None,
    }
}

/// When a moment was last recorded, and what has failed since.
pub(crate) struct Liveness(Mutex<(Instant, Option<String>)>);

impl Liveness {
    pub(crate) fn new() -> Self {
        Self(Mutex::new((runtime::now(), None)))
    }

    pub(crate) fn recorded(&self) {
        *self.0.lock() = (runtime::now(), None);
    }

    pub(crate) fn failed(&self, error: &BackupError) {
        self.0.lock().1 = Some(error.to_string());
    }

    pub(crate) async fn warn_while_stalled(&self) -> Infallible {
        loop {
            runtime::sleep(STALL_WARNING_EVERY).await;
            let (recorded, error) = self.0.lock().clone();
            let stalled = runtime::now().saturating_duration_since(recorded);
            if stalled >= STALL_WARNING_EVERY {
                let cause = error.as_deref().unwrap_or("no response, or a base is being written");
                tracing::warn!(for_s = stalled.as_secs(), cause, "nothing is being recorded");
            }
        }
    }
}
