//! The parser of a table's rows (RFC 4180).

use std::str::Utf8Error;

use super::row::{Row, TableStyle};
use crate::format::unescape_formula;

const NO_QUOTES: &str = "if the file does not quote its cells, pass --no-quotes";

/// The reason why a text is no record.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum TextError {
    /// It is longer than the reader holds.
    #[error("longer than the maximum record size ({bytes_max} bytes)")]
    TooLong {
        /// The limit.
        bytes_max: usize,
    },
    /// A quote is open at the end of the input, or beyond the limit.
    #[error("a quote that opens here is still not closed at line {last_line}; {}", NO_QUOTES)]
    UnclosedQuote {
        /// The last line that was read in search of it.
        last_line: u64,
    },
    /// A cell goes on behind its closing quote.
    #[error(
        "a closing quote is followed by {found:?} instead of the next cell; {}, or --trim if it \
         pads them",
        NO_QUOTES
    )]
    AfterQuote {
        /// What follows.
        found: char,
    },
    /// It cannot be told whether the quote belongs to the cell.
    #[error("a quote is preceded by spaces: ignore them with --trim; {}", NO_QUOTES)]
    SpaceBeforeQuote,
    /// A quote in a cell without quotes, among lines that an open quote has mixed up.
    #[error("a quote in the middle of a cell, after an unclosed quote on an earlier line")]
    QuoteInCell,
    /// A byte order mark in a table with a header.
    #[error(
        "another file begins here, so the header is repeated or changes; import the files one by \
         one, or pass --skip-bad N if their columns are the same"
    )]
    AnotherFile,
    /// Line ends of two kinds.
    #[error("a bare carriage return, although other lines end in line feeds")]
    LoneReturn,
    /// Binary data, or UTF-16 that is not marked.
    #[error("it has a zero byte; if the file is UTF-16, pass --encoding utf-16le or utf-16be")]
    ZeroByte,
    /// Another encoding.
    #[error(
        "not UTF-8 text (byte 0x{byte:02x}): pass --encoding windows-1252 if it should read \
         {western:?}, or name another encoding, such as windows-1251, macintosh or shift_jis"
    )]
    NotUtf8 {
        /// The first byte that is wrong.
        byte: u8,
        /// The text around it, read as Windows-1252.
        western: String,
    },
}

impl TextError {
    /// Whether the quotes are the problem.
    pub(crate) fn is_of_quotes(&self) -> bool {
        matches!(
            self,
            Self::UnclosedQuote { .. } | Self::AfterQuote { .. } | Self::SpaceBeforeQuote
        )
    }
}

/// The error for a text that is not UTF-8.
pub(super) fn not_utf8(text: &[u8], error: Utf8Error) -> TextError {
    let at = error.valid_up_to();
    let around = &text[at.saturating_sub(20)..text.len().min(at + 20)];
    let western = encoding_rs::WINDOWS_1252.decode_without_bom_handling(around).0.into_owned();
    TextError::NotUtf8 { byte: text.get(at).copied().unwrap_or_default(), western }
}

/// A place in a row.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Place {
    /// At the beginning of a cell.
    Start,
    /// Behind spaces at the beginning of a cell.
    Spaces,
    /// In a cell without quotes.
    Plain,
    /// Between quotes.
    Quoted,
    /// Behind a quote between quotes: it closes them, unless another one follows.
    QuoteInQuotes,
    /// Behind the closing quote and spaces.
    Closed,
}

/// Parses one row, piece by piece: it goes on in the next line while a quote is open.
pub(super) struct RowParser {
    style: TableStyle,
    /// Refuse quotes in cells without quotes, which are else taken as they are (`5" disk`).
    is_strict: bool,
    place: Place,
    was_quoted: bool,
    text: Vec<u8>,
    ends: Vec<usize>,
}

impl RowParser {
    pub(super) fn new(style: TableStyle, is_strict: bool) -> Self {
        let (place, was_quoted) = (Place::Start, false);
        Self { style, is_strict, place, was_quoted, text: Vec::new(), ends: Vec::new() }
    }

    /// Whether a quote is open.
    pub(super) fn is_open(&self) -> bool {
        self.place == Place::Quoted
    }

    /// How many bytes the cells have so far.
    pub(super) fn len(&self) -> usize {
        self.text.len()
    }

    /// Parses the next bytes.
    pub(super) fn feed(&mut self, bytes: &[u8]) -> Result<(), TextError> {
        bytes.iter().try_for_each(|byte| self.next(*byte))
    }

