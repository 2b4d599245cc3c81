//! Arguments of `aspen backup` and `aspen restore`.

use std::ffi::OsString;
use std::num::NonZeroU32;
use std::path::PathBuf;
use std::time::Duration;

use aspen_core::pacing::Rate;
use clap::{Args, Subcommand};

use super::kv::KeyArgs;
use super::parse_duration;

pub(crate) const EXAMPLES: &str = "\
Examples:
  aspen backup /backups                  create a timestamped file in the directory
  aspen backup - | ssh host 'umask 077; cat > b'
                                         stream to another machine
  aspen backup --follow /backups/live    back up every change continuously
  aspen backup s3://bucket/nightly/      use object storage, set up by the AWS_ variables
  aspen backup inspect b                 verify a backup and show its contents
  aspen restore b                        restore into an empty cluster
  aspen restore /backups/live --at 2026-12-22T03:50:00Z";

/// `backup`
#[derive(Debug, Args)]
#[command(args_conflicts_with_subcommands = true, subcommand_negates_reqs = true)]
pub(crate) struct BackupArgs {
    #[command(subcommand)]
    pub(crate) command: Option<BackupCommand>,
    /// The output file (a backup there is replaced), a directory in which to create a new file, or
    /// `-` for standard output. A file or directory may be s3://BUCKET/PREFIX.
    #[arg(required = true)]
    pub(crate) to: Option<PathBuf>,
    /// Back up from individual nodes after quorum is lost. The most recent writes may be missing.
    #[arg(long)]
    pub(crate) stale: bool,
    /// Continuously back up every change to a directory until interrupted. This allows
    /// point-in-time recovery, with a granularity of about a second.
    #[arg(long, conflicts_with = "stale")]
    pub(crate) follow: bool,
    /// Delete data that is only needed to restore to points older than this, such as 7d.
    #[arg(long, value_name = "AGE", requires = "follow", value_parser = parse_duration)]
    pub(crate) keep: Option<Duration>,
    /// Write a new base backup after this many MiB of changes (default: the size of the last base,
    /// but at least 64).
    #[arg(long, value_name = "MIB", requires = "follow")]
    pub(crate) base_after: Option<u64>,
    /// Also write metrics to this file, for a collector that cannot read the backup directory.
    #[arg(long, value_name = "FILE", requires = "follow")]
    pub(crate) metrics_file: Option<PathBuf>,
    /// Limit the rate of reading keys, in MB/s (0: unlimited). By default, the backup paces itself
    /// by the clients' latencies.
    #[arg(long, value_name = "MB")]
    rate: Option<u32>,
}

impl BackupArgs {
    pub(crate) fn rate(&self) -> Rate {
        let given = |mb_per_s| NonZeroU32::new(mb_per_s).map_or(Rate::Unlimited, Rate::Fixed);
        self.rate.map_or(Rate::Adaptive, given)
    }
}

/// Subcommands of `aspen backup`.
#[derive(Debug, Subcommand)]
pub(crate) enum BackupCommand {
    /// Verify a backup and show its contents. Does not need a cluster.
    Inspect {
        /// A backup file, `-` for standard input, or a directory written by `aspen backup
        /// --follow`. It may be s3://BUCKET/PREFIX.
        file: PathBuf,
    },
}

/// `restore`
#[derive(Debug, Args)]
pub(crate) struct RestoreArgs {
    /// A backup file, `-` for standard input, or a directory written by `aspen backup --follow`
    /// or by the setting `backup_to`. It may be s3://BUCKET/PREFIX.
    #[arg(required_unless_present = "give_up")]
    pub(crate) from: Option<PathBuf>,
    /// Continue above this revision in every shard (default: 1,000,000,000 above the backup's
    /// highest revision). Choose a revision that the lost store cannot have reached.
    #[arg(long, value_name = "REVISION")]
    pub(crate) above: Option<u64>,
    /// Restore a continuous backup to the last point at or before this time (2026-12-22T03:50:00Z)
    /// or to exactly this position (3:120,4:7, as printed by `aspen --json backup --follow`).
    /// Defaults to the latest point.
    #[arg(long, value_name = "TIME|POSITION")]
    pub(crate) at: Option<String>,
    /// Choose among several backups in one destination, such as the branches after a rollback, or
    /// those of several clusters. `aspen backup inspect` lists their names and times.
    #[arg(long, value_name = "NAME", conflicts_with = "give_up")]
    pub(crate) branch: Option<String>,
    /// Restore only keys with this prefix. The cluster may contain other keys.
    #[arg(long)]
    pub(crate) prefix: Option<OsString>,
    /// Restore only this document collection, with its schema and indexes. The cluster may contain
    /// other collections.
    #[arg(long, value_name = "COLLECTION", conflicts_with = "prefix")]
    pub(crate) collection: Option<String>,
    /// Restore only the etcd keyspace and its users. The cluster may contain other keys.
    #[arg(long, conflicts_with_all = ["collection", "give_up"])]
    pub(crate) etcd: bool,
    /// Restore an etcd keyspace without a password, although the backup does not show whether it
    /// needed one. This applies to backups without credentials.
    #[arg(long, conflicts_with_all = ["collection", "give_up"])]
    pub(crate) allow_unprotected_etcd: bool,
    /// Abandon an interrupted restore and reopen the cluster. Data that was already restored is
    /// kept.
    #[arg(long, conflicts_with_all = ["from", "above", "at", "prefix", "collection"])]
    pub(crate) give_up: bool,
    #[command(flatten)]
    pub(crate) key: KeyArgs,
}
