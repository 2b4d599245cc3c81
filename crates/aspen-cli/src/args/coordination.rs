//! Arguments of `aspen lock` and `aspen elect`.

use std::ffi::OsString;
use std::time::Duration;

use clap::Args;

use super::parse_duration;

/// Timeouts for holding and acquiring a lock or leadership.
#[derive(Clone, Copy, Debug, Args)]
pub(crate) struct HoldArgs {
    /// How long the lock or leadership outlives this process if it dies or cannot reach the
    /// cluster, in seconds or with a unit.
    #[arg(long, default_value = "10s", value_parser = parse_duration)]
    pub(crate) ttl: Duration,
    /// Maximum time to wait (default: forever). Exits with 3 on timeout.
    #[arg(long, value_name = "DURATION", value_parser = parse_duration)]
    pub(crate) wait: Option<Duration>,
}

/// `lock`
#[derive(Debug, Args)]
pub(crate) struct LockArgs {
    /// The lock name.
    pub(crate) name: OsString,
    #[command(flatten)]
    pub(crate) hold: HoldArgs,
    /// Do not wait. Exits with 3 if the lock is held or has waiters.
    #[arg(long, conflicts_with = "wait")]
    pub(crate) no_wait: bool,
    /// The command to run while holding the lock. If omitted, prints the fencing token and holds
    /// the lock until interrupted.
    #[arg(last = true)]
    pub(crate) command: Vec<OsString>,
}

/// `elect`
#[derive(Debug, Args)]
pub(crate) struct ElectArgs {
    /// The election name.
    pub(crate) name: OsString,
    /// The value to publish as leader.
    #[arg(required_unless_present = "observe", allow_negative_numbers = true)]
    pub(crate) value: Option<OsString>,
    /// Print the current leader and each new one instead of campaigning.
    #[arg(long, conflicts_with = "value")]
    pub(crate) observe: bool,
    /// Exit after printing this many leaders.
    #[arg(long, value_name = "COUNT", conflicts_with = "value")]
    #[arg(value_parser = clap::value_parser!(u64).range(1..))]
    pub(crate) events: Option<u64>,
    #[command(flatten)]
    pub(crate) hold: HoldArgs,
}
