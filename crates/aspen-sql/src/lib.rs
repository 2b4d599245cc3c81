//! Read-only SQL over the keys of one or more shards.
//!
//! [`ShardedSql`] runs a query on anything that implements [`QueriedShards`]; the README has an
//! example. Only `SELECT` is allowed, and a query ends when its time is up or its caller is gone.

mod allowed;
mod errors;
mod heap;
mod math;
mod percentile;
mod permits;
mod run;
mod sharded;
mod stop;
mod sums;
mod temporary_files;
mod views;
#[doc(hidden)]
mod vtab;

#[doc(hidden)]
pub use sharded::QueryAccess;
pub use sharded::{Collation, NamedTable, QueriedShards, ReadSnapshot, ShardedSql};

/// Lets `aspen-storage` run queries on its own SQLite connections, under the same rules.
#[doc(hidden)]
pub mod local {
    pub use crate::errors::{SqliteFailure, store_error};
    pub use crate::permits::{QueryPermit, QueryPermits, closed};
    pub use crate::run::{answer, configure};
    pub use crate::sharded::{ShardState, glob_range};
    pub use crate::stop::StopSignal;
    pub use crate::temporary_files::count_if_temporary;
    pub use crate::views::Views;

    /// Virtual tables.
    pub mod vtab {
        pub use crate::vtab::*;
    }
}

/// Runs the examples of the page that a registry shows.
#[cfg(doctest)]
#[doc = include_str!("../README.md")]
struct Readme;
