//! Continuous backups: a backup of one moment, and then every change as it happens.
//!
//! A directory holds
//!
//! * *bases*, which are ordinary backups;
//! * *segments* of changes, each of which goes on where the one before it ended. Together they are
//!   a *chain*; a new chain begins with a new base when changes were missed;
//! * *cuts* among the changes, about one a second: a revision of each shard that together are one
//!   state, with the time. A restore takes a base and the changes from there to a cut.
//!
//! After a rollback of the store or the clock, a subdirectory with the same layout takes over as a
//! new *branch*.
//!
//! The etcd keyspace is recorded as one more shard, and the credentials with the cuts. Objects
//! cannot be appended to, so in object storage each upload is a segment of its own.

pub(crate) mod layout;
mod options;
pub(crate) mod record;
pub(crate) mod restore;
mod retention;

use aspen_core::runtime;
use futures_util::future::BoxFuture;

use crate::BackupError;

pub use self::layout::destination::Candidate;
pub use self::record::metrics::last_metrics;
pub use self::record::plan::{BackupPlan, follow};
pub(crate) use self::restore::choice::Choice;
pub use self::restore::inspection::{Inspection, inspect, inspect_location, last_recorded_ms};
pub(crate) use self::restore::past_keys::{KeyQuery, PastKeys};
pub(crate) use self::restore::past_restore::load_past;
pub use self::restore::past_restore::restore_past;
pub use self::restore::past_state::{PastMoment, PastState};
pub use options::{FollowOptions, FollowStatus};

/// Cuts that are further apart than this, in milliseconds, have a gap between them if keys changed.
const GAP_MS: u64 = 5_000;

/// Formats a time to the millisecond, so that `restore --at` finds exactly that cut.
pub(crate) fn utc(unix_ms: u64) -> String {
    // The end of the year 9999, after which RFC 3339 has no times.
    let since = std::time::Duration::from_millis(unix_ms.min(253_402_300_799_999));
    humantime::format_rfc3339_millis(std::time::UNIX_EPOCH + since).to_string()
}

/// Runs work on files on a thread that may block.
pub(crate) fn in_background<T: Send + 'static>(
    work: impl FnOnce() -> Result<T, BackupError> + Send + 'static,
) -> BoxFuture<'static, Result<T, BackupError>> {
    let work = runtime::spawn_blocking(work);
    Box::pin(async { work.await.map_err(BackupError::io("cannot read the backup"))? })
}
