//! Files and standard input, opened for reading.

use std::fs::File;
use std::io::{self, BufRead, BufReader, Cursor, Read};
use std::path::Path;

use encoding_rs::{Encoding, UTF_8};
use flate2::bufread::MultiGzDecoder;

use super::encoding::{self, Utf8Reader};
use super::json_array::JsonArrayLines;
use super::record_reader::{Content, FoundRecord, Layout, RecordReader};
use super::row::Row;
use crate::ImportError;

/// How much is read at a time, and how much of a file is looked at before its first record.
const READ_BYTES: usize = 256 * 1024;

/// A source of bytes, which may block for long.
pub(crate) type Source = Box<dyn BufRead + Send>;

/// An input that is open.
pub(crate) struct Input {
    /// Everything from the beginning on.
    pub(crate) source: Source,
    /// The beginning, for a look at how the input is written; empty for one that is read as bytes.
    pub(crate) start: Vec<u8>,
    /// Whether `start` is everything.
    pub(crate) is_whole: bool,
    /// The length of a regular file, which can be read again. It is 0 if the file is compressed.
    pub(crate) file_bytes: Option<u64>,
}

impl Input {
    /// Opens a file, or standard input for `-`, and leaves its bytes as they are.
    pub(crate) fn bytes(path: &Path) -> Result<Self, ImportError> {
        let opened = |source, file_bytes| {
            Ok(Self { source, start: Vec::new(), is_whole: false, file_bytes })
        };
        if path.as_os_str() == "-" {
            return opened(Box::new(BufReader::with_capacity(READ_BYTES, io::stdin())), None);
        }
        let failed = || ImportError::io(format!("cannot open {}", path.display()));
        let file = File::open(path).map_err(failed())?;
        let metadata = file.metadata().map_err(failed())?;
        if metadata.is_dir() {
            return Err(ImportError::Invalid(format!("{} is a directory", path.display())));
        }
        let file_bytes = metadata.is_file().then_some(metadata.len());
        opened(Box::new(BufReader::with_capacity(READ_BYTES, file)), file_bytes)
    }

    /// Opens a text.
    ///
    /// # Errors
    /// When it cannot be read, or is no text.
    pub(crate) fn text(
        path: &Path,
        encoding: Option<&'static Encoding>,
    ) -> Result<Self, ImportError> {
        Self::bytes(path)?.decoded(encoding).map_err(|error| error.at(name_of(path)))
    }

    /// The input as UTF-8 without a byte order mark. The reader of records validates it.
    pub(crate) fn decoded(self, chosen: Option<&'static Encoding>) -> Result<Self, ImportError> {
        let Self { mut source, mut file_bytes, .. } = self;
        let is_file = file_bytes.is_some();
        let (mut bytes, _) = beginning(&mut source, is_file).map_err(unreadable)?;
        if bytes.starts_with(b"\x1f\x8b") {
            let text = GzipReader(MultiGzDecoder::new(Cursor::new(bytes).chain(source)));
            source = Box::new(BufReader::with_capacity(READ_BYTES, text));
            file_bytes = file_bytes.and(Some(0));
            (bytes, _) = beginning(&mut source, is_file).map_err(unreadable)?;
        }
        let (encoding, mark_bytes) = encoding::detect(&bytes, chosen)
            .map_err(|what| ImportError::Invalid(format!("the input is not text but {what}")))?;
        let without_mark = Cursor::new(bytes[mark_bytes..].to_vec()).chain(source);
        let source: Source = if encoding == UTF_8 {
            Box::new(without_mark)
        } else {
            let text = Utf8Reader::new(without_mark, encoding);
            Box::new(BufReader::with_capacity(READ_BYTES, text))
        };
        Self::sampled(source, file_bytes, is_file)
    }

    /// Converts a JSON array to one line per element.
    pub(crate) fn array_elements(self) -> Result<Self, ImportError> {
        let lines = BufReader::with_capacity(READ_BYTES, JsonArrayLines::new(self.source));
        Self::sampled(Box::new(lines), self.file_bytes, true)
    }

    /// Waits until a pipe has delivered as large a sample as a file has.
    pub(crate) fn with_full_sample(self) -> Result<Self, ImportError> {
        Self::sampled(self.source, self.file_bytes, true)
    }

    fn sampled(
        mut source: Source,
        file_bytes: Option<u64>,
        is_full: bool,
    ) -> Result<Self, ImportError> {
        let (start, is_whole) = beginning(&mut source, is_full).map_err(unreadable)?;
        let source = Box::new(Cursor::new(start.clone()).chain(source));
        Ok(Self { source, start, is_whole, file_bytes })
    }

    /// Returns the beginning alone, as valid UTF-8, so that a wrong encoding hides no row of it.
    pub(crate) fn lossy_sample(&self) -> Self {
        let start = String::from_utf8_lossy(&self.start).into_owned().into_bytes();
        Self { source: Box::new(io::empty()), start, is_whole: self.is_whole, file_bytes: None }
    }

