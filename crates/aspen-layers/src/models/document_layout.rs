//! The parts of a document collection's layout that SQL reads without the `documents` feature.

use aspen_core::Key;

use crate::index::Placement;
use crate::subspace::Subspace;
use crate::tuple::{Element, PackError, Tuple};

/// The layer id of a directory that holds a collection.
pub(crate) const LAYER: &[u8] = b"aspen-documents";

/// The version of the stored format.
pub(crate) const FORMAT: u32 = 1;

/// The version if an index has a reading, which Aspen 0.1 could neither search nor maintain.
pub(crate) const FORMAT_WITH_READINGS: u32 = 2;

pub(crate) fn metadata_key(subspace: &Subspace) -> Result<Key, PackError> {
    header_key(subspace, "documents")
}

/// Returns the key that exists while the field list is being rebuilt.
#[cfg(feature = "documents")]
pub(crate) fn rebuild_key(subspace: &Subspace) -> Result<Key, PackError> {
    header_key(subspace, "rebuilding")
}

/// Returns a key that describes the whole collection. All such keys are in one partition.
pub(crate) fn header_key(subspace: &Subspace, name: &str) -> Result<Key, PackError> {
    subspace.in_one_partition().nested(&(0,))?.pack(&(name,))
}

/// Like [`header_key`], for one of several things of a kind.
#[cfg(feature = "documents")]
pub(crate) fn named_header_key(
    subspace: &Subspace,
    kind: &str,
    name: &str,
) -> Result<Key, PackError> {
    subspace.in_one_partition().nested(&(0,))?.pack(&(kind, name))
}

/// Decodes the number of partitions in the metadata.
pub(crate) fn placement(partitions: u8) -> Placement {
    if partitions == 0 { Placement::Global } else { Placement::Local { partitions } }
}

/// Returns the index form of an integer: the largest `f64` not above it, and the difference.
pub(crate) fn integer_tuple(integer: i128) -> Tuple {
    let nearest = integer as f64;
    let floor = if nearest as i128 > integer { nearest.next_down() } else { nearest };
    match integer - floor as i128 {
        0 => Tuple::new().with(floor),
        above => Tuple::new().with(floor).with(above),
    }
}

/// Returns the integer that the index form of a number stands for, if it is one.
pub(crate) fn integer_of(number: &Tuple) -> Option<i128> {
    let (floor, above) = match number.elements() {
        [Element::Double(floor)] => (*floor, 0),
        [Element::Double(floor), Element::Integer(above)] => (*floor, i64::try_from(above).ok()?),
        _ => return None,
    };
    let is_integer = floor.fract() == 0.0 && floor.abs() <= u64::MAX as f64;
    is_integer.then(|| floor as i128 + i128::from(above))
}

pub(crate) fn float_tuple(float: f64) -> Tuple {
    // -0.0 and 0.0 are equal.
    Tuple::new().with(if float == 0.0 { 0.0 } else { float })
}
