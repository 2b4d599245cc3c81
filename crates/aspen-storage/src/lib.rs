//! A node's durable state: the Raft log for all of its groups, and one state machine per group.
//!
//! This is Aspen's storage layer. Most applications should use the `aspen-db` crate instead.
//!
//! ```
//! use aspen_core::{Command, GroupId, Key, LogIndex, Proposal, ProposalBatch, Value, WriteCommand};
//! use aspen_storage::{
//!     Entry, EntryPayload, LogOptions, LogRecord, Position, RedbLogStore, SqliteStateMachine,
//!     StateMachine, StateOptions,
//! };
//! use bytes::Bytes;
//!
//! # #[tokio::main(flavor = "current_thread")]
//! # async fn main() -> Result<(), Box<dyn std::error::Error>> {
//! # let dir = tempfile::tempdir()?;
//! # let dir = dir.path();
//! let group = GroupId::META;
//! let logs = RedbLogStore::open(&dir.join("log.redb"), LogOptions::default())?;
//! let log = logs.group(group);
//! let state = SqliteStateMachine::open(&dir.join("state"), group, StateOptions::default())?;
//!
//! let (key, value) = (Key::try_from("greeting")?, Value::try_from("hello")?);
//! let set = WriteCommand::Set { key: key.clone(), value }.into_transaction()?;
//! let proposals = vec![Proposal { session: None, command: Command::Transaction(set) }];
//! let payload = aspen_core::codec::encode(&ProposalBatch { time_ms: 0, proposals })?;
//!
//! // Returns once the entry is durable. Raft applies it once a majority has it.
//! let index = LogIndex::new(1);
//! log.append(vec![LogRecord { index, payload: payload.clone() }]).await?;
//! let position = Position { index, marker: Bytes::new() };
//! state.apply(vec![Entry { position, payload: EntryPayload::Batch(payload) }]).await?;
//!
//! let found = state.read(vec![(vec![key], None)]).await.remove(0)?;
//! assert!(found.values[0].is_some());
//! # state.close().await?;
//! # logs.close().await?;
//! # Ok(())
//! # }
//! ```
//!
//! * [`GroupLog`] is one group's view of the log. [`RedbLogStore`] stores the logs of all of a
//!   node's groups in one redb file and syncs their appends together (group commit). Tests use
//!   [`MemoryLogStore`] instead. Entries are opaque bytes, encoded by the consensus layer.
//! * [`StateMachine`] is one group's replicated state. Commands are implemented once, in
//!   [`apply`](crate::state::apply), against the [`Tables`] trait, which both [`MemoryTables`] and
//!   the SQLite tables implement.
//! * [`SqliteStateMachine`] keeps recent changes in a bounded memtable (the *head* in the code) on
//!   top of the on-disk state in SQLite (the *body*). The log covers changes that have not been
//!   flushed yet.
//!
//! Architecture invariant: this crate knows nothing about consensus libraries or networking.

mod early_writeback;
#[doc(hidden)]
pub mod error_text;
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
    MemoryStateMachine, MemoryTables, NamedTable, Position, QueriedShards, ReadSnapshot,
    ShardedSql, SnapshotFile, SqliteStateMachine, StateError, StateMachine, StateOptions, Tables,
};
