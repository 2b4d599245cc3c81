//! Options for commits over several shards: the times that locks are respected and waited for.

use aspen_core::{InvalidRequest, LOCK_MS_MAX};

/// The longest that a call may be made to wait for locks, in milliseconds.
pub const COMMIT_WAIT_MS_MAX: u64 = 60 * 1000;

/// How a [`crate::CrossShardStore`] commits and waits.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CommitOptions {
    /// The time in milliseconds after which anyone who waits for the locks of a transaction may
    /// have it aborted, at most [`LOCK_MS_MAX`]. A longer one gives slow shards time to answer;
    /// with a shorter one others wait less for coordinators that are gone. A transaction that
    /// locks a key of an expired lease may be aborted sooner.
    pub lock_ms: u64,
    /// How long a call waits for locks that it meets, and for an outcome that it does not know, in
    /// milliseconds, at most [`COMMIT_WAIT_MS_MAX`].
    pub wait_ms: u64,
    /// The first pause before a request that met a lock is tried again, in milliseconds. It doubles
    /// from pause to pause, and each is shortened by up to half at random.
    pub pause_ms_min: u64,
    /// The longest pause, in milliseconds.
    pub pause_ms_max: u64,
}

impl Default for CommitOptions {
    fn default() -> Self {
        Self { lock_ms: 3_000, wait_ms: 10_000, pause_ms_min: 1, pause_ms_max: 200 }
    }
}

impl CommitOptions {
    /// Checks the limits.
    ///
    /// # Errors
    /// Names the limit that is exceeded.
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
