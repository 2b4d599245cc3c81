//! The encodings in which systems save text.

use std::io::{self, Read};

/// How many bytes are decoded at a time.
const CHUNK_BYTES: usize = 64 * 1024;

/// An encoding that is read.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Encoding {
    Utf8,
    /// UTF-16 with the low byte first, as Windows writes it.
    Utf16Little,
    /// UTF-16 with the high byte first.
    Utf16Big,
}

/// The beginnings of files that people take for text, and what they are.
const OTHER_FILES: [(&[u8], &str); 6] = [
    (b"PK\x03\x04", "a workbook (.xlsx) or another ZIP archive: save the table as CSV"),
    (b"\xd0\xcf\x11\xe0", "a legacy Office workbook (.xls) or document: save the table as CSV"),
    (b"\x1f\x8b", "compressed with gzip: decompress it with gzip -dc"),
    (b"\x28\xb5\x2f\xfd", "compressed with Zstandard: decompress it with zstd -dc"),
    (b"\xff\xfe\0\0", "UTF-32: save it as UTF-8"),
    (b"\0\0\xfe\xff", "UTF-32: save it as UTF-8"),
];

/// The encoding of a text by its beginning, and the length of its byte order mark in bytes. What is
/// no text is an error that says what it is.
pub(super) fn detect(start: &[u8]) -> Result<(Encoding, usize), &'static str> {
    if let Some((_, what)) = OTHER_FILES.iter().find(|(magic, _)| start.starts_with(magic)) {
        return Err(what);
    }
    Ok(match start {
        [0xef, 0xbb, 0xbf, ..] => (Encoding::Utf8, 3),
        [0xff, 0xfe, ..] => (Encoding::Utf16Little, 2),
        [0xfe, 0xff, ..] => (Encoding::Utf16Big, 2),
        _ => (without_mark(start), 0),
    })
}

/// Text that is not UTF-16 has no zero bytes. In UTF-16 those of the common characters (line ends,
/// separators, Latin letters) are all on the same side, and many.
fn without_mark(start: &[u8]) -> Encoding {
    let zeros = |offset: usize| start.iter().skip(offset).step_by(2).filter(|it| **it == 0).count();
    let is_many = |zeros: usize| zeros > 0 && 8 * zeros >= start.len();
    let encoding = match (zeros(0), zeros(1)) {
        (0, odd) if is_many(odd) => Encoding::Utf16Little,
        (even, 0) if is_many(even) => Encoding::Utf16Big,
        _ => return Encoding::Utf8,
    };
    let units = start.chunks_exact(2).map(|pair| encoding.unit([pair[0], pair[1]]));
    let is_structured = |unit: u16| b"\t\n\r,;{".iter().any(|byte| u16::from(*byte) == unit);
    if units.clone().any(is_structured) { encoding } else { Encoding::Utf8 }
}

impl Encoding {
    fn unit(self, pair: [u8; 2]) -> u16 {
        match self {
            Self::Utf16Big => u16::from_be_bytes(pair),
            Self::Utf8 | Self::Utf16Little => u16::from_le_bytes(pair),
        }
    }
}

/// Converts UTF-16 to UTF-8 while it is read.
pub(super) struct Utf16Reader<R> {
    source: R,
    encoding: Encoding,
    /// Bytes of a character that is not complete yet.
    begun: Vec<u8>,
    /// Text that was not asked for yet, from `at` on.
    text: String,
    at: usize,
}

impl<R: Read> Utf16Reader<R> {
    /// A reader of a source without its byte order mark.
    pub(super) fn new(source: R, encoding: Encoding) -> Self {
        Self { source, encoding, begun: Vec::new(), text: String::new(), at: 0 }
    }

    /// Converts the next bytes; leaves `text` empty at the end.
    fn fill(&mut self) -> io::Result<()> {
        (self.at, self.text) = (0, String::new());
        while self.text.is_empty() {
            let mut chunk = vec![0; CHUNK_BYTES];
            let read = self.source.read(&mut chunk)?;
            self.begun.extend_from_slice(&chunk[..read]);
            if read == 0 && self.begun.is_empty() {
                return Ok(());
            }
            let units = self.begun.chunks_exact(2).map(|it| self.encoding.unit([it[0], it[1]]));
            let mut units: Vec<u16> = units.collect();
            let is_half = |unit: &u16| (0xd800..0xdc00).contains(unit);
            if read > 0 {
                units.pop_if(|last| is_half(last));
            }
            let text = char::decode_utf16(units.iter().copied()).collect::<Result<String, _>>();
            self.text = text.map_err(|_| invalid())?;
            self.begun.drain(..2 * units.len());
            if read == 0 && !self.begun.is_empty() {
                return Err(invalid());
            }
        }
        Ok(())
    }
}

fn invalid() -> io::Error {
    let problem = "starts as UTF-16 text, but contains invalid UTF-16: save it as UTF-8";
    io::Error::new(io::ErrorKind::InvalidData, problem)
}

impl<R: Read> Read for Utf16Reader<R> {
    fn read(&mut self, into: &mut [u8]) -> io::Result<usize> {
        if self.at == self.text.len() {
            self.fill()?;
        }
        let left = &self.text.as_bytes()[self.at..];
        let len = left.len().min(into.len());
        into[..len].copy_from_slice(&left[..len]);
        self.at += len;
        Ok(len)
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used, clippy::panic)]
mod tests {
    use super::*;

    /// A text as UTF-16 with the low or the high byte first.
    fn utf16(text: &str, encoding: Encoding) -> Vec<u8> {
        let bytes = |unit: u16| match encoding {
            Encoding::Utf16Big => unit.to_be_bytes(),
            _ => unit.to_le_bytes(),
        };
        text.encode_utf16().flat_map(bytes).collect()
    }

    #[test]
    fn utf16_is_told_without_a_mark_only_where_it_is_certain() {
        for encoding in [Encoding::Utf16Little, Encoding::Utf16Big] {
            for text in ["key\tvalue\r\n", "{\"key\":\"grün\"}\n", "ключ,значение\n1,2\n"]
            {
                assert_eq!(detect(&utf16(text, encoding)), Ok((encoding, 0)), "{text}");
            }
        }
        // U+4E00 has its zero byte on the other side.
        let both = utf16("\u{4e00},1\n", Encoding::Utf16Little);
        for text in [&b"key,value\n"[..], b"k,a\0b\n", b"", b"\0", &both] {
            assert_eq!(detect(text), Ok((Encoding::Utf8, 0)));
        }
    }

    #[test]
    fn what_is_no_text_is_named() {
        assert!(detect(b"PK\x03\x04...").unwrap_err().contains(".xlsx"));
        assert!(detect(b"\x1f\x8b\x08").unwrap_err().contains("gzip"));
    }

    #[test]
    fn characters_of_every_length_survive_any_cut() {
        let text = "a\u{e9}\u{4e00}\u{1f600}".repeat(40_000);
        for encoding in [Encoding::Utf16Little, Encoding::Utf16Big] {
            let bytes = utf16(&text, encoding);
            let mut converted = String::new();
            Utf16Reader::new(&bytes[..], encoding).read_to_string(&mut converted).unwrap();
            assert!(converted == text);
            let cut = Utf16Reader::new(&bytes[..bytes.len() - 2], encoding);
            let error = io::read_to_string(cut).unwrap_err();
            assert_eq!(error.kind(), io::ErrorKind::InvalidData);
        }
    }
}
