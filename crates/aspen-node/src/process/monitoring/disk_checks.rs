//! Checks of the disk for monitoring systems, which may ask at any rate.

use std::sync::Arc;
use std::time::Duration;

use crate::disk::guard::{DiskProbe, DiskUsage, RecentResult};

/// How long the result of a check is used again. Longer loads the disk less; shorter shows a
/// failure sooner.
const CHECK_INTERVAL: Duration = Duration::from_secs(5);

/// How long a small write may take. Monitoring systems mostly wait for 5 to 10 seconds.
const WRITE_TIMEOUT: Duration = Duration::from_secs(2);

/// How long a scrape waits for the sizes. Without them it has the other metrics.
const USAGE_TIMEOUT: Duration = Duration::from_secs(1);

/// The disk under a data directory.
pub(super) struct DiskChecks {
    probe: Arc<dyn DiskProbe>,
    written: RecentResult<Result<(), String>>,
    usage: RecentResult<Option<DiskUsage>>,
}

impl DiskChecks {
    /// Nothing is checked yet.
    pub(super) fn new(probe: Arc<dyn DiskProbe>) -> Self {
        Self {
            probe,
            written: RecentResult::new(CHECK_INTERVAL, WRITE_TIMEOUT),
            usage: RecentResult::new(CHECK_INTERVAL, USAGE_TIMEOUT),
        }
    }

    /// Tries a small write; returns the problem if there is one.
    pub(super) async fn write_problem(&self) -> Option<String> {
        let probe = self.probe.clone();
        let write = move || probe.try_write().map_err(|error| error.to_string());
        match self.written.get(write).await {
            Some(Ok(())) => None,
            Some(Err(error)) => Some(format!("the disk cannot be written: {error}")),
            None => {
                let limit = WRITE_TIMEOUT.as_millis();
                Some(format!("a small write to the disk takes longer than {limit} ms"))
            }
        }
    }

    /// The sizes; `None` when they are unknown.
    pub(super) async fn usage(&self) -> Option<DiskUsage> {
        let probe = self.probe.clone();
        let usage = move || match probe.usage() {
            Ok(usage) => usage,
            Err(error) => {
                tracing::warn!(%error, "failed to read disk usage");
                None
            }
        };
        self.usage.get(usage).await.flatten()
    }
}

#[cfg(test)]
mod tests {
    use std::io;

    use super::*;

    struct ReadOnly;

    impl DiskProbe for ReadOnly {
        fn used_percent(&self) -> io::Result<u8> {
            Ok(1)
        }

        fn try_write(&self) -> io::Result<()> {
            Err(io::ErrorKind::ReadOnlyFilesystem.into())
        }
    }

    #[tokio::test]
    async fn a_disk_that_takes_no_write_is_a_problem() {
        let problem = DiskChecks::new(Arc::new(ReadOnly)).write_problem().await;
        assert!(problem.is_some_and(|it| it.starts_with("the disk cannot be written: ")));
    }
}
