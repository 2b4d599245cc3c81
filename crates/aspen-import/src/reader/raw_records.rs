//! The records of files that Aspen 0.1.0 exported as `tsv` and `csv`.
//!
//! Their values are verbatim. In TSV a value over several lines is folded as in Debian's control
//! files (RFC 5322, section 2.2.3): each further line begins with a space, which is part of the
//! value.

use std::io::{self, BufRead};

use super::line_reader::Line;
use super::record_reader::{Content, FoundRecord, RecordReader};

/// Follows quoting through a record, so that line feeds inside quotes do not end it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum RawQuotes {
    /// At the first byte of a field, where a quote opens it.
    #[default]
    FieldStart,
    /// In a field without quotes: a quote is a character like any other.
    Plain,
    /// Between quotes.
    Quoted,
    /// After a quote in a quoted field: it closes it, unless another follows.
    QuoteInQuoted,
}

impl RawQuotes {
    /// The state after one more byte.
    pub(crate) fn next(self, byte: u8) -> Self {
        match (self, byte) {
            (Self::Quoted, b'"') => Self::QuoteInQuoted,
            (Self::Quoted, _) => Self::Quoted,
            (Self::QuoteInQuoted | Self::FieldStart, b'"') => Self::Quoted,
            (_, b',') => Self::FieldStart,
            _ => Self::Plain,
        }
    }

    /// The state after more bytes of the record.
    pub(crate) fn after(self, bytes: &[u8]) -> Self {
        bytes.iter().fold(self, |state, byte| state.next(*byte))
    }

    /// Whether a line feed here belongs to the record.
    pub(crate) fn is_open(self) -> bool {
        self == Self::Quoted
    }
}

/// Whether a line continues the value before it.
pub(crate) fn is_folded(line: &[u8]) -> bool {
    line.starts_with(b" ") && !line.contains(&b'\t')
}

impl<R: BufRead> RecordReader<R> {
    pub(super) fn next_raw_tsv(&mut self) -> io::Result<Option<FoundRecord>> {
        let Some(first) = self.counted_line()? else { return Ok(None) };
        let (line, mut text) = (self.lines(), first.text);
        while text.is_some()
            && let Some(folded) = self.folded_line()?
        {
            text = self.joined(text, folded.text);
        }
        Ok(Some(self.raw(line, text)))
    }

    pub(super) fn next_raw_csv(&mut self) -> io::Result<Option<FoundRecord>> {
        let Some(first) = self.counted_line()? else { return Ok(None) };
        let (line, mut text) = (self.lines(), first.text);
        let mut quotes = RawQuotes::default().after(text.as_deref().unwrap_or_default());
        while text.is_some()
            && quotes.is_open()
            && let Some(next) = self.counted_line()?
        {
            quotes = quotes.after(b"\n").after(next.text.as_deref().unwrap_or_default());
            text = self.joined(text, next.text);
        }
        Ok(Some(self.raw(line, text)))
    }

    fn raw(&self, line: u64, text: Option<Vec<u8>>) -> FoundRecord {
        FoundRecord { line, content: text.map(Content::Text).ok_or_else(|| self.too_long()) }
    }

    fn counted_line(&mut self) -> io::Result<Option<Line>> {
        let line = self.read_line()?;
        line.iter().for_each(|line| self.count(line));
        Ok(line)
    }

    /// The next line, if it continues the value before it.
    pub(super) fn folded_line(&mut self) -> io::Result<Option<Line>> {
        let line = self.read_line()?;
        if line.as_ref().is_some_and(|line| line.text.as_deref().is_some_and(is_folded)) {
            line.iter().for_each(|line| self.count(line));
            return Ok(line);
        }
        self.put_back(line.into_iter());
        Ok(None)
    }

    /// Two lines of a record; `None` when they are longer than any record may be.
    pub(super) fn joined(&self, text: Option<Vec<u8>>, next: Option<Vec<u8>>) -> Option<Vec<u8>> {
        let (mut text, next) = text.zip(next)?;
        text.push(b'\n');
        text.extend_from_slice(&next);
        (text.len() <= self.record_bytes_max()).then_some(text)
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used, clippy::panic)]
mod tests {
    use super::super::{Layout, TextError};
    use super::*;

    fn records(layout: Layout, input: &str) -> Vec<(u64, Result<String, TextError>)> {
        let source = io::BufReader::with_capacity(3, input.as_bytes());
        let mut reader = RecordReader::new(source, layout, 100, (0, 0));
        let mut records = Vec::new();
        while let Some(FoundRecord { line, content }) = reader.next().unwrap() {
            let text = content.map(|content| match content {
                Content::Text(text) => String::from_utf8(text).unwrap(),
                Content::Row(row) => panic!("{row:?}"),
            });
            records.push((line, text));
        }
        assert_eq!(reader.bytes(), input.len() as u64);
        records
    }

    fn ok(line: u64, text: &str) -> (u64, Result<String, TextError>) {
        (line, Ok(text.to_owned()))
    }

    #[test]
    fn raw_csv_records_span_lines_inside_quotes() {
        let input = "a,\"1\n2\"\r\n\nb,3\nc,\"open\n";
        let expected = [ok(1, "a,\"1\n2\"\r"), ok(3, ""), ok(4, "b,3"), ok(5, "c,\"open")];
        assert_eq!(records(Layout::RawCsv, input), expected);
    }

    #[test]
    fn raw_tsv_values_go_on_in_folded_lines() {
        let input = " first\na\t1\n 2\n  3\nb\t4\r\n c\t5\n\n 6";
        let expected = [
            ok(1, " first"),
            ok(2, "a\t1\n 2\n  3"),
            ok(5, "b\t4\r"),
            ok(6, " c\t5"),
            ok(7, "\n 6"),
        ];
        assert_eq!(records(Layout::RawTsv, input), expected);
    }

    #[test]
    fn a_long_value_is_left_out_with_all_its_lines() {
        let input = format!("a\t{}\n folded\nb\t1", "x".repeat(300));
        let too_long = Err(TextError::TooLong { bytes_max: 100 });
        assert_eq!(records(Layout::RawTsv, &input), [(1, too_long), ok(3, "b\t1")]);
    }
}
