//! Atomic and durable replacement of files.

use std::fs::File;
use std::io::Write;
use std::os::unix::fs::OpenOptionsExt;
use std::path::Path;

use aspen_storage::own_files::reserve_standard_streams;
use serde::Serialize;

use super::DataDirError;

/// Replaces a file's content durably, readable by its owner only: a crash leaves the old content or
/// the new, and a reader never sees a part.
pub(crate) fn write_atomically(path: &Path, content: &[u8]) -> Result<(), DataDirError> {
    write(path, content).map_err(|error| DataDirError::io(path, &error))
}

/// The same for a value in JSON.
pub(crate) fn write_json(path: &Path, value: &impl Serialize) -> Result<(), DataDirError> {
    let json = serde_json::to_vec_pretty(value);
    write_atomically(path, &json.map_err(|error| DataDirError::io(path, &error.into()))?)
}

fn write(path: &Path, content: &[u8]) -> std::io::Result<()> {
    let mut name = path.file_name().unwrap_or_default().to_owned();
    name.push(".new");
    let temporary = path.with_file_name(name);
    reserve_standard_streams();
    let mut file =
        File::options().write(true).create(true).truncate(true).mode(0o600).open(&temporary)?;
    file.write_all(content)?;
    file.sync_all()?;
    std::fs::rename(&temporary, path)?;
    // The rename itself is durable only once the directory is.
    path.parent().map_or(Ok(()), |parent| File::open(parent)?.sync_all())
}
