//! Arguments of `aspen top` and `aspen doctor`, and of discovery.

use std::path::PathBuf;
use std::time::Duration;

use clap::{Args, ValueEnum};

use super::parse_duration;

pub(super) const DOCTOR_EXIT_CODES: &str = "\
Exit codes:
  0  no problems found (there may be notes)
  1  the cluster or the directory could not be checked
  3  critical problem: data is unavailable or at risk
  6  warnings only";

/// Where to look for a cluster.
#[derive(Clone, Copy, Debug, ValueEnum)]
pub(crate) enum Discover {
    /// On the local network, using mDNS.
    Lan,
}

/// `top`
#[derive(Debug, Args)]
pub(crate) struct TopArgs {
    /// The initial view: nodes, groups, shards, keys, or a key prefix.
    #[arg(default_value = "nodes")]
    pub(crate) place: String,
    /// Print a single frame as text, with rates measured over one interval.
    #[arg(long)]
    pub(crate) once: bool,
    /// Allow editing and deleting keys.
    #[arg(long, conflicts_with = "once")]
    pub(crate) write: bool,
    /// The refresh interval.
    #[arg(long, value_name = "DURATION", default_value = "1s", value_parser = parse_duration)]
    pub(crate) interval: Duration,
}

/// `doctor`
#[derive(Debug, Args)]
pub(crate) struct DoctorArgs {
    /// Check a node's data directory and its disk instead of the cluster. The node may be running,
    /// and the directory may be empty.
    #[arg(long, value_name = "DIR")]
    pub(crate) dir: Option<PathBuf>,
    /// Check that `aspen backup --follow` is writing to this directory, instead of checking the
    /// cluster.
    #[arg(long, value_name = "DIR", conflicts_with = "dir")]
    pub(crate) backup: Option<PathBuf>,
}