    fn next(&mut self, byte: u8) -> Result<(), TextError> {
        use Place::{Closed, Plain, QuoteInQuotes, Quoted, Spaces, Start};
        let is_trimmed = self.style.is_trimmed;
        self.place = match (self.place, byte) {
            (_, 0) => return Err(TextError::ZeroByte),
            (Quoted, b'"') => QuoteInQuotes,
            (Quoted, _) | (QuoteInQuotes, b'"') => self.push(byte, Quoted),
            (_, byte) if byte == self.style.separator => self.end_cell(),
            (_, b'"') if !self.style.has_quotes => self.push(byte, Plain),
            (Start, b'"') => self.open(),
            (Spaces, b'"') if is_trimmed => self.open(),
            (Spaces, b'"') => return Err(TextError::SpaceBeforeQuote),
            (Start | Spaces, b' ') => self.push(byte, Spaces),
            (QuoteInQuotes | Closed, b' ') if is_trimmed => Closed,
            (QuoteInQuotes | Closed, _) => {
                let found = if byte.is_ascii() { char::from(byte) } else { '…' };
                return Err(TextError::AfterQuote { found });
            }
            (_, b'\r') => return Err(TextError::LoneReturn),
            (_, b'"') if self.is_strict => return Err(TextError::QuoteInCell),
            _ => self.push(byte, Plain),
        };
        Ok(())
    }

    fn push(&mut self, byte: u8, place: Place) -> Place {
        self.text.push(byte);
        place
    }

    /// Opens quotes; spaces before them do not count.
    fn open(&mut self) -> Place {
        self.text.truncate(self.ends.last().copied().unwrap_or(0));
        self.was_quoted = true;
        Place::Quoted
    }

    fn end_cell(&mut self) -> Place {
        if self.style.is_trimmed && !self.was_quoted {
            let start = self.ends.last().copied().unwrap_or(0);
            let cell = self.text.split_off(start);
            self.text.extend_from_slice(cell.trim_ascii());
        }
        self.ends.push(self.text.len());
        self.was_quoted = false;
        Place::Start
    }

    /// The row, at the end of its last line.
    pub(super) fn finish(mut self) -> Result<Row, TextError> {
        self.end_cell();
        // Cells are checked one by one: two invalid ones can be valid when they are joined.
        let mut text = String::with_capacity(self.text.len());
        for end in &self.ends {
            let cell = &self.text[text.len()..*end];
            text.push_str(std::str::from_utf8(cell).map_err(|error| not_utf8(cell, error))?);
        }
        let may_be_escaped = !self.style.is_exact && text.contains('\'');
        let row = Row::new(text, self.ends);
        Ok(if may_be_escaped { row.cells().map(unescape_formula).collect() } else { row })
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used, clippy::panic)]
mod tests {
    use super::*;

    fn parsed(text: &str, is_trimmed: bool) -> Result<Vec<String>, TextError> {
        let mut parser = RowParser::new(TableStyle { is_trimmed, ..TableStyle::CSV }, false);
        parser.feed(text.as_bytes())?;
        assert!(!parser.is_open(), "{text}");
        Ok(parser.finish()?.cells().map(str::to_owned).collect())
    }

    #[test]
    fn cells_are_what_spreadsheets_mean() {
        for (text, cells) in [
            ("a,1", vec!["a", "1"]),
            ("\"a,\"\"b\"\"\",\"two\nlines\"", vec!["a,\"b\"", "two\nlines"]),
            ("a,,\"\",", vec!["a", "", "", ""]),
            ("a, b ,5\" disk", vec!["a", " b ", "5\" disk"]),
            ("", vec![""]),
        ] {
            assert_eq!(parsed(text, false).unwrap(), cells, "{text}");
        }
    }

    #[test]
    fn spaces_around_cells_go_on_request() {
        assert_eq!(parsed(" a , \" b, c \" ,  ", true).unwrap(), ["a", " b, c ", ""]);
        assert_eq!(parsed("a, \"b\"", false), Err(TextError::SpaceBeforeQuote));
    }

    #[test]
    fn what_cannot_be_told_is_refused() {
        assert_eq!(parsed("\"a\"b,c", false), Err(TextError::AfterQuote { found: 'b' }));
        assert_eq!(parsed("a\rb,c", false), Err(TextError::LoneReturn));
        assert_eq!(parsed("a,b\0", false), Err(TextError::ZeroByte));
        let mut latin = RowParser::new(TableStyle::CSV, false);
        latin.feed(b"gr\xfcn,1").unwrap();
        assert_eq!(latin.finish(), Err(TextError::NotUtf8 { byte: 0xfc, western: "grün".into() }));
    }
}
