//! Arguments of `aspen table`.

use clap::{Args, Subcommand};

#[derive(Debug, Subcommand)]
pub(crate) enum TableCommand {
    /// List the typed tables that have entries.
    List,
    /// Print the entries of a typed table in key order. To filter them, use `aspen sql`.
    Scan(TableScanArgs),
}

#[derive(Debug, Args)]
pub(crate) struct TableScanArgs {
    /// The table name.
    pub(crate) name: String,
    /// Maximum number of entries (default: all, or 100 on a terminal).
    #[arg(long, value_parser = clap::value_parser!(u64).range(1..))]
    pub(crate) limit: Option<u64>,
    /// Print all entries.
    #[arg(long, conflicts_with = "limit")]
    pub(crate) all: bool,
    /// Start at the last key.
    #[arg(long)]
    pub(crate) reverse: bool,
}
