//! A reader of lines of bounded length.

use std::io::{self, BufRead};

use super::tail::Tail;

/// What ends the lines of an input.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum LineEnds {
    /// A line feed alone; a carriage return before it belongs to the line.
    OnlyFeed,
    /// A line feed, with or without a carriage return before it: Unix and Windows.
    Feed,
    /// A carriage return, as on old Macs; line feeds too.
    Return,
}

impl LineEnds {
    /// The line ends of a text by its beginning. Those in quotes do not count: a cell may have
    /// others.
    pub(crate) fn of(start: &[u8]) -> Self {
        let mut is_quoted = false;
        for (at, byte) in start.iter().enumerate() {
            match byte {
                b'"' => is_quoted = !is_quoted,
                b'\n' if !is_quoted => return Self::Feed,
                b'\r' if !is_quoted && start.get(at + 1).is_some_and(|next| *next != b'\n') => {
                    return Self::Return;
                }
                _ => {}
            }
        }
        Self::Feed
    }
}

/// A line without its end.
#[derive(Debug)]
pub(super) struct Line {
    /// `None` when it is longer than the reader holds; then its rest is still to be skipped.
    pub(super) text: Option<Vec<u8>>,
    /// What ended it.
    pub(super) end: &'static [u8],
    /// How many bytes of the input it took, its end included.
    pub(super) bytes: u64,
    /// The last of these bytes.
    pub(super) tail: Tail,
}

/// Reads a source line by line.
pub(super) struct LineReader<R> {
    source: R,
    ends: LineEnds,
    bytes_max: usize,
    /// Whether the last line was too long, and its rest was not read.
    is_inside: bool,
}

impl<R: BufRead> LineReader<R> {
    /// A reader that holds lines of up to `bytes_max`.
    pub(super) fn new(source: R, ends: LineEnds, bytes_max: usize) -> Self {
        Self { source, ends, bytes_max, is_inside: false }
    }

    /// The next line; `None` at the end of the input. Of a line that is too long no more is read
    /// than the limit: the call after that returns its rest, also without text.
    pub(super) fn next(&mut self) -> io::Result<Option<Line>> {
        let (mut bytes, mut tail) = (0, Tail::default());
        let mut text = (!self.is_inside).then(Vec::new);
        loop {
            let available = match self.source.fill_buf() {
                Ok(available) => available,
                Err(error) if error.kind() == io::ErrorKind::Interrupted => continue,
                Err(error) => return Err(error),
            };
            let is_end =
                |byte: &u8| *byte == b'\n' || (*byte == b'\r' && self.ends == LineEnds::Return);
            let end = available.iter().position(is_end);
            let part = &available[..end.map_or(available.len(), |end| end + 1)];
            bytes += part.len() as u64;
            tail.extend(part);
            let is_last = end.is_some() || part.is_empty();
            let is_too_long = text.as_mut().is_some_and(|text| {
                text.extend_from_slice(&part[..part.len().min(self.bytes_max + 3)]);
                text.len() > self.bytes_max + 2
            });
            let consumed = part.len();
            self.source.consume(consumed);
            if is_last || is_too_long {
                self.is_inside = !is_last;
                return Ok((bytes > 0).then(|| self.line(text, bytes, tail)));
            }
        }
    }

    /// Whether the last line was too long and has a rest.
    pub(super) fn is_inside(&self) -> bool {
        self.is_inside
    }

    fn line(&self, text: Option<Vec<u8>>, bytes: u64, tail: Tail) -> Line {
        let Some(mut text) = text else { return Line { text, end: b"", bytes, tail } };
        let end: &[u8] = match &text[..] {
            [.., b'\r', b'\n'] if self.ends == LineEnds::Feed => b"\r\n",
            [.., b'\n'] => b"\n",
            [.., b'\r'] if self.ends != LineEnds::OnlyFeed => b"\r",
            _ => b"",
        };
        text.truncate(text.len() - end.len());
        let text = (text.len() <= self.bytes_max).then_some(text);
        Line { text, end, bytes, tail }
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used, clippy::panic)]
mod tests {
    use super::*;

    fn lines(input: &[u8], ends: LineEnds) -> Vec<Option<String>> {
        // The small buffer makes every line span several reads.
        let mut reader = LineReader::new(io::BufReader::with_capacity(3, input), ends, 6);
        let (mut lines, mut bytes, mut tail) = (Vec::new(), 0, Tail::default());
        while let Some(line) = reader.next().unwrap() {
            bytes += line.bytes;
            tail.extend(line.tail.as_bytes());
            lines.push(line.text.map(|text| String::from_utf8(text).unwrap()));
        }
        assert_eq!(bytes, input.len() as u64);
        assert_eq!(tail.as_bytes(), &input[input.len().saturating_sub(32)..]);
        lines
    }

    fn texts(lines: &[&str]) -> Vec<Option<String>> {
        lines.iter().map(|line| Some((*line).to_owned())).collect()
    }

    #[test]
    fn every_system_has_its_line_ends() {
        for input in ["a\nbc\n", "a\r\nbc\r\n", "a\r\nbc\n", "a\rbc\r", "a\rbc", "a\r\nbc\r"] {
            let ends = LineEnds::of(input.as_bytes());
            assert_eq!(lines(input.as_bytes(), ends), texts(&["a", "bc"]), "{input:?}");
        }
        assert_eq!(lines(b"a\r\nb\r", LineEnds::OnlyFeed), texts(&["a\r", "b\r"]));
        assert_eq!(lines(b"", LineEnds::Feed), []);
        assert_eq!(lines(b"\n\n", LineEnds::Feed), texts(&["", ""]));
    }

    #[test]
    fn line_ends_in_quotes_are_text() {
        assert_eq!(LineEnds::of(b"\"a\rb\",1\n"), LineEnds::Feed);
        assert_eq!(LineEnds::of(b"\"a\nb\",1\rc,2\r"), LineEnds::Return);
    }

    #[test]
    fn a_long_line_is_refused_at_the_limit() {
        let text = |line: &str| Some(line.to_owned());
        assert_eq!(lines(b"123456\r\n", LineEnds::Feed), [text("123456")]);
        assert_eq!(lines(b"1234567\r\nab", LineEnds::Feed), [None, text("ab")]);
        let mut endless = LineReader::new(io::BufReader::new(io::repeat(b'x')), LineEnds::Feed, 6);
        assert!(endless.next().unwrap().unwrap().text.is_none());
        assert!(endless.is_inside());
    }
}
