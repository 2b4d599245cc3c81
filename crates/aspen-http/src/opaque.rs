//! Tokens, cursors and receipts: state that a caller keeps and sends back.
//!
//! They are not signed, because they carry no authority. A forged one can only name other keys or
//! revisions, which nodes check against the caller's grant. The checksum catches accidents.

use aspen_core::codec;
use data_encoding::BASE64URL_NOPAD;
use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::problem::{Code, Result, invalid};

/// Part of the checksum. Change it when the content of any kind changes.
const FORMAT: u8 = 1;
const CHECKSUM_BYTES: usize = 6;

pub(crate) fn encode(kind: &str, content: &impl Serialize) -> Result<String> {
    let bytes = codec::encode(content).map_err(|error| Code::Internal.because(error))?;
    Ok(BASE64URL_NOPAD.encode(&[&checksum(kind, &bytes), &bytes[..]].concat()))
}

pub(crate) fn decode<T: DeserializeOwned>(kind: &str, text: &str) -> Result<T> {
    let bytes = BASE64URL_NOPAD.decode(text.as_bytes()).unwrap_or_default();
    let checked = bytes.split_first_chunk().filter(|(sum, rest)| **sum == checksum(kind, rest));
    let content = checked.and_then(|(_, rest)| codec::decode(rest).ok());
    content.ok_or_else(|| invalid(kind, "malformed; send it exactly as the server returned it"))
}

fn checksum(kind: &str, bytes: &[u8]) -> [u8; CHECKSUM_BYTES] {
    let hash =
        blake3::Hasher::new().update(&[FORMAT]).update(kind.as_bytes()).update(bytes).finalize();
    std::array::from_fn(|index| hash.as_bytes()[index])
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn any_change_is_noticed() {
        let text = encode("token", &u64::MAX).unwrap();
        assert_eq!(decode::<u64>("token", &text).unwrap(), u64::MAX);
        assert!(decode::<u64>("cursor", &text).is_err());
        for index in 0..text.len() {
            let (head, tail) = text.split_at(index);
            let other = if tail.starts_with('A') { 'B' } else { 'A' };
            assert!(decode::<u64>("token", head).is_err());
            assert!(decode::<u64>("token", &format!("{head}{other}{}", &tail[1..])).is_err());
        }
    }
}
