//! Storage of a record's bytes in one value or several parts.

use aspen_core::{InvalidRequest, Key, TRANSACTION_BYTES_MAX, VALUE_BYTES_MAX, Value};
use bytes::{Buf, BufMut, Bytes, BytesMut};

use super::keys::Keys;
use super::{IndexError, Reader};
use crate::tuple::PackTuple;

/// The maximum size of a record, in bytes. A record must fit in a transaction together with its
/// entries, and several records must fit in one read.
pub const COLLECTION_RECORD_BYTES_MAX: usize = 4 * 1024 * 1024;

/// The most bytes of a record in one value, beside the header.
const PART_BYTES: usize = VALUE_BYTES_MAX - HEADER_BYTES_MAX;

/// The longest header: a code, and the number of further parts.
const HEADER_BYTES_MAX: usize = 5;

const _: () = assert!(2 * COLLECTION_RECORD_BYTES_MAX <= TRANSACTION_BYTES_MAX);

/// The first byte of a record's value, persisted: whether the record has further parts.
const WHOLE: u8 = 0;
const IN_PARTS: u8 = 1;

/// The value under a record's own key: a header, and the first bytes of the record.
pub(crate) struct FirstPart {
    /// The number of further parts.
    pub(crate) parts: u32,
    pub(crate) bytes: Bytes,
}

impl FirstPart {
    pub(crate) fn decode(key: &Key, value: Value) -> Result<Self, IndexError> {
        let mut bytes = value.into_bytes();
        match bytes.split_first() {
            Some((&WHOLE, _)) => {
                bytes.advance(1);
                Ok(Self { parts: 0, bytes })
            }
            Some((&IN_PARTS, rest)) if rest.len() >= 4 => {
                let parts = u32::from_be_bytes([rest[0], rest[1], rest[2], rest[3]]);
                Ok(Self { parts, bytes: bytes.slice(HEADER_BYTES_MAX..) })
            }
            _ => Err(IndexError::corrupt(key, "the value is not a record")),
        }
    }

    /// The record's bytes; reads the further parts, if there are any.
    pub(crate) async fn read<K: PackTuple>(
        self,
        reader: &Reader,
        keys: &Keys,
        key: &K,
    ) -> Result<Bytes, IndexError> {
        if self.parts == 0 {
            return Ok(self.bytes);
        }
        if self.parts as usize > COLLECTION_RECORD_BYTES_MAX / PART_BYTES + 1 {
            return Err(IndexError::corrupt("a record", "it has too many parts"));
        }
        let part_keys = part_keys(keys, key, self.parts)?;
        let mut bytes = BytesMut::from(&self.bytes[..]);
        for (key, part) in part_keys.iter().zip(reader.get_many(&part_keys).await?) {
            let part = part.ok_or_else(|| IndexError::corrupt(key, "a part is missing"))?;
            bytes.put_slice(part.as_bytes());
        }
        Ok(bytes.freeze())
    }
}

/// The keys of a record's further parts.
pub(crate) fn part_keys<K: PackTuple>(
    keys: &Keys,
    key: &K,
    parts: u32,
) -> Result<Vec<Key>, IndexError> {
    (1..=parts).map(|number| keys.part(key, number)).collect()
}

/// The values of a record: the first part, and the further ones.
pub(crate) fn split(bytes: &Bytes) -> Result<(Value, Vec<Value>), IndexError> {
    let (limit, name) = (COLLECTION_RECORD_BYTES_MAX, "COLLECTION_RECORD_BYTES_MAX");
    InvalidRequest::check_limit(name, limit, bytes.len())?;
    let first = bytes.slice(..bytes.len().min(PART_BYTES));
    let rest = bytes[first.len()..].chunks(PART_BYTES);
    let rest: Vec<Value> =
        rest.map(|part| Value::new(bytes.slice_ref(part))).collect::<Result<_, _>>()?;
    let mut own = BytesMut::with_capacity(HEADER_BYTES_MAX + first.len());
    match rest.len() {
        0 => own.put_u8(WHOLE),
        parts => {
            own.put_u8(IN_PARTS);
            own.put_u32(u32::try_from(parts).unwrap_or(u32::MAX));
        }
    }
    own.put_slice(&first);
    Ok((Value::new(own.freeze())?, rest))
}
