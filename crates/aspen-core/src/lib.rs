//! Aspen's shared types (keys, revisions, commands and errors), and the traits that let its crates
//! work together without depending on each other.
//!
//! Most applications should start with the `aspen-db` crate instead.
//!
//! ```
//! use aspen_core::{Key, KeyRange, KeyValueStore, MemoryStore, ScanRequest, Value, WriteCommand};
//!
//! # #[tokio::main(flavor = "current_thread")]
//! # async fn main() -> Result<(), Box<dyn std::error::Error>> {
//! let store = MemoryStore::new(); // a `Client` or a node's store has the same methods
//! let (key, value) = (Key::try_from("users/alice")?, Value::try_from("admin")?);
//!
//! // Writes only if the key does not exist.
//! let create = WriteCommand::CompareAndSwap { key, expected: None, value };
//! assert!(store.write(create.clone()).await?.succeeded);
//! assert!(!store.write(create).await?.succeeded);
//!
//! let users = store.scan(ScanRequest::new(KeyRange::prefix("users/"))).await?;
//! assert_eq!(users.entries[0].value, Value::try_from("admin")?);
//! # Ok(())
//! # }
//! ```
//!
//! The README shows how to set and get a key.
//!
//! * A *group* ([`GroupId`]) is one replicated state machine. Its [`Revision`] counts the changes
//!   that it has applied. Revisions from different groups are not comparable.
//! * Every write is one replicated [`Transaction`]: comparisons, read conflicts, and the operations
//!   to run on success and on failure. [`WriteCommand`] covers the common cases.
//! * Reads specify a [`Consistency`] level. Scans are paginated ([`ScanRequest`], [`ScanPage`]).
//! * Errors are classified by an [`ErrorKind`] that tells the caller how to react. A [`WriteError`]
//!   also says whether the write may have been applied.
//! * [`KeyValueStore`] is the main interface to a store. [`Watch`] streams changes, [`SqlQuery`]
//!   runs SQL queries, and [`ClusterController`] is the administrative interface. [`Leases`] delete
//!   their keys on expiry, and [`Pins`] keep revisions readable. [`MemoryStore`] is the reference
//!   model against which all other implementations are tested.
//! * Each shard is a [`Participant`] in cross-shard transactions, whose [`CommitStep`]s are
//!   replicated like any other command. A sharded store exposes its participants through
//!   [`Shards`]. Transactions that contend for the same keys take [`turn`]s.
//! * [`request`] is the extensible set of client requests. A [`capability`] keeps a request
//!   disabled until every node supports it.
//! * [`DurationHistogram`] and [`trace`] provide instrumentation for the other crates.
//! * [`Transport`] carries messages between nodes. All access to clocks, tasks, threads and
//!   randomness goes through [`runtime`], so that a simulator can replace them.
//!
//! Architecture invariant: this crate depends on no other workspace crate and does no I/O.

pub mod access;
pub mod capability;
pub mod codec;
pub mod etcd;
#[cfg(any(doc, doctest))]
pub mod guide;
pub mod pacing;
pub mod progress;
pub mod request;
pub mod runtime;
pub mod trace;
pub mod turn;

mod cluster;
mod command;
mod consistent_cut;
mod duration_histogram;
mod error;
pub mod expiry;
mod id;
mod join_options;
mod key;
mod key_value;
mod lease;
mod memory_controller;
mod memory_store;
mod node_report;
mod participant;
mod peer_text;
mod pin;
mod position;
mod protocol;
mod range;
mod range_index;
mod read;
mod resize;
mod revision;
mod session;
mod shard_revisions;
mod sql;
mod store;
mod transaction_part;
mod transport;
mod versionstamp;
mod watch;

