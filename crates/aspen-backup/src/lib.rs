//! Backups of a whole store: as it was at one moment, or with all later changes.
//!
//! * A [`Moment`] is a revision of each shard that together are one consistent state. [`back_up`]
//!   writes what the store held then, while others go on writing.
//! * A backup holds every key with its version, its revisions and its lease. [`restore`] puts them
//!   into a store that is empty, with any number of shards. Its revisions go on above those of the
//!   backup, so that fencing tokens rise and nothing that was saved elsewhere is mistaken for new.
//! * [`follow`] keeps a directory with a backup and every change since, from which
//!   [`restore_past`] brings back any moment. [`inspect`] verifies such a directory.
//! * A [`Transfer`] copies a store into one with another number of shards while others go on
//!   writing, until the new one can take over.
//! * [`BackupReader`] reads and verifies a backup without a store.
//!
//! The README copies one store to another.
//!
//! Architecture invariant: this crate depends on `aspen-core`, `aspen-sharding` and `aspen-txn`
//! only, and knows no network: it backs up anything whose shards are
//! [`aspen_core::Participant`]s.
#![allow(
    clippy::result_large_err,
    reason = "a failure is rare and its error is handed on, not kept"
)]

mod backup;
mod closing;
mod error;
mod file;
mod follow;
mod frame;
mod lease_ttls;
mod loader;
mod moment;
mod parts;
mod progress;
mod restore;
mod store_shards;
mod transfer;

pub use backup::{BackupSummary, back_up};
pub use error::BackupError;
pub use file::{BackupHeader, BackupReader, FileBlock, NewFile};
pub use follow::{
    FollowOptions, FollowStatus, Inspection, PastMoment, PastState, follow, inspect,
    last_recorded_ms, restore_past,
};
pub use lease_ttls::LEASE_TTL_MS_UNKNOWN;
pub use moment::Moment;
pub use progress::Progress;
pub use restore::{REVISION_MARGIN, RestoreOptions, RestoreSummary, give_up_restore, restore};
pub use store_shards::{StoreShard, StoreShards};
pub use transfer::{Transfer, TransferStart};

/// The examples of the crate's README.
#[cfg(doctest)]
#[doc = include_str!("../README.md")]
struct Readme;
