//! File I/O from async code.

use std::io;
use std::path::Path;

use aspen_core::{ErrorKind, runtime};

use crate::{Error, Result};

/// Runs file I/O on a thread that may block, and adds the path to its error.
#[cfg_attr(not(feature = "node"), allow(dead_code, reason = "a client needs it only for S3"))]
pub(crate) async fn with_file<T: Send + 'static>(
    path: &Path,
    work: impl FnOnce(&Path) -> io::Result<T> + Send + 'static,
) -> Result<T> {
    let owned = path.to_owned();
    runtime::spawn_blocking(move || work(&owned))
        .await
        .flatten()
        .map_err(|error| file_error(path, &error))
}

pub(crate) fn file_error(path: &Path, error: &io::Error) -> Error {
    let kind = match error.kind() {
        io::ErrorKind::NotFound
        | io::ErrorKind::IsADirectory
        | io::ErrorKind::NotADirectory
        | io::ErrorKind::AlreadyExists => ErrorKind::Invalid,
        io::ErrorKind::PermissionDenied => ErrorKind::Denied,
        _ => ErrorKind::Unavailable,
    };
    Error::new(kind, format!("{}: {error}", path.display()))
}