pub use cluster::{
    ClusterStatus, ControlError, GroupMetrics, GroupRole, GroupStatus, NODE_ADDRESSES_MAX,
    NodeRecord, NodeState, NodeStatus, PLACEMENT_LINES_MAX, PlacementStatus, ReplicationProgress,
    ShardMap, ShardStatus,
};
pub use command::{
    ABORT_RECORDS_MAX, ATOMIC_BYTES_MAX, Access, AtomicEffect, AtomicOperation,
    BATCH_PROPOSALS_MAX, BEGUN_AHEAD_MS_MAX, COMMIT_RECORDS_MAX, Command, CommitReply, CommitStep,
    Compare, CompareOperator, CompareTarget, Conflict, DELETE_RANGE_KEYS_MAX, ExpiringLease,
    FINISHED_RECORDS_MAX, LOAD_ENTRIES_MAX, LOAD_LEASES_MAX, LOAD_REVISION_MAX, LOCK_MS_MAX,
    LoadEntry, LoadId, LoadStep, LockHeld, LockMode, Operation, OperationResult, PARTICIPANTS_MAX,
    PREPARED_BYTES_MAX, PREPARED_COUNT_MAX, Proposal, ProposalBatch, RANGE_LOCKS_MAX, ReadConflict,
    Rejection, Reply, Resolution, Span, TRANSACTION_BYTES_MAX, TRANSACTION_OPERATIONS_MAX,
    Transaction, TransactionId, TransactionOutcome, WriteCommand,
};
#[doc(hidden)]
pub use consistent_cut::ConsistentCut;
pub use duration_histogram::{DurationCounts, DurationHistogram};
pub use error::classified::ClassifiedError;
#[doc(hidden)]
pub use error::wording;
pub use error::{
    Applied, ErrorKind, InvalidRequest, Moved, NotLeader, ReadError, WriteError, WriteFailure,
};
pub use id::{
    ClientId, ClusterId, EndpointKey, GroupId, LeaseId, LogIndex, NodeId, ShardId, Term, TicketId,
};
pub use join_options::JoinOptions;
pub use key::{InvalidKey, KEY_BYTES_MAX, Key, VALUE_BYTES_MAX, Value, ValueTooLarge};
pub use key_value::KeyValue;
pub use lease::{
    EXPIRE_LEASES_MAX, KEEP_ALIVE_LEASES_MAX, LEASE_COUNT_MAX, LEASE_KEYS_MAX, LEASE_LIST_MAX,
    LEASE_TTL_MS_MAX, LEASE_TTL_MS_MIN, LeaseGrant, LeaseGuard, LeaseRequest, LeaseResponse,
    LeaseRevocation, LeaseStatus, Leases, validate_ttl,
};
pub use memory_controller::MemoryController;
pub use memory_store::{MemoryStore, SqlEngine};
pub use node_report::{GroupLoad, LatencyCounts, NodeReport};
pub use participant::{CommitHints, Participant, ReadAt, Shards, Validation};
pub use peer_text::{InvalidPeer, is_host_and_port};
pub use pin::{PIN_COUNT_MAX, Pins};
pub use position::Position;
pub use protocol::{
    Caller, ClientRequest, ClientResponse, ControlRequest, ControlResponse, JoinReply, JoinRequest,
    RequestHandler, Rights,
};
pub use range::KeyRange;
pub use range_index::RangeIndex;
pub use read::{
    Consistency, Cursor, Projection, READ_BYTES_MAX, READ_KEYS_MAX, ReadBytes, ReadReply,
    ReadRequest, SCAN_BYTES_MAX, SCAN_RESULTS_DEFAULT, SCAN_RESULTS_MAX, ScanOrder, ScanPage,
    ScanRequest,
};
pub use resize::{
    ResizePhase, ResizeRequest, ResizeSource, ResizeStatus, SHARD_ERAS_MAX, ShardEra,
};
pub use revision::Revision;
pub use session::{
    SESSION_COUNT_MAX, SESSION_IDLE_MS_MIN, SESSION_RESULTS_MAX, SESSION_TTL_MS,
    SESSION_WINDOW_MAX, SessionStamp,
};
pub use shard_revisions::{SHARD_COUNT_MAX, ShardRevisions};
pub use sql::{
    SQL_COLUMNS_MAX, SQL_QUERY_BYTES_MAX, SQL_REPLY_BYTES_MAX, SQL_ROWS_DEFAULT, SQL_ROWS_MAX,
    SQL_TIMEOUT_MS_DEFAULT, SQL_TIMEOUT_MS_MAX, SqlError, SqlParameters, SqlQuery, SqlReply,
    SqlRequest, SqlRow, SqlRows, SqlValue,
};
pub use store::{ClusterController, KeyValueStore};
pub use transaction_part::{
    PARTS_KEPT_MAX, PARTS_LISTED_MAX, PartState, PartsReply, PartsRequest, TransactionPart,
};
pub use transport::{
    Lane, MESSAGE_BYTES_MAX, PeerHandler, PeerRejection, PeerRequest, Transport, TransportError,
};
pub use versionstamp::{StampPosition, VERSIONSTAMP_BYTES, Versionstamp};
pub use watch::{
    SharedSlice, SharedSliceIter, Told, WATCH_SESSION_ADDS_MAX, WATCH_SESSION_WATCHES_MAX,
    WATCH_WAIT_MS_MAX, Watch, WatchAdd, WatchBatch, WatchChange, WatchError, WatchEvent,
    WatchEvents, WatchFilter, WatchId, WatchPoll, WatchPollError, WatchPosition, WatchProgress,
    WatchReply, WatchRequest, WatchSet, WatchSource, WatchStream, WatchUpdate, WatchedEvent,
};

/// Runs the examples of the page that a registry shows.
#[cfg(doctest)]
#[doc = include_str!("../README.md")]
struct Readme;
