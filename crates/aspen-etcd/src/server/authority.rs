//! Tolerance for an `:authority` that is not part of a valid URI.
//!
//! Some gRPC clients send their whole list of endpoints there. etcd never reads it, but h2 resets
//! the stream. So such a value is replaced before h2 sees it. The replacement has the same length,
//! which keeps HPACK's tables (RFC 7541) of both sides in step, and no table is needed here.
//! Everything that is not understood passes unchanged, for h2 to judge.

use std::io;
use std::pin::Pin;
use std::task::{Context, Poll, ready};

use bytes::{Buf, Bytes};
use hyper::http::uri::Authority;
use tokio::io::{AsyncRead, ReadBuf};

pub(super) const HTTP2_PREFACE: &[u8] = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n";

/// A frame starts with its payload's length (3 bytes), its type, its flags and its stream (4).
const FRAME_HEAD_BYTES: usize = 9;
/// HTTP/2's default, which the server keeps.
const HTTP2_PAYLOAD_BYTES_MAX: usize = 16 * 1024;
const HEADERS: u8 = 1;
const PADDED: u8 = 0x08;
const PRIORITY: u8 = 0x20;
const PRIORITY_BYTES: usize = 5;

/// The index of `:authority` in HPACK's static table.
const AUTHORITY_INDEX: usize = 1;
/// A string starts with this flag and a length of seven bits.
const HUFFMAN: u8 = 0x80;

/// Repairs the frames of one HTTP/2 connection. Public for the fuzzer.
#[doc(hidden)]
pub struct AuthorityFilter {
    /// How many bytes pass before the next frame starts.
    passing: usize,
    /// An incomplete frame head, or an incomplete HEADERS frame.
    frame: Vec<u8>,
}

impl Default for AuthorityFilter {
    fn default() -> Self {
        Self { passing: HTTP2_PREFACE.len(), frame: Vec::new() }
    }
}

impl AuthorityFilter {
    /// Takes the client's next bytes, and returns those that can be passed on.
    pub fn filter(&mut self, mut input: &[u8]) -> Vec<u8> {
        let mut output = Vec::with_capacity(input.len());
        while !input.is_empty() {
            self.passing -= transfer(&mut input, self.passing, &mut output);
            transfer(
                &mut input,
                FRAME_HEAD_BYTES.saturating_sub(self.frame.len()),
                &mut self.frame,
            );
            let Some(&[high, middle, low, kind, ..]) = self.frame.first_chunk::<FRAME_HEAD_BYTES>()
            else {
                break;
            };
            let len = u32::from_be_bytes([0, high, middle, low]) as usize;
            if kind == HEADERS && len <= HTTP2_PAYLOAD_BYTES_MAX {
                let missing = FRAME_HEAD_BYTES + len - self.frame.len();
                if transfer(&mut input, missing, &mut self.frame) < missing {
                    break;
                }
                repair(&mut self.frame);
            } else {
                self.passing = len;
            }
            output.append(&mut self.frame);
        }
        output
    }
}

fn transfer(from: &mut &[u8], len_max: usize, to: &mut Vec<u8>) -> usize {
    let len = len_max.min(from.len());
    to.extend_from_slice(&from[..len]);
    from.advance(len);
    len
}

/// Pseudo-headers come first, so CONTINUATION frames are not searched.
fn repair(frame: &mut Vec<u8>) -> Option<()> {
    let (flags, mut block) = (frame[4], &frame[FRAME_HEAD_BYTES..]);
    let padding = if flags & PADDED == 0 { 0 } else { usize::from(*block.split_off_first()?) };
    let priority = if flags & PRIORITY == 0 { 0 } else { PRIORITY_BYTES };
    block = block.get(priority..block.len().checked_sub(padding)?)?;
    skip_to_authority(&mut block)?;
    let start = frame.len() - padding - block.len();
    let value =
        decode(string(&mut block)?).filter(|value| Authority::try_from(&value[..]).is_err())?;
    let (replaced, new) = (start..frame.len() - padding - block.len(), placeholder(value.len()));
    let len = frame.len() - FRAME_HEAD_BYTES - replaced.len() + new.len();
    (len <= HTTP2_PAYLOAD_BYTES_MAX).then(|| {
        frame.splice(replaced, new);
        frame[..3].copy_from_slice(&(len as u32).to_be_bytes()[1..]);
    })
}

/// Advances to the literal value of `:authority`, if the block has one.
fn skip_to_authority(block: &mut &[u8]) -> Option<()> {
    loop {
        let (mask, is_literal) = match block.first()? {
            0x80.. => (0x7f, false),
            0x40.. => (0x3f, true),
            0x20.. => (0x1f, false),
            _ => (0x0f, true),
        };
        let is_authority = match integer(block, mask)? {
            _ if !is_literal => continue,
            0 => decode(string(block)?).filter(|name| name.starts_with(b":"))? == b":authority",
            index => index == AUTHORITY_INDEX,
        };
        if is_authority {
            return Some(());
        }
        string(block)?;
    }
}

