//! Options for commits over several shards: the times that locks are respected and waited for.

use aspen_core::{InvalidRequest, LOCK_MS_MAX};

/// The upper limit on how long a call can wait for locks, in milliseconds.
pub const COMMIT_WAIT_MS_MAX: u64 = 60 * 1000;

/// Commit and lock-wait options for a [`crate::CrossShardStore`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CommitOptions {
    /// The time in milliseconds after which a request that is waiting for a transaction's locks may
    /// abort that transaction, at most [`LOCK_MS_MAX`]. A longer time lets slow shards respond; a
    /// shorter one reduces the wait after a coordinator fails. A transaction that locks a key whose
    /// lease has expired may be aborted sooner. A large one renews its locks while it commits.
    pub lock_ms: u64,
    /// How long a call waits for locks to be released, or for an unknown outcome to be determined,
    /// in milliseconds, at most [`COMMIT_WAIT_MS_MAX`].
    pub wait_ms: u64,
    /// The initial backoff before retrying a request that was blocked by a lock, in milliseconds.
    /// It doubles after each attempt, and random jitter shortens each delay by up to half.
    pub pause_ms_min: u64,
    /// The maximum backoff, in milliseconds.
    pub pause_ms_max: u64,
}

impl Default for CommitOptions {
    fn default() -> Self {
        Self { lock_ms: 3_000, wait_ms: 10_000, pause_ms_min: 1, pause_ms_max: 200 }
    }
}

impl CommitOptions {
    /// Checks that the options are within their limits.
    ///
    /// # Errors
    /// Returns an error that names the exceeded limit.
    pub fn validate(&self) -> Result<(), InvalidRequest> {
        InvalidRequest::check_limit("LOCK_MS_MAX", LOCK_MS_MAX, self.lock_ms)?;
        InvalidRequest::check_limit("COMMIT_WAIT_MS_MAX", COMMIT_WAIT_MS_MAX, self.wait_ms)?;
        InvalidRequest::check_limit("COMMIT_WAIT_MS_MAX", COMMIT_WAIT_MS_MAX, self.pause_ms_max)?;
        InvalidRequest::check_limit("pause_ms_max", self.pause_ms_max, self.pause_ms_min)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn options_beyond_their_limits_name_them() {
        let default = CommitOptions::default;
        assert_eq!(default().validate(), Ok(()));
        for (options, name) in [
            (CommitOptions { lock_ms: LOCK_MS_MAX + 1, ..default() }, "LOCK_MS_MAX"),
            (CommitOptions { wait_ms: COMMIT_WAIT_MS_MAX + 1, ..default() }, "COMMIT_WAIT_MS_MAX"),
            (CommitOptions { pause_ms_min: 201, ..default() }, "pause_ms_max"),
        ] {
            let error = options.validate().unwrap_err().to_string();
            assert!(error.contains(name), "{error}");
        }
    }
}
