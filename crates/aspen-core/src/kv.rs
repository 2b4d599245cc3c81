//! Keys, reads, writes, watches, leases and SQL: what a program asks of a store.

pub(crate) mod gather;
pub(crate) mod key;
pub(crate) mod key_value;
pub(crate) mod lease;
pub(crate) mod memory_store;
pub(crate) mod pin;
pub(crate) mod position;
pub(crate) mod range;
pub(crate) mod read;
pub(crate) mod revision;
pub(crate) mod shard_revisions;
pub(crate) mod sql;
pub(crate) mod store;
pub(crate) mod versionstamp;
pub(crate) mod watch;

pub use self::gather::{GatherReply, GatherRequest, GatherScan, Pointer, Targets};
pub use self::key::{Key, Value};
pub use self::key_value::KeyValue;
pub use self::lease::{LeaseGrant, LeaseGuard, LeaseRevocation, LeaseStatus, Leases};
pub use self::memory_store::{MemoryStore, SqlEngine};
pub use self::pin::Pins;
pub use self::position::Position;
pub use self::range::KeyRange;
pub use self::read::{
    Consistency, Cursor, Projection, ReadReply, ReadRequest, ScanOrder, ScanPage, ScanRequest,
};
pub use self::revision::Revision;
pub use self::shard_revisions::ShardRevisions;
pub use self::sql::{SqlParameters, SqlQuery, SqlReply, SqlRequest, SqlRow, SqlValue};
pub use self::store::KeyValueStore;
pub use self::versionstamp::{StampPosition, Versionstamp};
pub use self::watch::{
    SharedSlice, Watch, WatchBatch, WatchChange, WatchEvent, WatchEvents, WatchFilter,
    WatchRequest, WatchSource, WatchStream, WatchUpdate,
};
pub use crate::command::{
    AtomicEffect, AtomicOperation, Compare, CompareOperator, CompareTarget, Operation,
    OperationResult, ReadConflict, Transaction, TransactionOutcome, WriteCommand,
};
pub use crate::id::{LeaseId, ShardId};
