//! The reader that splits an input into records.

use std::collections::VecDeque;
use std::io::{self, BufRead};

use super::line_reader::{Line, LineEnds, LineReader};
use super::row::{Row, TableStyle};
use super::row_losses::RowLosses;
use super::row_parser::{RowParser, TextError, not_utf8};
use super::separator;
use super::tail::Tail;

/// The way in which an input holds its records.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Layout {
    /// One JSON value on each line, or an indented object on several, in UTF-8.
    Lines(LineEnds),
    /// The rows of a table.
    Table(LineEnds, TableStyle),
    /// Tab-separated lines without quotes, as Aspen 0.1.0 wrote them.
    RawTsv,
    /// CSV whose values keep their quotes, as Aspen 0.1.0 wrote it.
    RawCsv,
}

impl Layout {
    fn line_ends(self) -> LineEnds {
        match self {
            Self::Lines(ends) | Self::Table(ends, _) => ends,
            Self::RawTsv | Self::RawCsv => LineEnds::OnlyFeed,
        }
    }
}

/// The content of a record, without its line end.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Content {
    /// Its bytes, for every layout but a table.
    Text(Vec<u8>),
    /// Its cells.
    Row(Row),
}

/// A record of the input, or what stands in its place.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct FoundRecord {
    /// The line on which it begins, counted from 1.
    pub(crate) line: u64,
    /// Its content, or the reason why it has none.
    pub(crate) content: Result<Content, TextError>,
}

/// Reads records one by one, in memory for one record. Blank lines and empty rows are passed over,
/// but for the raw layouts.
pub(crate) struct RecordReader<R> {
    source: LineReader<R>,
    layout: Layout,
    record_bytes_max: usize,
    /// Lines that were read, and belong to later records.
    ahead: VecDeque<Line>,
    bytes: u64,
    lines: u64,
    tail: Tail,
    /// The last line that was read in vain in search of a closing quote.
    searched_line: u64,
    losses: RowLosses,
}

impl<R: BufRead> RecordReader<R> {
    /// A reader whose source begins after so many bytes and lines of the input.
    pub(crate) fn new(
        source: R,
        layout: Layout,
        record_bytes_max: usize,
        (bytes, lines): (u64, u64),
    ) -> Self {
        let source = LineReader::new(source, layout.line_ends(), record_bytes_max);
        let (ahead, tail) = (VecDeque::new(), Tail::default());
        Self {
            source,
            layout,
            record_bytes_max,
            ahead,
            bytes,
            lines,
            tail,
            searched_line: 0,
            losses: RowLosses::default(),
        }
    }

    /// The same, and quotes in cells without quotes are errors in every row.
    pub(super) fn strict(self) -> Self {
        Self { searched_line: u64::MAX, ..self }
    }

    /// Bytes of input that the records so far took.
    pub(crate) fn bytes(&self) -> u64 {
        self.bytes
    }

    /// Lines of input that the records so far took.
    pub(crate) fn lines(&self) -> u64 {
        self.lines
    }

    /// The last of these bytes.
    pub(crate) fn tail(&self) -> Tail {
        self.tail
    }

    /// Takes the warnings about rows that were skipped or joined.
    pub(crate) fn take_warnings(&mut self) -> Vec<String> {
        std::mem::take(&mut self.losses.warnings)
    }

    /// Returns whether the last record has no line end, so that the input may have been cut off.
    pub(crate) fn is_unterminated(&self) -> bool {
        !matches!(self.tail.as_bytes().last(), Some(b'\n' | b'\r'))
    }

    /// The next record; `None` at the end of the input. One that is too long is reported as soon as
    /// it exceeds the limit: [`RecordReader::skip_rest`] moves behind it.
    pub(crate) fn next(&mut self) -> io::Result<Option<FoundRecord>> {
        self.skip_rest()?;
        match self.layout {
            Layout::Lines(_) => self.next_line(),
            Layout::Table(_, style) => self.next_row(style),
            Layout::RawTsv => self.next_raw_tsv(),
            Layout::RawCsv => self.next_raw_csv(),
        }
    }

    /// Skips the rest of a line that was too long, without holding it.
    pub(crate) fn skip_rest(&mut self) -> io::Result<()> {
        if self.ahead.is_empty()
            && self.source.is_inside()
            && let Some(rest) = self.source.next()?
        {
            self.bytes += rest.bytes;
            self.tail.extend(rest.tail.as_bytes());
            while self.layout == Layout::RawTsv && self.folded_line()?.is_some() {}
        }
        Ok(())
    }

    pub(super) fn record_bytes_max(&self) -> usize {
        self.record_bytes_max
    }

