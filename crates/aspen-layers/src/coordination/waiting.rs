//! Reads and watches that continue through outages.

use std::time::Duration;

use aspen_core::runtime::{self, Backoff};
use aspen_core::{
    ErrorKind, KeyRange, KeyValue, ReadError, Revision, ScanPage, ScanRequest, WatchError,
    WatchFilter, WatchRequest, WatchUpdate, wording,
};

use super::CoordinationError;
use super::keyspace::Keyspace;

/// Pauses between attempts to read while the cluster does not serve, in milliseconds.
const READ_BACKOFF_MS: std::ops::Range<u64> = 10..1_000;

/// How long failed reads are retried. A waiter with a lease loses the lease sooner; one without a
/// lease gets the error after this time.
const READ_RETRY_TIMEOUT: Duration = Duration::from_secs(60);

/// Returns whether a retry may succeed, and the store lets the caller wait for that.
fn is_transient(error: &ReadError) -> bool {
    matches!(error.kind(), ErrorKind::Retry | ErrorKind::Refresh | ErrorKind::Unavailable)
        && !wording::is_shed(&error.to_string())
}

impl Keyspace {
    /// Scans a page, through outages.
    pub(super) async fn scan(&self, request: ScanRequest) -> Result<ScanPage, CoordinationError> {
        self.retry(|| self.store().scan(request.clone())).await
    }

    /// The first key of a range, and the revision at which it was looked for.
    pub(super) async fn first(
        &self,
        range: KeyRange,
    ) -> Result<(Option<KeyValue>, Revision), CoordinationError> {
        let mut page = self.scan(ScanRequest { limit: 1, ..ScanRequest::new(range) }).await?;
        Ok((page.entries.pop(), page.revision))
    }

    /// Tries a read until it succeeds, fails for good, or has failed for too long.
    pub(super) async fn retry<T, Fut>(&self, read: impl Fn() -> Fut) -> Result<T, CoordinationError>
    where
        Fut: Future<Output = Result<T, ReadError>>,
    {
        let mut backoff = Backoff::new(READ_BACKOFF_MS.start, READ_BACKOFF_MS.end);
        let until = runtime::now() + READ_RETRY_TIMEOUT;
        loop {
            match read().await {
                Ok(found) => return Ok(found),
                Err(error) if is_transient(&error) && runtime::now() < until => {
                    runtime::sleep(backoff.pause()).await;
                }
                Err(error) => return Err(error.into()),
            }
        }
    }

    /// Waits for a change of a range that matches the filter, after a revision. It may also return
    /// without one, when the watch was lost: read the state again in any case.
    pub(super) async fn wait_for_change(
        &self,
        range: KeyRange,
        filter: WatchFilter,
        after: Revision,
    ) -> Result<(), CoordinationError> {
        let request = WatchRequest { filter, ..WatchRequest::new(range).from(after.next()) };
        let mut stream = match self.coordinator.watch.watch(request).await {
            Ok(stream) => stream,
            Err(error) => return handle_watch_end(error).await,
        };
        loop {
            match stream.next().await {
                Ok(WatchUpdate::Events { .. }) => return Ok(()),
                Ok(WatchUpdate::Progress { .. } | WatchUpdate::Lagging { .. }) => {}
                Err(error) => return handle_watch_end(error).await,
            }
        }
    }

    /// Waits until a key that existed at a revision is deleted, or the watch is lost.
    pub(super) async fn wait_for_delete(
        &self,
        entry: &KeyValue,
        after: Revision,
    ) -> Result<(), CoordinationError> {
        self.wait_for_change(KeyRange::single(&entry.key), WatchFilter::Deletes, after).await
    }
}

/// Handles the end of a watch: returns, perhaps after a pause, when the caller should read the
/// state and watch again.
pub(super) async fn handle_watch_end(error: WatchError) -> Result<(), CoordinationError> {
    match error {
        WatchError::Compacted { .. } => Ok(()),
        WatchError::Unavailable(_) | WatchError::TooMany { .. } | WatchError::Moved(_) => {
            runtime::sleep(Backoff::new(READ_BACKOFF_MS.end, READ_BACKOFF_MS.end).pause()).await;
            Ok(())
        }
        error => Err(error.into()),
    }
}

/// Runs a future with a timeout.
pub(super) async fn with_timeout<T>(
    timeout: Duration,
    work: impl Future<Output = Result<T, CoordinationError>>,
) -> Result<T, CoordinationError> {
    let result = runtime::timeout(timeout, work).await;
    result.unwrap_or(Err(CoordinationError::DeadlinePassed))
}
