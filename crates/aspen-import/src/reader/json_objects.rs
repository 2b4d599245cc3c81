//! Joins the lines of an indented JSON object. The object is parsed and validated later.

use std::io::{self, BufRead};

use super::record_reader::RecordReader;

impl<R: BufRead> RecordReader<R> {
    /// Returns the record that begins with this line, or `None` if it is too long.
    ///
    /// An unclosed object ends before the next one that is not indented further, so a line that was
    /// cut off costs no other record.
    pub(super) fn whole_object(&mut self, first: Vec<u8>) -> io::Result<Option<Vec<u8>>> {
        let indent = object_indent(&first).filter(|_| !first.trim_ascii_end().ends_with(b"}"));
        let Some(indent) = indent else { return Ok(Some(first)) };
        let (mut depth, mut text) = (depth_change(&first), Some(first));
        while depth > 0
            && let Some(line) = self.read_line()?
        {
            let next = line.text.as_deref().unwrap_or_default();
            if object_indent(next).is_some_and(|other| other <= indent) {
                self.put_back(std::iter::once(line));
                break;
            }
            depth += depth_change(next);
            self.count(&line);
            self.skip_rest()?;
            text = self.joined(text, line.text);
        }
        Ok(text)
    }
}

/// Returns the indentation of a line that begins with an object.
fn object_indent(line: &[u8]) -> Option<usize> {
    let text = line.trim_ascii_start();
    text.starts_with(b"{").then_some(line.len() - text.len())
}

/// Counts the braces that a line opens, less those that it closes. No string spans lines.
fn depth_change(line: &[u8]) -> i64 {
    let (mut bytes, mut is_in_string, mut depth) = (line.iter(), false, 0);
    while let Some(byte) = bytes.next() {
        match byte {
            b'\\' => _ = bytes.next(),
            b'"' => is_in_string = !is_in_string,
            b'{' if !is_in_string => depth += 1,
            b'}' if !is_in_string => depth -= 1,
            _ => {}
        }
    }
    depth
}
