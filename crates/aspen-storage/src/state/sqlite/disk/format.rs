//! The formats of a state's database.

/// The number of the format that this program writes.
pub(crate) const STATE_FORMAT: u32 = 7;

/// The format of release 0.1.0. Those below [`STATE_FORMAT`] have a table `current` of keys.
pub(crate) const OLDEST_FORMAT: u32 = 4;

/// The first format with page checksums.
pub(crate) const CHECKSUMS_FORMAT: u32 = 6;

/// The format in which a state is written. States of older formats are rewritten at open.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum StateFormat {
    /// Format 7: page checksums, and keys in sorted runs.
    SortedRuns,
}
