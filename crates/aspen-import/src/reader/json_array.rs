//! Streams a JSON array as JSON Lines, with one line per element.
//!
//! This only finds the ends of the elements. Each line is parsed and validated later.

use std::io::{self, Read};

pub(super) struct JsonArrayLines<R> {
    source: R,
    depth: u64,
    is_in_string: bool,
    is_escaped: bool,
    /// The last byte outside strings that is not white space.
    last: Option<u8>,
}

impl<R> JsonArrayLines<R> {
    pub(super) fn new(source: R) -> Self {
        Self { source, depth: 0, is_in_string: false, is_escaped: false, last: None }
    }

    fn convert(&mut self, byte: u8) -> Result<u8, &'static str> {
        if self.is_in_string {
            self.is_in_string = self.is_escaped || byte != b'"';
            self.is_escaped = !self.is_escaped && byte == b'\\';
            return if matches!(byte, b'\n' | b'\r') {
                Err("has a line break inside a JSON string")
            } else {
                Ok(byte)
            };
        }
        if byte.is_ascii_whitespace() {
            return Ok(b' ');
        }
        let converted = match (self.depth, self.last.replace(byte), byte) {
            (0, None, b'[') => b' ',
            (0, None, _) => return Err("is not a JSON array; for JSON Lines, pass --format jsonl"),
            (0, ..) => return Err("continues after the end of its JSON array"),
            (1, Some(b','), b',' | b']') | (1, Some(b'['), b',') => {
                return Err("has an extra comma in its JSON array");
            }
            (1, _, b',' | b']') => b'\n',
            _ => byte,
        };
        match byte {
            b'[' | b'{' => self.depth += 1,
            b']' | b'}' => self.depth -= 1,
            _ => self.is_in_string = byte == b'"',
        }
        Ok(converted)
    }
}

impl<R: Read> Read for JsonArrayLines<R> {
    fn read(&mut self, into: &mut [u8]) -> io::Result<usize> {
        let invalid = |problem| io::Error::new(io::ErrorKind::InvalidData, problem);
        let read = self.source.read(into)?;
        if read == 0 && !into.is_empty() && self.depth > 0 {
            return Err(invalid("ends inside its JSON array"));
        }
        for byte in &mut into[..read] {
            *byte = self.convert(*byte).map_err(invalid)?;
        }
        Ok(read)
    }
}