    pub(super) fn too_long(&self) -> TextError {
        TextError::TooLong { bytes_max: self.record_bytes_max }
    }

    /// The next line, which does not count yet.
    pub(super) fn read_line(&mut self) -> io::Result<Option<Line>> {
        match self.ahead.pop_front() {
            Some(line) => Ok(Some(line)),
            None => self.source.next(),
        }
    }

    /// Gives lines back, the first first.
    pub(super) fn put_back(&mut self, lines: impl DoubleEndedIterator<Item = Line>) {
        lines.rev().for_each(|line| self.ahead.push_front(line));
    }

    /// Counts a line as read.
    pub(super) fn count(&mut self, line: &Line) {
        self.bytes += line.bytes;
        self.lines += 1;
        self.tail.extend(line.tail.as_bytes());
    }

    fn next_line(&mut self) -> io::Result<Option<FoundRecord>> {
        while let Some(mut line) = self.read_line()? {
            self.count(&line);
            // Joining files leaves their byte order marks at the starts of lines.
            if let Some(text) = &mut line.text
                && text.starts_with("\u{feff}{".as_bytes())
            {
                text.drain(..'\u{feff}'.len_utf8());
            }
            if line.text.as_deref().is_none_or(|text| !text.trim_ascii().is_empty()) {
                let first_line = self.lines;
                let text = line.text.map(|text| self.whole_object(text)).transpose()?;
                let text = text.flatten().ok_or_else(|| self.too_long());
                let content = text.and_then(|text| match std::str::from_utf8(&text) {
                    _ if text.contains(&0) => Err(TextError::ZeroByte),
                    Ok(_) => Ok(Content::Text(text)),
                    Err(error) => Err(not_utf8(&text, error)),
                });
                return Ok(Some(FoundRecord { line: first_line, content }));
            }
        }
        Ok(None)
    }

    fn next_row(&mut self, style: TableStyle) -> io::Result<Option<FoundRecord>> {
        while let Some(first) = self.read_line()? {
            let line = self.lines + 1;
            let is_hint = line == 1 && first.text.as_deref().is_some_and(separator::is_hint);
            let start = first.text.as_deref().and_then(|text| text.first().copied());
            if is_hint || line <= style.skipped_lines || (start.is_some() && start == style.comment)
            {
                self.count(&first);
                self.skip_rest()?;
                continue;
            }
            let row = self.row(first, style)?;
            if let Ok(row) = &row {
                self.losses.add(row, (line, self.lines), style.separator);
                if row.is_blank() {
                    continue;
                }
            }
            return Ok(Some(FoundRecord { line, content: row.map(Content::Row) }));
        }
        Ok(None)
    }

    /// The row that begins on a line. When its quotes are wrong, only this line is left out: the
    /// search for the closing quote may have taken thousands of good ones.
    fn row(&mut self, first: Line, style: TableStyle) -> io::Result<Result<Row, TextError>> {
        let line = self.lines + 1;
        let mut parser = RowParser::new(style, line <= self.searched_line);
        let mut lines = vec![first];
        let problem = loop {
            let last = &lines[lines.len() - 1];
            let Some(text) = &last.text else {
                break match lines.len() {
                    1 => self.too_long(),
                    _ => unclosed(self.lines, &lines),
                };
            };
            // Joining files leaves their byte order marks at the starts of rows.
            let unmarked = text.strip_prefix("\u{feff}".as_bytes()).filter(|_| lines.len() == 1);
            if unmarked.is_some() && style.has_header && line > style.skipped_lines + 1 {
                break TextError::AnotherFile;
            }
            if let Err(problem) = parser.feed(unmarked.unwrap_or(text)) {
                break problem;
            }
            if !parser.is_open() {
                lines.iter().for_each(|line| self.count(line));
                return Ok(parser.finish());
            }
            let next = match parser.feed(last.end) {
                Ok(()) if parser.len() <= self.record_bytes_max => self.read_line()?,
                _ => None,
            };
            match next {
                Some(next) => lines.push(next),
                None => break unclosed(self.lines, &lines),
            }
        };
        self.searched_line = self.searched_line.max(self.lines + lines.len() as u64);
        let mut lines = lines.into_iter();
        lines.next().iter().for_each(|first| self.count(first));
        self.put_back(lines);
        Ok(Err(problem))
    }
}

/// The error for a quote that is not closed in these lines, which begin after so many.
fn unclosed(lines_before: u64, lines: &[Line]) -> TextError {
    TextError::UnclosedQuote { last_line: lines_before + lines.len() as u64 }
}

