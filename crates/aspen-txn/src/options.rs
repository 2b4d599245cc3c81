//! Options for the run of transactions: limits of time and attempts.

use aspen_core::InvalidRequest;

/// The maximum backoff before a transaction is retried, in milliseconds. FoundationDB uses the same
/// value.
pub const CONFLICT_BACKOFF_MS_MAX: u64 = 1_000;

/// The upper limit for [`RunOptions::age_ms_max`], in milliseconds. Groups retain history for this
/// long by default, so an older transaction would be unable to read.
pub const TRANSACTION_AGE_MS_MAX: u64 = 5 * 60 * 1_000;

/// Options for running transactions in a [`crate::Database`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RunOptions {
    /// The maximum number of times the closure runs. A higher limit tolerates more contention; a
    /// lower one reports excessive contention sooner.
    pub attempts_max: u32,
    /// The time in milliseconds after which no new attempt starts and a running closure is dropped.
    /// A commit that has already been sent is not cancelled, since its outcome would be lost; the
    /// store's own timeout applies to it instead.
    pub timeout_ms: u64,
    /// How long after its first read a transaction may read and commit, in milliseconds, at most
    /// [`TRANSACTION_AGE_MS_MAX`]. A higher limit lets slow closures finish, but they conflict more
    /// often and waste more work when they do.
    pub age_ms_max: u64,
    /// The backoff before the second attempt, in milliseconds. It doubles after each attempt, and
    /// random jitter shortens each delay by up to half. A transaction that gets a
    /// [turn](aspen_core::turn) after a conflict needs no backoff.
    pub backoff_ms_min: u64,
    /// The maximum backoff, in milliseconds, at most [`CONFLICT_BACKOFF_MS_MAX`].
    pub backoff_ms_max: u64,
    /// Whether to retry the closure even if an earlier commit may have taken effect, or may still
    /// do so. If false, the run fails with [`crate::TransactionError::CommitUnknown`] instead. Set
    /// it for closures that have the same effect no matter how many times they are applied.
    pub idempotent: bool,
}

impl Default for RunOptions {
    fn default() -> Self {
        Self {
            attempts_max: 100,
            timeout_ms: 30_000,
            age_ms_max: 5_000,
            backoff_ms_min: 5,
            backoff_ms_max: CONFLICT_BACKOFF_MS_MAX,
            idempotent: false,
        }
    }
}

impl RunOptions {
    /// Checks that the options are within their limits.
    ///
    /// # Errors
    /// Returns an error that names the exceeded limit.
    pub fn validate(&self) -> Result<(), InvalidRequest> {
        InvalidRequest::check_limit(
            "TRANSACTION_AGE_MS_MAX",
            TRANSACTION_AGE_MS_MAX,
            self.age_ms_max,
        )?;
        InvalidRequest::check_limit(
            "CONFLICT_BACKOFF_MS_MAX",
            CONFLICT_BACKOFF_MS_MAX,
            self.backoff_ms_max,
        )?;
        InvalidRequest::check_limit("backoff_ms_max", self.backoff_ms_max, self.backoff_ms_min)?;
        match self.attempts_max {
            0 => Err(InvalidRequest::new("attempts_max must be at least 1")),
            _ => Ok(()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn options_beyond_their_limits_name_them() {
        assert_eq!(RunOptions::default().validate(), Ok(()));
        let default = RunOptions::default;
        for (options, name) in [
            (RunOptions { age_ms_max: 300_001, ..default() }, "TRANSACTION_AGE_MS_MAX"),
            (RunOptions { backoff_ms_max: 1_001, ..default() }, "CONFLICT_BACKOFF_MS_MAX"),
            (RunOptions { backoff_ms_min: 1_001, ..default() }, "backoff_ms_max"),
            (RunOptions { attempts_max: 0, ..default() }, "attempts_max"),
        ] {
            let error = options.validate().unwrap_err().to_string();
            assert!(error.contains(name), "{error}");
        }
    }
}
