//! Arguments of `aspen backup` and `aspen restore`.

use std::ffi::OsString;
use std::path::PathBuf;
use std::time::Duration;

use clap::{Args, Subcommand};

use super::kv::KeyArgs;
use super::parse_duration;

pub(crate) const EXAMPLES: &str = "\
Examples:
  aspen backup /backups                  a new file in the directory, named after the time
  aspen backup - | ssh host 'cat > b'    to another machine
  aspen backup --follow /backups/live    every change from now on
  aspen backup inspect b                 what it holds, and whether it is whole
  aspen restore b                        into an empty cluster
  aspen restore /backups/live --at 2026-12-22T03:50:00Z";

/// `backup`
#[derive(Debug, Args)]
#[command(args_conflicts_with_subcommands = true, subcommand_negates_reqs = true)]
pub(crate) struct BackupArgs {
    #[command(subcommand)]
    pub(crate) command: Option<BackupCommand>,
    /// The file, replaced when it exists; a directory, which gets a new file; or `-` for standard
    /// output.
    #[arg(required = true)]
    pub(crate) to: Option<PathBuf>,
    /// Read what single nodes have, when a majority is lost: the last writes may be missing.
    #[arg(long)]
    pub(crate) stale: bool,
    /// Keep a directory up to date with every change, until an interrupt. Every moment can be
    /// restored, to about a second.
    #[arg(long, conflicts_with = "stale")]
    pub(crate) follow: bool,
    /// Remove what is needed only for moments that are older than this (7d).
    #[arg(long, value_name = "AGE", requires = "follow", value_parser = parse_duration)]
    pub(crate) keep: Option<Duration>,
    /// Write a new base after so many MiB of changes; by default after as many as the last base
    /// has, and at least 64.
    #[arg(long, value_name = "MIB", requires = "follow")]
    pub(crate) base_after: Option<u64>,
    /// Also write the metrics to this file, for a collector that cannot read the directory.
    #[arg(long, value_name = "FILE", requires = "follow")]
    pub(crate) metrics_file: Option<PathBuf>,
}

/// What else can be done with backups.
#[derive(Debug, Subcommand)]
pub(crate) enum BackupCommand {
    /// List what a backup holds and verify it, without a cluster.
    Inspect {
        /// The file; `-` for standard input; or the directory of `aspen backup --follow`.
        file: PathBuf,
    },
}

/// `restore`
#[derive(Debug, Args)]
pub(crate) struct RestoreArgs {
    /// The backup; `-` for standard input; or the directory of `aspen backup --follow`.
    #[arg(required_unless_present = "give_up")]
    pub(crate) from: Option<PathBuf>,
    /// Go on above this revision in every shard, instead of 1,000,000,000 above the backup's
    /// highest. Give one that the lost store has certainly not reached.
    #[arg(long, value_name = "REVISION")]
    pub(crate) above: Option<u64>,
    /// From a directory: the last moment that is not after a time (2026-12-22T03:50:00Z), or after
    /// a position as `aspen --json backup --follow` prints it (3:120,4:7). The newest by default.
    #[arg(long, value_name = "TIME|POSITION")]
    pub(crate) at: Option<String>,
    /// Restore only keys that begin with this; the cluster may hold others.
    #[arg(long)]
    pub(crate) prefix: Option<OsString>,
    /// Restore only this collection of documents, with its schema and indexes; the cluster may hold
    /// others.
    #[arg(long, value_name = "COLLECTION", conflicts_with = "prefix")]
    pub(crate) collection: Option<String>,
    /// Open a cluster that an interrupted restore has left closed, without finishing it. What was
    /// restored stays.
    #[arg(long, conflicts_with_all = ["from", "above", "at", "prefix", "collection"])]
    pub(crate) give_up: bool,
    #[command(flatten)]
    pub(crate) key: KeyArgs,
}
