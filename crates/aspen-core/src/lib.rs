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
//! Start with [`kv`], [`errors`] and the [`guide`]. The root re-exports those modules' names, and
//! the ones in [`limits`], [`admin`] and [`replication`].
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
//! * [`Transport`] carries messages between nodes. All access to clocks, tasks, threads and
//!   randomness goes through [`runtime`], so that a simulator can replace them.
//!
//! Architecture invariant: this crate does no I/O, and uses no workspace crate but the runtime.

pub mod access;
pub mod admin;
pub mod capability;
pub mod codec;
pub mod errors;
pub mod expiry;
#[cfg(any(doc, doctest))]
pub mod guide;
pub mod kv;
pub mod limits;
pub mod number;
pub mod pacing;
pub mod replication;
pub mod request;
pub mod turn;
#[doc(hidden)]
pub mod values;

#[doc(hidden)]
pub mod etcd;
#[doc(hidden)]
pub mod upkeep;
#[doc(hidden)]
pub mod web_page;

mod command;
mod duration_histogram;
mod id;
mod range_index;

pub use aspen_runtime as runtime;
#[doc(no_inline)]
pub use {admin::*, errors::*, kv::*, limits::*, replication::*};

// Only Aspen's other crates need these.
#[doc(hidden)]
pub use admin::cluster::{NODE_ADDRESSES_MAX, PLACEMENT_LINES_MAX};
#[doc(hidden)]
pub use admin::peer_text::{InvalidPeer, is_host_and_port};
#[doc(hidden)]
pub use command::{
    ABORT_RECORDS_MAX, Access, BEGUN_AHEAD_MS_MAX, COMMIT_RECORDS_MAX, ExpiringLease,
    FINISHED_RECORDS_MAX, InternalCommand, LoadId, LoadStep, LockMode, PARTICIPANTS_MAX, Span,
};
#[doc(hidden)]
pub use duration_histogram::{DurationCounts, DurationHistogram};
#[doc(hidden)]
pub use kv::gather::{GATHER_SCANS_MAX, Gathered};
#[doc(hidden)]
pub use kv::lease::{EXPIRE_LEASES_MAX, validate_ttl};
#[doc(hidden)]
pub use kv::read::ReadBytes;
#[doc(hidden)]
pub use kv::sql::SqlRows;
#[doc(hidden)]
pub use kv::watch::{
    SharedSliceIter, Told, WATCH_SESSION_ADDS_MAX, WATCH_WAIT_MS_MAX, WatchAdd, WatchId, WatchPoll,
    WatchPollError, WatchPosition, WatchProgress, WatchReply, WatchSet, WatchedEvent,
};
#[doc(hidden)]
pub use range_index::RangeIndex;
#[doc(hidden)]
pub use replication::consistent_cut::ConsistentCut;
#[doc(hidden)]
pub use replication::participant::{CommitHints, ReadAt};
#[doc(hidden)]
pub use replication::session::{SESSION_IDLE_MS_MIN, SESSION_RESULTS_MAX};
#[doc(hidden)]
pub use replication::transaction_part::{
    PARTS_LISTED_MAX, PartState, PartsReply, PartsRequest, TransactionPart,
};

/// Runs the examples of the page that a registry shows.
#[cfg(doctest)]
#[doc = include_str!("../README.md")]
struct Readme;
