//! An order-preserving encoding of tuples as bytes, in the format of FoundationDB's tuple layer.
//!
//! The bytes are exactly those that FoundationDB's bindings write (the specification is
//! `design/tuple.md` of apple/foundationdb). [`pack`] takes Rust tuples of up to 12 elements, or a
//! [`Tuple`] that is built at run time; [`unpack`] restores them.
//!
//! ```
//! use aspen_layers::tuple::{self, Tuple};
//!
//! let packed = tuple::pack(&("orders", 7, None::<i64>))?;
//! assert_eq!(packed, b"\x02orders\0\x15\x07\0");
//!
//! let (table, id, note): (String, u32, Option<i64>) = tuple::unpack(&packed)?;
//! assert_eq!((table.as_str(), id, note), ("orders", 7, None));
//!
//! let any: Tuple = tuple::unpack(&packed)?;
//! assert_eq!(any.to_string(), r#"("orders", 7, null)"#);
//! # Ok::<_, Box<dyn std::error::Error>>(())
//! ```
//!
//! # Order
//!
//! Tuples sort element by element, and a tuple before the longer ones that begin with it. Elements
//! of different types sort as null < bytes < text < nested tuple < integer < `f32` < `f64` < bool <
//! UUID < versionstamp; integers by their value, whatever Rust type they had; floats by IEEE 754's
//! total order, so that `-0.0 < 0.0` and NaNs are at both ends; text by its UTF-8 bytes. [`Tuple`]
//! and [`Element`] compare the same way.
//!
//! # Rejected input
//!
//! [`unpack`] accepts only what [`pack`] produces, so every tuple has exactly one key. It rejects
//! integers with a leading zero, which no binding writes, and type codes that the specification
//! only reserves. Nesting is limited to [`TUPLE_DEPTH_MAX`].

mod code;
mod dynamic;
mod element;
mod error;
mod integer;
mod pack;
mod packer;
mod uuid;
mod versionstamp;

mod unpack;
mod unpacker;

use aspen_core::KeyRange;

pub use dynamic::Tuple;
pub use element::Element;
pub use error::{PackError, UnpackError, UnpackReason};
pub use integer::{INTEGER_BYTES_MAX, Integer, IntegerTooLarge};
pub use pack::{PackElement, PackTuple};
pub use packer::{Packer, TUPLE_DEPTH_MAX};
pub use unpack::{UnpackElement, UnpackTuple};
pub use unpacker::Unpacker;
pub use uuid::Uuid;
pub use versionstamp::TupleVersionstamp;

/// Packs a tuple into bytes.
///
/// # Errors
/// If the tuple is nested too deeply, or contains an incomplete versionstamp (use
/// [`pack_with_versionstamp`] for that).
pub fn pack<T: PackTuple + ?Sized>(tuple: &T) -> Result<Vec<u8>, PackError> {
    let mut packer = Packer::default();
    tuple.pack_elements(&mut packer)?;
    packer.finish()
}

/// Packs a tuple that contains one incomplete versionstamp. Also returns the offset of the 10 zero
/// bytes that the commit replaces, for use with [`aspen_core::StampPosition`].
///
/// ```
/// use aspen_core::StampPosition;
/// use aspen_layers::tuple::{self, TupleVersionstamp};
///
/// let (packed, offset) =
///     tuple::pack_with_versionstamp(&("log", TupleVersionstamp::incomplete(7)))?;
/// assert_eq!(packed, b"\x02log\0\x33\0\0\0\0\0\0\0\0\0\0\0\x07");
/// let position = StampPosition::Value(offset);
/// # assert_eq!(position, StampPosition::Value(6));
/// # Ok::<_, Box<dyn std::error::Error>>(())
/// ```
///
/// # Errors
/// If the tuple is nested too deeply, or does not contain exactly one incomplete versionstamp.
pub fn pack_with_versionstamp<T: PackTuple + ?Sized>(
    tuple: &T,
) -> Result<(Vec<u8>, u32), PackError> {
    let mut packer = Packer::default();
    tuple.pack_elements(&mut packer)?;
    packer.finish_with_versionstamp()
}

/// Unpacks bytes into a Rust tuple, or into a [`Tuple`] if the element types are not known.
///
/// # Errors
/// If the bytes are not a tuple of type `T`. The error gives the offset and the reason.
pub fn unpack<T: UnpackTuple>(bytes: &[u8]) -> Result<T, UnpackError> {
    unpack_after(bytes, 0)
}

/// The tuple that packs to the bytes from an offset on.
pub(crate) fn unpack_after<T: UnpackTuple>(bytes: &[u8], offset: usize) -> Result<T, UnpackError> {
    let mut unpacker = Unpacker::new(bytes, offset);
    let tuple = T::unpack_elements(&mut unpacker)?;
    unpacker.finish()?;
    Ok(tuple)
}

/// The keys of all tuples that begin with this one and have more elements.
///
/// # Errors
/// As [`pack`].
pub fn range<T: PackTuple + ?Sized>(tuple: &T) -> Result<KeyRange, PackError> {
    Ok(range_after(&pack(tuple)?))
}

/// The keys that are these bytes and then a tuple of at least one element: every type code lies
/// between `00` and `ff`.
pub(crate) fn range_after(prefix: &[u8]) -> KeyRange {
    KeyRange::half_open([prefix, &[0x00]].concat(), [prefix, &[0xff]].concat())
}
