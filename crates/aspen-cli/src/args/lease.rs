//! Arguments of `aspen lease`.

use std::time::Duration;

use aspen_core::LeaseId;
use aspen_text::fields::parse_lease;
use clap::{Args, Subcommand};

use super::parse_duration;
use super::shard::OneShard;

/// `lease`
#[derive(Debug, Args)]
pub(crate) struct LeaseArgs {
    #[command(flatten)]
    pub(crate) of: OneShard,
    #[command(subcommand)]
    pub(crate) command: LeaseCommand,
}

/// Grant, renew and revoke leases.
#[derive(Debug, Subcommand)]
pub(crate) enum LeaseCommand {
    /// Grant a lease and print its id.
    Grant {
        /// Time until the lease expires unless renewed, in seconds or with a unit (500ms, 10s, 1h,
        /// 7d).
        #[arg(value_parser = parse_duration)]
        ttl: Duration,
        /// The lease id (default: random).
        #[arg(long, value_parser = parse_lease)]
        id: Option<LeaseId>,
    },
    /// Renew a lease once, for its full TTL. Exits with 3 if it does not exist.
    KeepAlive {
        /// The lease id.
        #[arg(value_parser = parse_lease)]
        id: LeaseId,
    },
    /// Revoke a lease and delete its keys. Exits with 3 if it does not exist.
    Revoke {
        /// The lease id.
        #[arg(value_parser = parse_lease)]
        id: LeaseId,
    },
    /// Show a lease's remaining time. Exits with 3 if it does not exist.
    Ttl {
        /// The lease id.
        #[arg(value_parser = parse_lease)]
        id: LeaseId,
        /// Also list the attached keys.
        #[arg(long)]
        keys: bool,
    },
    /// List all leases, except those that back per-key TTLs.
    List,
}
