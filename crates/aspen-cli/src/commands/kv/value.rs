//! Values from files and standard input.

use std::fs::File;
use std::io::{self, Read};
use std::path::Path;

use aspen_core::{VALUE_BYTES_MAX, Value};

use crate::commands::input;
use crate::exit::CliError;

/// How much of what is too large is counted, in bytes: enough to name the size of any file that was
/// meant to be a value, and the end of one that never ends.
const COUNTED_BYTES_MAX: u64 = 1024 * 1024 * 1024;

/// A value from a file, byte for byte; `-` is standard input.
pub(crate) fn value_from(path: &Path) -> Result<Value, CliError> {
    let failed = || CliError::io(format!("cannot read {}", path.display()));
    let source: Box<dyn Read> = match path.as_os_str() == "-" {
        true => Box::new(io::stdin()),
        false => Box::new(File::open(path).map_err(failed())?),
    };
    read_value(source).map_err(failed())?
}

fn read_value(mut source: impl Read) -> io::Result<Result<Value, CliError>> {
    let mut bytes = Vec::new();
    source.by_ref().take(VALUE_BYTES_MAX as u64 + 1).read_to_end(&mut bytes)?;
    if bytes.len() <= VALUE_BYTES_MAX {
        return Ok(input::value(&bytes));
    }
    let counted = io::copy(&mut source.take(COUNTED_BYTES_MAX), &mut io::sink())?;
    let more = if counted == COUNTED_BYTES_MAX { "more than " } else { "" };
    let len = bytes.len() as u64 + counted;
    Ok(Err(CliError::Invalid(format!(
        "value of {more}{len} bytes exceeds the limit of {VALUE_BYTES_MAX} bytes (VALUE_BYTES_MAX)"
    ))))
}

#[cfg(test)]
#[allow(clippy::unwrap_used, clippy::panic)]
mod tests {
    use super::*;

    #[test]
    fn a_value_that_is_too_large_is_told_with_its_size() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("big");
        std::fs::write(&path, vec![0; 3 * VALUE_BYTES_MAX]).unwrap();
        let error = value_from(&path).unwrap_err().to_string();
        assert!(error.contains("value of 3145728 bytes exceeds"), "{error}");
        std::fs::write(&path, vec![0; VALUE_BYTES_MAX]).unwrap();
        assert_eq!(value_from(&path).unwrap().len(), VALUE_BYTES_MAX);
    }
}
