//! A node's durable state: the Raft log for all of its groups, and one state machine per group.
//!
//! This is Aspen's storage layer. Most applications should use the `aspen-db` crate instead.
//!
//! The example also needs `aspen-core`, `bytes`, `tempfile` and `tokio`.
//!
#![doc = concat!("```\n", include_str!("../examples/log_and_state.rs"), "```")]
//!
//! * [`GroupLog`] is one group's view of the log. [`RedbLogStore`] stores the logs of all of a
//!   node's groups in one redb file and syncs their appends together (group commit). Tests use
//!   [`MemoryLogStore`] instead. Entries are opaque bytes, encoded by the consensus layer.
//! * [`StateMachine`] is one group's replicated state. Commands are implemented once, in
//!   [`apply`](crate::state::apply), against the [`Tables`] trait, which both [`MemoryTables`] and
//!   the SQLite tables implement.
//! * [`SqliteStateMachine`] keeps recent changes in a bounded memtable
//!   on top of the on-disk state in SQLite (the *on-disk state*). The log covers changes that have
//!   not been flushed yet. To shrink the log, call [`StateMachine::flush`], and then
//!   [`GroupLog::purge`] up to the position that it returns.
//!
//! Architecture invariant: this crate knows nothing about consensus libraries or networking.

mod early_writeback;
#[cfg(any(doc, doctest))]
pub mod guide;
pub mod log;
#[doc(hidden)]
pub mod own_files;
pub mod state;
mod sync_mark;

pub use early_writeback::start_writeback;
pub use log::{
    GroupLog, LogCheck, LogDisk, LogError, LogMetrics, LogOptions, LogRecord, LogState,
    MemoryLogStore, RedbLogStore,
};
pub use state::{
    AppliedState, Change, Changes, ChangesRequest, Entry, EntryPayload, Lease, LeaseChange,
    LeaseFeed, LeaseNews, LeaseTable, LeaseTerms, LeasedKeys, MemoryDisk, MemorySql,
    MemoryStateMachine, MemoryTables, Position, SnapshotFile, SqliteStateMachine, StateError,
    StateMachine, StateOptions, Tables,
};

/// Runs the examples of the page that a registry shows.
#[cfg(doctest)]
#[doc = include_str!("../README.md")]
struct Readme;
