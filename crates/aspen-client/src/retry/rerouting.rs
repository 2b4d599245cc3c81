//! Retries of requests whose keys have moved to another shard.

use aspen_core::{Applied, ReadError, WatchError, WriteError, WriteFailure, runtime};

use crate::ClientOptions;
use crate::retry::backoff::backoff;
use crate::retry::deadline::Deadline;

/// An error that may say that the keys of a request have moved, and that it had no effect.
pub(crate) trait MovedError {
    /// Whether it says so.
    fn is_moved(&self) -> bool;
}

impl MovedError for ReadError {
    fn is_moved(&self) -> bool {
        matches!(self, Self::Moved(_))
    }
}

impl MovedError for WriteError {
    fn is_moved(&self) -> bool {
        matches!(self.failure, WriteFailure::Moved(_)) && self.applied == Applied::No
    }
}

impl MovedError for WatchError {
    fn is_moved(&self) -> bool {
        matches!(self, Self::Moved(_))
    }
}

/// Routes a request, and again while its keys have moved, for the request timeout from the first
/// such answer. Each attempt has that timeout too, so the last one may end later, but none begins
/// later.
pub(crate) async fn retry_moved<T, E: MovedError, A: Future<Output = Result<T, E>>>(
    options: &ClientOptions,
    attempt: impl Fn() -> A,
) -> Result<T, E> {
    let mut answer = attempt().await;
    if !answer.as_ref().is_err_and(E::is_moved) {
        return answer;
    }
    let (deadline, mut backoff) = (Deadline::after(options.request_timeout()), backoff(options));
    // This attempt asks the cluster where the keys are.
    answer = attempt().await;
    while answer.as_ref().is_err_and(E::is_moved) {
        // The node that said so may have an older topology than the one that refuses.
        runtime::sleep(backoff.pause().min(deadline.remaining())).await;
        if deadline.has_passed() {
            break;
        }
        answer = attempt().await;
    }
    answer
}