#[cfg(test)]
#[allow(clippy::unwrap_used, clippy::panic)]
mod tests {
    use super::*;

    const RECORD_BYTES_MAX: usize = 1_000;

    /// The records of an input with their lines; of a row, the cells with bars between them.
    fn records(layout: Layout, input: &[u8]) -> Vec<(u64, Result<String, TextError>)> {
        // The small buffer makes every record span several reads.
        let source = io::BufReader::with_capacity(3, input);
        let mut reader = RecordReader::new(source, layout, RECORD_BYTES_MAX, (0, 0));
        let mut records = Vec::new();
        while let Some(record) = reader.next().unwrap() {
            let text = record.content.map(|content| match content {
                Content::Text(text) => String::from_utf8(text).unwrap(),
                Content::Row(row) => row.cells().collect::<Vec<_>>().join("|"),
            });
            records.push((record.line, text));
        }
        assert_eq!(reader.bytes(), input.len() as u64);
        assert_eq!(reader.tail().as_bytes(), &input[input.len().saturating_sub(32)..]);
        records
    }

    fn ok(line: u64, text: &str) -> (u64, Result<String, TextError>) {
        (line, Ok(text.to_owned()))
    }

    fn csv() -> Layout {
        Layout::Table(LineEnds::Feed, TableStyle::CSV)
    }

    #[test]
    fn blank_lines_are_no_records() {
        let lines = Layout::Lines(LineEnds::Feed);
        assert_eq!(records(lines, b"a\n\n \r\nb\n\n"), [ok(1, "a"), ok(4, "b")]);
        let table = b"\na,1\n,,,\n  \n\"\",\"\"\nb,2\n\n";
        assert_eq!(records(csv(), table), [ok(2, "a|1"), ok(6, "b|2")]);
    }

    #[test]
    fn rows_go_on_while_a_quote_is_open() {
        let input = b"a,\"1\r\n\n2\"\r\nb,3\r\n";
        assert_eq!(records(csv(), input), [ok(1, "a|1\r\n\n2"), ok(4, "b|3")]);
        let mac = Layout::Table(LineEnds::Return, TableStyle::CSV);
        assert_eq!(records(mac, b"a,\"1\r\n2\"\rb,3"), [ok(1, "a|1\r\n2"), ok(4, "b|3")]);
    }

    /// One open quote made a bad line of all the good ones behind it.
    #[test]
    fn an_open_quote_costs_its_own_line_only() {
        let open = (2, Err(TextError::UnclosedQuote { last_line: 4 }));
        let input = b"a,1\nb,\"2\nc,3\nd,4";
        assert_eq!(records(csv(), input), [ok(1, "a|1"), open, ok(3, "c|3"), ok(4, "d|4")]);
        // Line 2 may be the rest of the cell that begins on line 1; line 3 is behind all that.
        let closed_elsewhere = (1, Err(TextError::AfterQuote { found: ' ' }));
        let suspect = (2, Err(TextError::QuoteInCell));
        let input = b"a,\"1\nb 5\" disk,2\nc 5\" disk,3";
        assert_eq!(records(csv(), input), [closed_elsewhere, suspect, ok(3, "c 5\" disk|3")]);
    }

    #[test]
    fn a_long_record_is_left_out_without_being_held() {
        let mut input = vec![b'x'; 20 * RECORD_BYTES_MAX];
        input.extend_from_slice(b"\nb,2");
        let too_long = || (1, Err(TextError::TooLong { bytes_max: RECORD_BYTES_MAX }));
        assert_eq!(records(csv(), &input), [too_long(), ok(2, "b|2")]);
        assert_eq!(records(Layout::Lines(LineEnds::Feed), &input), [too_long(), ok(2, "b,2")]);
    }

    /// An import goes on from such a position, so it must not count lines that were looked at.
    #[test]
    fn positions_are_those_of_whole_records() {
        let input = b"a,\"1\n2\"\nb,\"open\nc,3\n";
        let mut reader = RecordReader::new(&input[..], csv(), RECORD_BYTES_MAX, (0, 0));
        let mut positions = Vec::new();
        while reader.next().unwrap().is_some() {
            positions.push((reader.bytes(), reader.lines()));
        }
        assert_eq!(positions, [(8, 2), (16, 3), (20, 4)]);
    }

    #[test]
    fn a_hint_for_spreadsheets_is_no_record() {
        let style = TableStyle { separator: b';', ..TableStyle::CSV };
        let layout = Layout::Table(LineEnds::Feed, style);
        assert_eq!(records(layout, b"sep=;\r\na;1\r\n"), [ok(2, "a|1")]);
    }
}
