//! The replicated state of one group.

pub mod apply;
mod changes;
pub(crate) mod error;
mod fault_point;
mod group_state;
mod lease_feed;
mod leases;
mod locks;
mod machine;
mod memory_machine;
mod memory_tables;
mod page;
mod parts;
mod pins;
mod readable;
mod sessions;
mod snapshot;
mod sqlite;
mod tables;
mod transactions;
mod write_delays;

pub use changes::{Change, Changes, ChangesRequest};
pub use error::StateError;
#[doc(hidden)]
pub use group_state::GroupState;
pub use lease_feed::{LeaseFeed, LeaseNews};
pub use leases::{Lease, LeaseChange, LeaseTable, LeaseTerms};
#[doc(hidden)]
pub use locks::{LockTable, Prepared};
pub use machine::{
    AppliedState, CopyId, Entry, EntryPayload, LeasedKeys, Position, SnapshotFile, StateFiles,
    StateIntegrity, StateLeases, StateLocks, StateMachine, StateSize, StateSnapshots,
};
pub use memory_machine::{MemoryDisk, MemoryStateMachine};
pub use memory_tables::MemoryTables;
#[doc(hidden)]
pub use page::PageBuilder;
#[doc(hidden)]
pub use parts::PartTable;
#[doc(hidden)]
pub use pins::PinTable;
#[doc(hidden)]
pub use sessions::{Session, Sessions};
pub use snapshot::{
    SNAPSHOT_BLOCK_BYTES_MAX, SNAPSHOT_FORMAT, SNAPSHOT_HEADER_BYTES_MAX, SNAPSHOT_ROW_BYTES_MAX,
    SnapshotHeader, SnapshotReader, SnapshotWriter,
};
pub use sqlite::{
    DigestScan, HEAD_BYTES_DEFAULT, HEAD_BYTES_MIN, MemoryLimits, MemorySql, SqliteStateMachine,
    StateDigest, StateFormat, StateOptions, StateRebuild, StoredPosition, check_dir, check_state,
    is_disputed, stored_position, stored_revision,
};
#[doc(hidden)]
pub use sqlite::{
    DiskAccount, DiskCharge, Measurement, clear_passed_damage, index_in_files,
    require_room_for_rewrite,
};
pub use tables::{Live, Summary, Tables, Version};
#[doc(hidden)]
pub use transactions::{CommitRecord, TransactionChange, TransactionState, TransactionTable};
pub use write_delays::WriteDelays;
