//! Arguments of `aspen top` and `aspen doctor`, and of discovery.

use std::path::PathBuf;
use std::time::Duration;

use clap::{Args, ValueEnum};

use super::parse_duration;

pub(super) const DOCTOR_EXIT_CODES: &str = "\
Exit codes:
  0  no problem was found; there may be notes
  1  the cluster or the directory cannot be examined
  3  a critical problem: data is unavailable or in danger
  6  warnings only";

/// Where to look for a cluster.
#[derive(Clone, Copy, Debug, ValueEnum)]
pub(crate) enum Discover {
    /// On the local network, by mDNS.
    Lan,
}

/// `top`
#[derive(Debug, Args)]
pub(crate) struct TopArgs {
    /// Where to begin: nodes, groups, shards, keys, or the start of a key.
    #[arg(default_value = "nodes")]
    pub(crate) place: String,
    /// Print one frame as text, with the rates of one interval.
    #[arg(long)]
    pub(crate) once: bool,
    /// Allow to edit and delete keys.
    #[arg(long, conflicts_with = "once")]
    pub(crate) write: bool,
    /// The time between two looks at the cluster.
    #[arg(long, value_name = "DURATION", default_value = "1s", value_parser = parse_duration)]
    pub(crate) interval: Duration,
}

/// `doctor`
#[derive(Debug, Args)]
pub(crate) struct DoctorArgs {
    /// Examine a node's data directory and its disk, instead of the cluster. The node may run, and
    /// the directory may still be empty.
    #[arg(long, value_name = "DIR")]
    pub(crate) dir: Option<PathBuf>,
    /// Check that `aspen backup --follow` is recording into this directory, instead of examining
    /// the cluster.
    #[arg(long, value_name = "DIR", conflicts_with = "dir")]
    pub(crate) backup: Option<PathBuf>,
}
