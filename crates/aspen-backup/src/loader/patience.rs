//! Requests that are repeated until whatever is in their way has passed.

use aspen_core::runtime::{self, Backoff};
use aspen_core::{ErrorKind, Rejection, WriteError, WriteFailure};

use crate::{BackupError, Progress};

/// The first pause before a request is repeated, in milliseconds.
const REQUEST_PAUSE_MS_MIN: u64 = 20;

/// The longest such pause. Longer spares a struggling cluster; shorter notices its recovery sooner.
const REQUEST_PAUSE_MS_MAX: u64 = 1_000;

/// Repeats a request while it fails for reasons that pass, and tells meanwhile what they are. It is
/// for requests that do no harm when they are carried out twice.
pub(crate) async fn patiently<T, F>(
    progress: &Progress,
    mut request: impl FnMut() -> F,
) -> Result<T, BackupError>
where
    F: Future<Output = Result<T, BackupError>>,
{
    let mut backoff = Backoff::new(REQUEST_PAUSE_MS_MIN, REQUEST_PAUSE_MS_MAX);
    let mut _problem = None;
    loop {
        // On a slow link, a page may take longer than the request timeout.
        match aspen_core::runtime::progress::Progress::default().scope(request()).await {
            Err(error) if is_passing(&error) => {
                tracing::debug!(%error, "the transfer waits");
                _problem = Some(progress.waits_for(error.to_string()));
                runtime::sleep(backoff.pause()).await;
            }
            done => return done,
        }
    }
}

/// Whether the same request may succeed later, without anybody changing it.
pub(crate) fn is_passing(error: &BackupError) -> bool {
    let is_lost_reply = |error: &WriteError| {
        matches!(
            error.failure,
            WriteFailure::Rejected(
                Rejection::SessionExpired
                    | Rejection::OutsideWindow { .. }
                    | Rejection::ResultDropped { .. }
            )
        )
    };
    match error {
        BackupError::Write(error) if is_lost_reply(error) => true,
        // Only giving up the copy frees its space, and its leases do not expire until it has ended.
        BackupError::Write(WriteError {
            failure:
                WriteFailure::DiskFull(_) | WriteFailure::Rejected(Rejection::TooManyLeases { .. }),
            ..
        }) => false,
        error => {
            matches!(error.kind(), ErrorKind::Retry | ErrorKind::Refresh | ErrorKind::Unavailable)
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_copy_does_not_wait_for_room_for_its_own_leases() {
        let passes = |it: Rejection| is_passing(&WriteError::not_applied(it).into());
        assert!(!passes(Rejection::TooManyLeases { limit: 1 }));
        assert!(passes(Rejection::Moving));
    }
}
