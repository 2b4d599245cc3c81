//! Backup files.
//!
//! Integers are little-endian:
//!
//! | bytes | what |
//! |---|---|
//! | 8 | magic `ASPENBAK` |
//! | 4 | format version: 3; without a manifest 1, or 2 with an etcd keyspace |
//! | 4 | length `H` of the header |
//! | `H` | the header ([`BackupHeader`]) in the codec of `aspen_core::codec` |
//! | 4 | CRC-32 of everything before |
//! | frame | in format 3, the [`Manifest`] |
//! | frames | any number of [`FileBlock`]s (see `frame.rs`) |
//! | 4 | 0: there are no more |
//! | 8 | the number of keys |
//! | 32 | BLAKE3 of everything before |
//!
//! The checksums find damage where it is, the digest finds lost, repeated and reordered blocks.

mod header;
mod new_file;
mod privacy;
mod reader;
mod writer;

use aspen_core::{LOAD_ENTRIES_MAX, LOAD_LEASES_MAX, LeaseGrant, LoadEntry, ShardId};
use serde::{Deserialize, Serialize};

pub use header::{BackupHeader, Manifest};
pub use new_file::NewFile;
pub(crate) use new_file::sync_parent;
pub use privacy::make_private;
pub use reader::BackupReader;
pub(crate) use writer::BackupWriter;

pub(crate) const MAGIC: &[u8; 8] = b"ASPENBAK";

/// The format that this program writes and reads.
const FORMAT: u32 = 1;

/// Earlier releases must refuse such a file: they would restore etcd's keys into the shards.
const FORMAT_WITH_ETCD: u32 = 2;

/// Earlier releases must refuse such a file: they would restore the keys without their protection.
const FORMAT_WITH_MANIFEST: u32 = 3;

/// Stands for the etcd keyspace in a backup. Its blocks come last. The first is an empty block of
/// keys, so that all leases after that one are the keyspace's.
pub const ETCD_SHARD: ShardId = ShardId::new(u16::MAX);

/// The longest header, in bytes: far above that of a store with as many shards as there can be.
const BACKUP_HEADER_BYTES_MAX: usize = 64 * 1024;

aspen_core::codec::bounded::bounded_by!(leases_bound, LOAD_LEASES_MAX);
aspen_core::codec::bounded::bounded_by!(entries_bound, LOAD_ENTRIES_MAX);

/// A part of what a backup holds.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum FileBlock {
    /// Leases, with or without keys.
    Leases(#[serde(with = "leases_bound")] Vec<LeaseGrant>),
    /// Keys of one shard, in ascending order. Blocks with other keys between them may follow.
    Keys {
        /// The shard that had them.
        shard: ShardId,
        /// The keys.
        #[serde(with = "entries_bound")]
        entries: Vec<LoadEntry>,
    },
}

impl FileBlock {
    /// Returns whether this block holds keys of the etcd keyspace. If so, all later blocks belong
    /// to that keyspace too.
    pub fn has_etcd_keys(&self) -> bool {
        matches!(self, Self::Keys { shard: ETCD_SHARD, .. })
    }
}

#[cfg(test)]
mod tests;