/// Reads an integer that starts in the masked bits, and continues as a varint if these are all set.
fn integer(block: &mut &[u8], mask: u8) -> Option<usize> {
    let first = block.split_off_first()? & mask;
    let rest = if first == mask { prost::decode_length_delimiter(block).ok()? } else { 0 };
    rest.checked_add(first.into())
}

/// Returns whether a string is Huffman-coded, and its bytes.
fn string<'a>(block: &mut &'a [u8]) -> Option<(bool, &'a [u8])> {
    let (is_coded, len) = (block.first()? & HUFFMAN != 0, integer(block, !HUFFMAN)?);
    Some((is_coded, block.split_off(..len)?))
}

fn decode((is_coded, bytes): (bool, &[u8])) -> Option<Vec<u8>> {
    if !is_coded {
        return Some(bytes.to_vec());
    }
    let mut text = Vec::new();
    httlib_huffman::decode(bytes, &mut text, httlib_huffman::DecoderSpeed::OneBit).ok()?;
    Some(text)
}

fn placeholder(len: usize) -> Vec<u8> {
    let mask = usize::from(!HUFFMAN);
    let mut encoded = vec![len.min(mask) as u8];
    if let Some(rest) = len.checked_sub(mask) {
        // A vector always has room.
        let _ = prost::encode_length_delimiter(rest, &mut encoded);
    }
    encoded.resize(encoded.len() + len, b'x');
    encoded
}

/// The receiving half of a connection, behind an [`AuthorityFilter`].
pub(super) struct Filtered<R> {
    reader: R,
    filter: AuthorityFilter,
    unread: Bytes,
}

impl<R> Filtered<R> {
    pub(super) fn new(reader: R) -> Self {
        Self { reader, filter: AuthorityFilter::default(), unread: Bytes::new() }
    }
}

impl<R: AsyncRead + Unpin> AsyncRead for Filtered<R> {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let start = buffer.filled().len();
        while self.unread.is_empty() {
            ready!(Pin::new(&mut self.reader).poll_read(context, buffer))?;
            if buffer.filled().len() == start {
                break;
            }
            self.unread = self.filter.filter(&buffer.filled()[start..]).into();
            buffer.set_filled(start);
        }
        let len = self.unread.len().min(buffer.remaining());
        buffer.put_slice(&self.unread.split_to(len));
        Poll::Ready(Ok(()))
    }
}

#[cfg(test)]
mod tests {
    use proptest::collection::vec;
    use proptest::prelude::*;

    use super::*;

    fn frame(kind: u8, flags: u8, payload: &[u8]) -> Vec<u8> {
        [&(payload.len() as u32).to_be_bytes()[1..], &[kind, flags, 0, 0, 0, 1], payload].concat()
    }

    fn filtered(frames: &[u8], chunk_bytes: usize) -> Vec<u8> {
        let (mut filter, input) = (AuthorityFilter::default(), [HTTP2_PREFACE, frames].concat());
        let output = input.chunks(chunk_bytes).flat_map(|chunk| filter.filter(chunk));
        output.skip(HTTP2_PREFACE.len()).collect()
    }

    #[test]
    fn only_an_invalid_authority_is_replaced_and_it_keeps_its_length() {
        let mut coded = Vec::new();
        httlib_huffman::encode(&b"a:1,".repeat(35), &mut coded).unwrap();
        coded.insert(0, HUFFMAN | coded.len() as u8);
        let long = [&[127, 13][..], &[b'x'; 140]].concat();
        let values: [(&[u8], &[u8]); 3] =
            [(b"\x03a:1", b"\x03a:1"), (b"\x03a/b", b"\x03xxx"), (&coded, &long)];
        // By index or by name, also after a table size, an indexed field and a path.
        for name in [&b"\x41"[..], b"\x40\x0a:authority", b"\x3f\xe1\x1f\x83\x44\x01/\x11"] {
            for (sent, expected) in values {
                let frames = |value| {
                    let padded = [&[2, 0, 0, 0, 0, 0], name, value, &[0x86, 0, 0]].concat();
                    let data = frame(0, 0, &frame(HEADERS, 0, &[name, sent].concat()));
                    let plain = frame(HEADERS, 0, &[name, value].concat());
                    [frame(HEADERS, PADDED | PRIORITY, &padded), data, plain].concat()
                };
                for chunk_bytes in [1, 7, 1_000] {
                    assert_eq!(filtered(&frames(sent), chunk_bytes), frames(expected));
                }
            }
        }
    }

    proptest! {
        #[test]
        fn any_header_block_stays_one_frame(flags: u8, rest in vec(any::<u8>(), 0..200)) {
            let output = filtered(&frame(HEADERS, flags, &[&[0x41], &rest[..]].concat()), 5);
            prop_assert_eq!(frame(HEADERS, flags, &output[FRAME_HEAD_BYTES..]), output);
        }
    }
}
