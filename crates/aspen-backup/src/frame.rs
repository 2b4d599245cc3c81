//! Frames: values in the codec, compressed, each with a checksum.
//!
//! Integers are little-endian:
//!
//! | bytes | what |
//! |---|---|
//! | 4 | length of the content, 1 to `FRAME_BYTES_MAX` |
//! | 4 | length `C` of the compressed content |
//! | 4 | CRC-32 of the compressed content |
//! | `C` | the content, in LZ4's block format |

use std::io::{ErrorKind, Read};

use aspen_core::codec;
use serde::Serialize;

use crate::BackupError;

/// The longest content of a frame, in bytes. A page of keys fits, whose last value may be as long
/// as a value can be.
pub(crate) const FRAME_BYTES_MAX: usize = 8 * 1024 * 1024;

const HEADER_BYTES: usize = 12;

/// The reason of a [`FrameRead::Damaged`] for a frame that the file cuts off.
pub(crate) const ENDS_EARLY: &str = "it ends early";

/// Returns whether the reason of a [`FrameRead::Damaged`] is that the file cuts the frame off.
pub(crate) fn ends_early(reason: &str) -> bool {
    reason == ENDS_EARLY
}

/// How many bytes [`may_contain_frame`] checksums at most.
const SEARCH_BYTES_MAX: usize = 256 * 1024 * 1024;

/// What is read where a frame may begin.
pub(crate) enum FrameRead {
    /// The content of a frame.
    Content(Vec<u8>),
    /// The length 0, which ends a sequence of frames.
    End,
    /// Nothing at all: the file ends here.
    Nothing,
    /// No whole frame.
    Damaged(&'static str),
}

/// A value as a frame.
pub(crate) fn encode<T: Serialize>(value: &T) -> Result<Vec<u8>, BackupError> {
    let content = codec::encode(value).map_err(|error| BackupError::Bug(error.to_string()))?;
    let len = content.len();
    if len > FRAME_BYTES_MAX {
        return Err(BackupError::Bug(format!(
            "a frame of {len} bytes is too large (FRAME_BYTES_MAX)"
        )));
    }
    let mut frame = vec![0; HEADER_BYTES + lz4_flex::block::get_maximum_output_size(len)];
    let compressed = lz4_flex::block::compress_into(&content, &mut frame[HEADER_BYTES..])
        .map_err(|error| BackupError::Bug(error.to_string()))?;
    frame.truncate(HEADER_BYTES + compressed);
    let crc = crc32fast::hash(&frame[HEADER_BYTES..]);
    for (place, field) in [len as u32, compressed as u32, crc].into_iter().enumerate() {
        frame[4 * place..4 * place + 4].copy_from_slice(&field.to_le_bytes());
    }
    Ok(frame)
}

/// Reads what comes next.
pub(crate) fn read(source: &mut impl Read) -> Result<FrameRead, BackupError> {
    let mut len = [0; 4];
    match fill(source, &mut len)? {
        0 => return Ok(FrameRead::Nothing),
        4 => {}
        _ => return Ok(FrameRead::Damaged(ENDS_EARLY)),
    }
    let len = u32::from_le_bytes(len) as usize;
    if len == 0 {
        return Ok(FrameRead::End);
    }
    let mut rest = [0; HEADER_BYTES - 4];
    if fill(source, &mut rest)? < rest.len() {
        return Ok(FrameRead::Damaged(ENDS_EARLY));
    }
    let [a, b, c, d, crc @ ..] = rest;
    let (compressed, crc) = (u32::from_le_bytes([a, b, c, d]) as usize, u32::from_le_bytes(crc));
    if !is_plausible(len, compressed) {
        return Ok(FrameRead::Damaged("the length of a block exceeds the limit"));
    }
    let mut bytes = vec![0; compressed];
    if fill(source, &mut bytes)? < compressed {
        return Ok(FrameRead::Damaged(ENDS_EARLY));
    }
    if crc32fast::hash(&bytes) != crc {
        return Ok(FrameRead::Damaged("the checksum of a block does not match"));
    }
    let mut content = vec![0; len];
    match lz4_flex::block::decompress_into(&bytes, &mut content) {
        Ok(found) if found == len => Ok(FrameRead::Content(content)),
        _ => Ok(FrameRead::Damaged("a block does not decompress to its recorded length")),
    }
}

fn is_plausible(len: usize, compressed: usize) -> bool {
    len <= FRAME_BYTES_MAX && compressed <= lz4_flex::block::get_maximum_output_size(len)
}

/// Returns whether an intact frame begins anywhere in `bytes`, or the search takes too long to
/// tell.
pub(crate) fn may_contain_frame(bytes: &[u8]) -> bool {
    let mut checked = 0;
    bytes.array_windows::<HEADER_BYTES>().enumerate().any(|(at, header)| {
        let [len, compressed, crc] = std::array::from_fn(|field| {
            u32::from_le_bytes(std::array::from_fn(|byte| header[4 * field + byte]))
        });
        let (len, compressed) = (len as usize, compressed as usize);
        let content = bytes[at + HEADER_BYTES..].get(..compressed);
        content.filter(|_| len > 0 && compressed > 0 && is_plausible(len, compressed)).is_some_and(
            |content| {
                checked += compressed;
                checked > SEARCH_BYTES_MAX || crc32fast::hash(content) == crc
            },
        )
    })
}

/// Reads as many bytes as there are, up to the length of `target`; returns how many.
pub(crate) fn fill(source: &mut impl Read, target: &mut [u8]) -> Result<usize, BackupError> {
    let mut filled = 0;
    while filled < target.len() {
        match source.read(&mut target[filled..]) {
            Ok(0) => break,
            Ok(read) => filled += read,
            Err(error) if error.kind() == ErrorKind::Interrupted => {}
            Err(error) => return Err(BackupError::io("cannot read the backup")(error)),
        }
    }
    Ok(filled)
}
