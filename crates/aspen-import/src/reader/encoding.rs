//! The encodings in which systems save text.

use std::io::{self, BufRead, Read};

use encoding_rs::{Encoding, UTF_8};
use encoding_rs_rw::{DecodingReader, MalformedError};

/// The beginnings of files that people take for text, and what they are.
const OTHER_FILES: [(&[u8], &str); 6] = [
    (b"PK\x03\x04", "a workbook (.xlsx) or another ZIP archive: save the table as CSV"),
    (b"\xd0\xcf\x11\xe0", "a legacy Office workbook (.xls) or document: save the table as CSV"),
    (b"\x1f\x8b", "compressed with gzip: decompress it with gzip -dc"),
    (b"\x28\xb5\x2f\xfd", "compressed with Zstandard: decompress it with zstd -dc"),
    (b"\xff\xfe\0\0", "UTF-32: save it as UTF-8"),
    (b"\0\0\xfe\xff", "UTF-32: save it as UTF-8"),
];

/// Returns the encoding of a text, and the length of its byte order mark. A mark overrides the
/// `chosen` encoding. If the input is not text, the error says what it is.
pub(super) fn detect(
    start: &[u8],
    chosen: Option<&'static Encoding>,
) -> Result<(&'static Encoding, usize), &'static str> {
    if let Some((_, what)) = OTHER_FILES.iter().find(|(magic, _)| start.starts_with(magic)) {
        return Err(what);
    }
    Ok(Encoding::for_bom(start).unwrap_or((chosen.unwrap_or(UTF_8), 0)))
}

/// Converts text to UTF-8, and names the line of invalid bytes.
pub(super) struct Utf8Reader<R> {
    text: DecodingReader<R>,
    encoding: &'static Encoding,
    line: usize,
}

impl<R: BufRead> Utf8Reader<R> {
    /// A reader of a source without its byte order mark.
    pub(super) fn new(source: R, encoding: &'static Encoding) -> Self {
        let text = DecodingReader::new(source, encoding.new_decoder_without_bom_handling());
        Self { text, encoding, line: 1 }
    }
}

impl<R: BufRead> Read for Utf8Reader<R> {
    fn read(&mut self, into: &mut [u8]) -> io::Result<usize> {
        let len = self.text.read(into).map_err(|error| {
            if MalformedError::wrapped_in(&error).is_none() {
                return error;
            }
            let (name, line) = (self.encoding.name(), self.line);
            let problem = format!("contains invalid {name} on line {line}; check --encoding");
            io::Error::new(io::ErrorKind::InvalidData, problem)
        })?;
        self.line += into[..len].iter().filter(|byte| **byte == b'\n').count();
        Ok(len)
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used, clippy::panic)]
mod tests {
    use encoding_rs::UTF_16LE;

    use super::*;

    #[test]
    fn what_is_no_text_is_named() {
        assert!(detect(b"PK\x03\x04...", None).unwrap_err().contains(".xlsx"));
        assert!(detect(b"\x1f\x8b\x08", None).unwrap_err().contains("gzip"));
    }

    #[test]
    fn every_character_survives_any_cut_and_a_truncated_one_is_an_error() {
        let text = "a\u{e9}\u{fffd}\n\u{4e00}\u{1f600}".repeat(100);
        let bytes: Vec<u8> = text.encode_utf16().flat_map(u16::to_le_bytes).collect();
        for read_bytes in 1..20 {
            let read = |bytes| {
                let source = io::BufReader::with_capacity(read_bytes, bytes);
                io::read_to_string(Utf8Reader::new(source, UTF_16LE))
            };
            assert_eq!(read(&bytes[..]).unwrap(), text);
            let error = read(&bytes[..bytes.len() - 2]).unwrap_err().to_string();
            assert!(error.contains("invalid UTF-16LE on line 101"), "{error}");
        }
    }
}
