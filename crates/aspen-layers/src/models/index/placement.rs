//! Placement of a collection's records and index entries on partitions.

use std::fmt;

/// The maximum number of partitions in a collection with local indexes. One byte identifies each.
pub const COLLECTION_PARTITIONS_MAX: u8 = 200;

/// How index entries are partitioned relative to their records. It is chosen when the collection is
/// created.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Placement {
    /// Records and their index entries share a partition, so writing a record is a single-shard
    /// transaction, and an index lookup reads all partitions. A unique index requires a single
    /// partition.
    Local {
        /// The number of partitions, `1..=COLLECTION_PARTITIONS_MAX`, over which records are
        /// distributed by the hash of their key. More partitions spread writes over more shards;
        /// fewer make look-ups cheaper.
        partitions: u8,
    },
    /// Records are distributed by their keys, and index entries by their indexed values. Looking up
    /// one value reads one shard. A write can be a cross-shard transaction, with up to one shard
    /// per record and entry.
    Global,
}

impl Default for Placement {
    /// One partition for everything.
    fn default() -> Self {
        Self::Local { partitions: 1 }
    }
}

impl fmt::Display for Placement {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Local { partitions } => write!(f, "local in {partitions} partitions"),
            Self::Global => f.write_str("global"),
        }
    }
}

/// Parses `local`, `local:8` or `global`.
impl std::str::FromStr for Placement {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        match text.split_once(':') {
            None if text == "global" => Ok(Self::Global),
            None if text == "local" => Ok(Self::default()),
            Some(("local", number)) => match number.parse() {
                Ok(partitions @ 1..) => Ok(Self::Local { partitions }),
                _ => Err(format!("{number:?} is not a valid number of partitions")),
            },
            _ => Err("expected local, local:N or global".to_owned()),
        }
    }
}
