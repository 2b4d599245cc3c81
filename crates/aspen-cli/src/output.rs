//! Output of commands: tables for people, JSON for scripts, remarks beside it.

mod cell;
mod remarks;
mod rows;

use std::fmt::Display;
use std::io::{self, IsTerminal, Write};

use serde_json::Value as Json;

use self::remarks::Remarks;
use crate::exit::CliError;
use crate::text;

pub(crate) use cell::Cell;
pub(crate) use rows::RowFormat;

/// The output of a command. It is buffered: [`Output::finish`] must be called for the last bytes.
///
/// A terminal gets text alone, with everything escaped that it would obey; a pipe or a file gets
/// the exact bytes.
pub(crate) struct Output {
    json: bool,
    format: RowFormat,
    /// The header of the last rows, which further pages of CSV do not repeat.
    header: Vec<String>,
    is_terminal: bool,
    sink: Box<dyn Write>,
    remarks: Remarks,
}

impl Output {
    /// Standard output, and standard error for remarks.
    pub(crate) fn stdout(json: bool) -> Self {
        let sink = Box::new(io::BufWriter::new(io::stdout()));
        Self { is_terminal: io::stdout().is_terminal(), ..Self::new(json, sink) }
    }

    /// Output to something that is no terminal, with remarks on standard error.
    pub(crate) fn new(json: bool, sink: Box<dyn Write>) -> Self {
        Self {
            json,
            format: RowFormat::Table,
            header: Vec::new(),
            is_terminal: false,
            sink,
            remarks: Remarks::new(Box::new(io::stderr())),
        }
    }

    pub(crate) fn with_format(self, format: RowFormat) -> Self {
        Self { format, ..self }
    }

    /// The same with remarks elsewhere.
    #[cfg(test)]
    pub(crate) fn with_remarks(self, remarks: Box<dyn Write + Send>) -> Self {
        Self { remarks: Remarks::new(remarks), ..self }
    }

    /// Whether a person reads it directly.
    pub(crate) fn is_terminal(&self) -> bool {
        self.is_terminal
    }

    /// Returns the limit that was chosen. A default applies only where a person sees its notice.
    pub(crate) fn limit<T>(&self, chosen: Option<T>, all: bool, default: T) -> Option<T> {
        chosen.or((self.is_terminal && !all).then_some(default))
    }

    /// Tells something that does not belong to the result: on standard error, so that a script's
    /// input stays what it is.
    pub(crate) fn remark(&mut self, text: impl Display) {
        // On a terminal it stands behind what was printed before. The command goes on without a
        // reader of its remarks, and tells later that the one of its output has gone.
        let _ = self.sink.flush();
        self.remarks.print(text);
    }

    pub(crate) fn remarks(&self) -> Remarks {
        self.remarks.clone()
    }

    /// Whether the reader is a script.
    pub(crate) fn is_json(&self) -> bool {
        self.json
    }

    pub(crate) fn json(&mut self, value: &Json) -> Result<(), CliError> {
        self.line(self.json_text(value))
    }

    /// Returns JSON as text that is still valid once a terminal's controls are escaped.
    pub(crate) fn json_text(&self, value: &Json) -> String {
        // JSON may hold the controls above ASCII's as they are, which a terminal obeys.
        let escape = |c: char| match c.is_control() {
            true => format!("\\u{:04x}", u32::from(c)),
            false => c.into(),
        };
        let text = value.to_string();
        if self.is_terminal { text.chars().map(escape).collect() } else { text }
    }

    /// Prints a line. In CSV and JSON Lines it is a remark, so that the output has only rows.
    pub(crate) fn line(&mut self, text: impl Display) -> Result<(), CliError> {
        if self.has_row_format() {
            self.remark(text);
            return Ok(());
        }
        match self.is_terminal {
            true => self.raw_line(text.to_string().as_bytes()),
            false => writeln!(self.sink, "{text}").map_err(failed()),
        }
    }

    /// Bytes and a line end.
    pub(crate) fn raw_line(&mut self, bytes: &[u8]) -> Result<(), CliError> {
        self.raw(bytes)?;
        self.sink.write_all(b"\n").map_err(failed())
    }

