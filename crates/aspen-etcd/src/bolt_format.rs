//! The layout of bbolt databases, etcd's storage format.
//!
//! A page has a 16-byte header (id, flags, element count, overflow pages) and then 16 bytes per
//! element. Integers are little-endian.

pub(crate) const HEADER_BYTES: u64 = 16;
pub(crate) const ELEMENT_BYTES: u64 = 16;
pub(crate) const MAGIC_AND_VERSION: u64 = 0x0000_0002_ed0c_daed;

/// The kinds of pages.
pub(crate) const BRANCH: u64 = 1;
pub(crate) const LEAF: u64 = 2;
pub(crate) const META: u64 = 4;
pub(crate) const FREE_LIST: u64 = 16;

/// Returns the checksum of a meta page's fields.
pub(crate) fn fnv1a(bytes: &[u8]) -> u64 {
    let step = |hash: u64, byte: &u8| (hash ^ u64::from(*byte)).wrapping_mul(0x100_0000_01b3);
    bytes.iter().fold(0xcbf2_9ce4_8422_2325, step)
}
