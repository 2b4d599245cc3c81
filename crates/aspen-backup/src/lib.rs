//! Consistent full backups, continuous backups and point-in-time recovery.
//!
//! Most applications should use the `aspen-db` crate, which provides backup and restore.
//!
//! * [`BackupRequest`] and [`RestoreRequest`] are the entry points. Each returns a report with
//!   warnings, and is built from the parts below.
//! * A [`Moment`] is a consistent snapshot of the store: one revision per shard. [`back_up`] writes
//!   it out while other clients keep writing.
//! * A backup contains every key with its version, revisions and lease. [`restore`] loads it into
//!   an empty store with any number of shards. Revisions continue above those in the backup, so
//!   fencing tokens keep increasing and revisions saved elsewhere are not mistaken for new ones.
//! * [`follow`] maintains a continuous backup: a directory with a base backup and every later
//!   change. [`restore_past`] restores it to a point in time, and [`inspect`] verifies it.
//! * With [`StoreShards::of_cluster`], all of these include the etcd keyspace and the credentials.
//! * A [`Location`] is a local path or a name in [`ObjectStorage`]. A [`BackupPlan`] keeps periodic
//!   or continuous backups there.
//! * A [`Transfer`] copies a live store into one with a different shard count, until the new store
//!   is ready for cutover.
//! * [`BackupReader`] reads and verifies a backup without a store.
//!
//! The README has an example that copies one store to another.
//!
//! Architecture invariant: this crate depends only on `aspen-core`, `aspen-sharding` and
//! `aspen-txn`, and has no networking code. It can back up any store whose shards implement
//! [`aspen_core::Participant`].

mod backup;
mod backup_request;
mod closing;
mod cluster;
mod error;
mod file;
mod follow;
mod frame;
mod lease_ttls;
mod loader;
mod location;
mod moment;
mod parts;
mod progress;
mod restore;
mod store_shards;
mod transfer;
mod warnings;

pub use backup::{BackupSummary, back_up};
pub use backup_request::{BackupReport, BackupRequest, BackupTarget};
pub use error::BackupError;
#[doc(hidden)]
pub use file::make_private;
pub use file::{BackupHeader, BackupReader, ETCD_SHARD, FileBlock, Manifest, NewFile};
pub use follow::{
    BackupPlan, Candidate, FollowOptions, FollowStatus, Inspection, PastMoment, PastState, follow,
    inspect, inspect_location, last_metrics, last_recorded_ms, restore_past,
};
pub use lease_ttls::LEASE_TTL_MS_UNKNOWN;
pub use location::{Location, ObjectStorage, StorageFailure, Upload};
pub use moment::Moment;
pub use progress::Progress;
pub use restore::{
    PreparedRestore, REVISION_MARGIN, RestoreOptions, RestoreReport, RestoreRequest, RestoreSource,
    RestoreSummary, RestoredState, give_up_restore, restore, restore_blocks,
};
pub use store_shards::{StoreShard, StoreShards};
pub use transfer::{Transfer, TransferStart};

/// The examples of the crate's README.
#[cfg(doctest)]
#[doc = include_str!("../README.md")]
struct Readme;
