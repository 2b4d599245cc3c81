//! The encodings in which systems save text.

use std::io::{self, BufRead, Read};

use encoding_rs::{Decoder, DecoderResult, Encoding, UTF_8, UTF_16BE, UTF_16LE};

/// How many bytes are decoded at a time.
const CHUNK_BYTES: usize = 64 * 1024;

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
    Ok(Encoding::for_bom(start)
        .unwrap_or_else(|| (chosen.unwrap_or_else(|| without_mark(start)), 0)))
}

/// Text that is not UTF-16 has no zero bytes. In UTF-16 those of the common characters (line ends,
/// separators, Latin letters) are all on the same side, and many.
fn without_mark(start: &[u8]) -> &'static Encoding {
    let zeros = |offset: usize| start.iter().skip(offset).step_by(2).filter(|it| **it == 0).count();
    let is_many = |zeros: usize| zeros > 0 && 8 * zeros >= start.len();
    let (encoding, low) = match (zeros(0), zeros(1)) {
        (0, odd) if is_many(odd) => (UTF_16LE, 0),
        (even, 0) if is_many(even) => (UTF_16BE, 1),
        _ => return UTF_8,
    };
    let is_structured = |pair: &[u8; 2]| pair[1 - low] == 0 && b"\t\n\r,;{".contains(&pair[low]);
    if start.as_chunks().0.iter().any(is_structured) { encoding } else { UTF_8 }
}

/// Converts text to UTF-8 while it is read.
pub(super) struct DecodingReader<R> {
    source: R,
    decoder: Decoder,
    is_finished: bool,
    line_feeds: usize,
    /// Text that was not asked for yet, from `at` on.
    text: String,
    at: usize,
}

impl<R: BufRead> DecodingReader<R> {
    /// A reader of a source without its byte order mark.
    pub(super) fn new(source: R, encoding: &'static Encoding) -> Self {
        let decoder = encoding.new_decoder_without_bom_handling();
        let text = String::with_capacity(CHUNK_BYTES);
        Self { source, decoder, is_finished: false, line_feeds: 0, text, at: 0 }
    }

    /// Converts the next bytes; leaves `text` empty at the end.
    fn fill(&mut self) -> io::Result<()> {
        self.at = 0;
        self.text.clear();
        while self.text.is_empty() && !self.is_finished {
            let bytes = self.source.fill_buf()?;
            self.is_finished = bytes.is_empty();
            let (result, read) = self.decoder.decode_to_string_without_replacement(
                bytes,
                &mut self.text,
                self.is_finished,
            );
            self.source.consume(read);
            self.line_feeds += self.text.matches('\n').count();
            if let DecoderResult::Malformed(..) = result {
                let (name, line) = (self.decoder.encoding().name(), self.line_feeds + 1);
                let problem = format!("contains invalid {name} on line {line}; check --encoding");
                return Err(io::Error::new(io::ErrorKind::InvalidData, problem));
            }
        }
        Ok(())
    }
}

impl<R: BufRead> Read for DecodingReader<R> {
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
    fn utf16(text: &str, encoding: &Encoding) -> Vec<u8> {
        let bytes = if encoding == UTF_16BE { u16::to_be_bytes } else { u16::to_le_bytes };
        text.encode_utf16().flat_map(bytes).collect()
    }

    #[test]
    fn utf16_is_told_without_a_mark_only_where_it_is_certain() {
        for encoding in [UTF_16LE, UTF_16BE] {
            for text in ["key\tvalue\r\n", "{\"key\":\"grün\"}\n", "ключ,значение\n1,2\n"]
            {
                assert_eq!(detect(&utf16(text, encoding), None), Ok((encoding, 0)), "{text}");
            }
        }
        // U+4E00 has its zero byte on the other side.
        let both = utf16("\u{4e00},1\n", UTF_16LE);
        for text in [&b"key,value\n"[..], b"k,a\0b\n", b"", b"\0", &both] {
            assert_eq!(detect(text, None), Ok((UTF_8, 0)));
        }
    }

    #[test]
    fn what_is_no_text_is_named() {
        assert!(detect(b"PK\x03\x04...", None).unwrap_err().contains(".xlsx"));
        assert!(detect(b"\x1f\x8b\x08", None).unwrap_err().contains("gzip"));
    }

    #[test]
    fn characters_of_every_length_survive_any_cut() {
        let text = "a\u{e9}\u{4e00}\u{1f600}".repeat(40_000);
        for encoding in [UTF_16LE, UTF_16BE] {
            let bytes = utf16(&text, encoding);
            let mut converted = String::new();
            DecodingReader::new(&bytes[..], encoding).read_to_string(&mut converted).unwrap();
            assert!(converted == text);
            let cut = DecodingReader::new(&bytes[..bytes.len() - 2], encoding);
            let error = io::read_to_string(cut).unwrap_err();
            assert_eq!(error.kind(), io::ErrorKind::InvalidData);
        }
    }
}
