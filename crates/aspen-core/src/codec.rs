//! The encoding of values as bytes, for disk and network.
//!
//! The format is bincode 2's `standard` configuration through serde: variable-length little-endian
//! integers, enum variants by position, lengths before sequences, no field names. Golden-byte tests
//! pin it, so that a compatible crate could take its place.

pub mod bounded;

mod borrowing;

use std::marker::PhantomData;

use bytes::Bytes;
use serde::{Serialize, de::DeserializeOwned};

use borrowing::Borrowing;

/// The largest value that [`decode`] accepts, in bytes. It exceeds the maximum message size, so the
/// message limit is always reached first. Decoding a string never allocates more than the input
/// contains.
pub const DECODE_BYTES_MAX: usize = 16 * 1024 * 1024;

const _: () = assert!(DECODE_BYTES_MAX > crate::MESSAGE_BYTES_MAX);

/// A value that could not be encoded, or bytes that do not decode.
#[derive(Debug, thiserror::Error)]
#[error("codec: {detail}")]
pub struct CodecError {
    detail: String,
}

fn config() -> impl bincode::config::Config {
    bincode::config::standard().with_limit::<DECODE_BYTES_MAX>()
}

/// Encodes a value.
///
/// # Errors
/// Fails if the value's `Serialize` implementation fails. Those of Aspen's types never do.
pub fn encode<T: Serialize + ?Sized>(value: &T) -> Result<Bytes, CodecError> {
    bincode::serde::encode_to_vec(value, config())
        .map(Bytes::from)
        .map_err(|error| CodecError { detail: error.to_string() })
}

/// Returns the length of a value's encoding in bytes, without building it.
///
/// # Errors
/// As [`encode`].
pub fn encoded_len<T: Serialize + ?Sized>(value: &T) -> Result<usize, CodecError> {
    let mut writer = bincode::enc::write::SizeWriter::default();
    bincode::serde::encode_into_writer(value, &mut writer, config())
        .map_err(|error| CodecError { detail: error.to_string() })?;
    Ok(writer.bytes_written)
}

/// Decodes exactly one value from all of `bytes`.
///
/// # Errors
/// Fails if the input is malformed, is too long, or has trailing bytes.
pub fn decode<T: DeserializeOwned>(bytes: &[u8]) -> Result<T, CodecError> {
    let (value, rest) = decode_prefix(bytes)?;
    match rest.len() {
        0 => Ok(value),
        rest => Err(CodecError { detail: format!("{rest} bytes left over after the value") }),
    }
}

/// Decodes one value from the start of `bytes`, and returns it with the remaining bytes.
///
/// # Errors
/// Fails if the input is malformed or too long.
pub fn decode_prefix<T: DeserializeOwned>(bytes: &[u8]) -> Result<(T, &[u8]), CodecError> {
    let value = Borrowing(PhantomData::<T>);
    let (value, read) = bincode::serde::seed_decode_from_slice(value, bytes, config())
        .map_err(|error| CodecError { detail: error.to_string() })?;
    Ok((value, &bytes[read..]))
}

#[cfg(test)]
mod tests;