    /// Bytes alone.
    pub(crate) fn raw(&mut self, bytes: &[u8]) -> Result<(), CliError> {
        self.write_all(bytes).map_err(failed())
    }

    /// Shortens a text for a terminal. Pipes and files get all of it.
    pub(crate) fn shortened(&self, mut text: String, chars_max: usize) -> String {
        if self.is_terminal
            && let Some((end, _)) = text.char_indices().nth(chars_max)
        {
            text.replace_range(end.., "…");
        }
        text
    }

    pub(crate) fn finish(&mut self) -> Result<(), CliError> {
        self.sink.flush().map_err(failed())
    }
}

impl Write for Output {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        match self.is_terminal {
            true => self.sink.write_all(text::printable(bytes).as_bytes()).map(|()| bytes.len()),
            false => self.sink.write(bytes),
        }
    }

    fn flush(&mut self) -> io::Result<()> {
        self.sink.flush()
    }
}

/// Prepares standard output for a secret. A shell creates the file of a redirection with a mode
/// that usually lets every user read it.
pub(crate) fn make_stdout_private() {
    // The file may be a log that belongs to another user.
    if let Err(error) = aspen_backup::make_private(io::stdout()) {
        eprintln!("aspen: warning: other users can read the output file: {error}");
    }
}

fn failed() -> impl FnOnce(io::Error) -> CliError {
    CliError::io("cannot write to standard output")
}

#[cfg(test)]
#[allow(clippy::unwrap_used, clippy::panic)]
pub(crate) mod tests {
    use std::sync::{Arc, Mutex};

    use super::*;

    /// A sink whose bytes the test can look at.
    #[derive(Clone, Default)]
    pub(crate) struct Captured(Arc<Mutex<Vec<u8>>>);

    impl Captured {
        pub(crate) fn text(&self) -> String {
            String::from_utf8(self.0.lock().unwrap().clone()).unwrap()
        }
    }

    impl Write for Captured {
        fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
            self.0.lock().unwrap().extend_from_slice(bytes);
            Ok(bytes.len())
        }

        fn flush(&mut self) -> io::Result<()> {
            Ok(())
        }
    }

    struct Closed;

    impl Write for Closed {
        fn write(&mut self, _: &[u8]) -> io::Result<usize> {
            Err(io::ErrorKind::BrokenPipe.into())
        }

        fn flush(&mut self) -> io::Result<()> {
            Ok(())
        }
    }

    #[test]
    fn tables_show_header_and_rows() {
        let sink = Captured::default();
        let mut output = Output::new(false, Box::new(sink.clone()));
        output.table(&["key", "value"], [vec!["a".to_owned(), "1".to_owned()]]).unwrap();
        let text = sink.text();
        assert!(text.contains("key") && text.contains('1'), "{text}");
    }

    #[test]
    fn a_terminal_gets_text_and_a_pipe_the_exact_bytes() {
        let value = b"\x1b]0;title\x07\xff";
        for (is_terminal, expected) in [(false, &value[..]), (true, b"\\x1b]0;title\\x07\\xff")] {
            let sink = Captured::default();
            let output = Output::new(false, Box::new(sink.clone()));
            Output { is_terminal, ..output }.raw(value).unwrap();
            assert_eq!(*sink.0.lock().unwrap(), expected);
        }
    }

    #[test]
    fn json_on_a_terminal_is_valid_and_has_no_controls() {
        let (sink, value) = (Captured::default(), Json::from("\u{9b}2J\u{7f}é"));
        let output = Output::new(true, Box::new(sink.clone()));
        Output { is_terminal: true, ..output }.json(&value).unwrap();
        assert_eq!(sink.text(), "\"\\u009b2J\\u007fé\"\n");
    }

    #[test]
    fn a_closed_pipe_is_its_own_error() {
        let mut output = Output::new(false, Box::new(Closed));
        assert!(matches!(output.line("x"), Err(CliError::PipeClosed)));
    }
}