    /// Returns the valid rows at the beginning of a table.
    pub(crate) fn rows(&self, layout: Layout) -> impl Iterator<Item = Row> {
        self.sample(layout).filter_map(|record| match record.content {
            Ok(Content::Row(row)) => Some(row),
            _ => None,
        })
    }

    /// Returns the complete records at the beginning of the input.
    pub(crate) fn sample(&self, layout: Layout) -> impl Iterator<Item = FoundRecord> {
        let last_line_end = self.start.iter().rposition(|byte| matches!(byte, b'\n' | b'\r'));
        let end = last_line_end.filter(|_| !self.is_whole).map_or(self.start.len(), |end| end + 1);
        let mut reader = RecordReader::new(&self.start[..end], layout, end, (0, 0));
        std::iter::from_fn(move || reader.next().ok().flatten())
    }
}

/// A gzip decoder that reports damage as invalid input.
struct GzipReader<R>(MultiGzDecoder<R>);

impl<R: BufRead> Read for GzipReader<R> {
    fn read(&mut self, into: &mut [u8]) -> io::Result<usize> {
        self.0.read(into).map_err(|error| match error.raw_os_error() {
            Some(_) => error,
            None => io::Error::new(
                io::ErrorKind::InvalidData,
                format!("is a damaged or truncated gzip file: {error}"),
            ),
        })
    }
}

/// How messages name an input.
fn name_of(path: &Path) -> String {
    match path.as_os_str() == "-" {
        true => "standard input".to_owned(),
        false => path.display().to_string(),
    }
}

/// Reads the beginning of an input, and says whether it is everything. Of a pipe no more is awaited
/// than its first line: the next may be long in coming.
fn beginning(source: &mut Source, is_file: bool) -> io::Result<(Vec<u8>, bool)> {
    let mut start = Vec::new();
    loop {
        let available = match source.fill_buf() {
            Ok(available) => available,
            Err(error) if error.kind() == io::ErrorKind::Interrupted => continue,
            Err(error) => return Err(error),
        };
        if available.is_empty() {
            return Ok((start, true));
        }
        start.extend_from_slice(available);
        let consumed = available.len();
        source.consume(consumed);
        if start.len() >= READ_BYTES || (!is_file && start.contains(&b'\n')) {
            return Ok((start, false));
        }
    }
}

/// The error for an input that cannot be read: invalid when its text is.
pub(crate) fn unreadable(error: io::Error) -> ImportError {
    match error.kind() {
        io::ErrorKind::InvalidData => ImportError::Invalid(format!("the input {error}")),
        _ => ImportError::io("cannot read the input")(error),
    }
}

/// Reads a text whole: as UTF-8 without a byte order mark, and with line feeds where the file has
/// nothing but carriage returns.
///
/// # Errors
/// When it cannot be read, is no text, or is longer than `bytes_max`.
pub fn text_from(path: &Path, bytes_max: usize) -> Result<Vec<u8>, ImportError> {
    let mut text = Vec::new();
    let source = Input::text(path, None)?.source;
    source.take(bytes_max as u64 + 1).read_to_end(&mut text).map_err(unreadable)?;
    if text.len() > bytes_max {
        let detail = format!("{} is longer than {bytes_max} bytes", name_of(path));
        return Err(ImportError::Invalid(detail));
    }
    if !text.contains(&b'\n') {
        text.iter_mut().filter(|byte| **byte == b'\r').for_each(|byte| *byte = b'\n');
    }
    Ok(text)
}

#[cfg(test)]
#[allow(clippy::unwrap_used, clippy::panic)]
mod tests {
    use super::*;

    fn read(bytes: &[u8], bytes_max: usize) -> Result<String, String> {
        let file = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(file.path(), bytes).unwrap();
        let text = text_from(file.path(), bytes_max).map_err(|error| error.to_string())?;
        Ok(String::from_utf8(text).unwrap())
    }

    #[test]
    fn a_text_is_the_same_however_it_was_saved() {
        let utf16: Vec<u8> =
            "\u{feff}get grün\n".encode_utf16().flat_map(u16::to_le_bytes).collect();
        for saved in
            ["get grün\n".as_bytes(), "\u{feff}get grün\n".as_bytes(), b"get gr\xc3\xbcn\r"]
        {
            assert_eq!(read(saved, 100).unwrap(), "get grün\n");
        }
        assert_eq!(read(&utf16, 100).unwrap(), "get grün\n");
        assert_eq!(read(b"a\r\nb", 100).unwrap(), "a\r\nb");
    }

    #[test]
    fn limits_and_other_files_are_errors() {
        assert_eq!(read(b"12345", 5).unwrap(), "12345");
        assert!(read(b"123456", 5).unwrap_err().ends_with("is longer than 5 bytes"));
        assert!(read(b"PK\x03\x04", 5).unwrap_err().contains("save the table as CSV"));
    }
}
