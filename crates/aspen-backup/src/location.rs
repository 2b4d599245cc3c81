//! Files and directories of backups, on a local disk or in object storage.

mod failure;

use std::fs::{self, File};
use std::io::{self, Read, Write};
use std::path::{Path, PathBuf};
use std::sync::Arc;

pub use self::failure::StorageFailure;
use crate::{BackupError, NewFile};

/// A store of whole objects, named by URLs. Every method except `create` blocks.
///
/// Errors of the kinds `NotFound`, `PermissionDenied` and `InvalidInput` are permanent.
/// [`StorageFailure::error`] creates more specific ones.
pub trait ObjectStorage: Send + Sync {
    /// Returns the names of the objects and prefixes directly below `url`.
    fn list(&self, url: &str) -> io::Result<Vec<String>>;

    /// Returns the first `count_max` names of [`Self::list`], in ascending order, that start with
    /// `prefix` and sort after `after`. Override it if the server can filter.
    fn list_from(
        &self,
        url: &str,
        prefix: &str,
        after: &str,
        count_max: usize,
    ) -> io::Result<Vec<String>> {
        Ok(select(self.list(url)?, prefix, after, count_max))
    }

    /// Opens an object, and returns it with its length in bytes.
    fn open(&self, url: &str) -> io::Result<(Box<dyn Read + Send>, u64)>;

    /// Starts an object. If `is_exclusive`, it must not replace another one.
    fn create(&self, url: &str, is_exclusive: bool) -> io::Result<Box<dyn Upload>>;

    /// Removes an object.
    fn remove(&self, url: &str) -> io::Result<()>;
}

/// A file or object that stays invisible until it is published. Dropping it abandons it.
pub trait Upload: Write + Send + Sync {
    /// Makes it visible and durable. After an error, it may have been published nevertheless.
    fn publish(self: Box<Self>) -> io::Result<()>;
}

impl Write for NewFile {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.file().write(bytes)
    }

    fn flush(&mut self) -> io::Result<()> {
        self.file().flush()
    }
}

impl Upload for NewFile {
    fn publish(self: Box<Self>) -> io::Result<()> {
        NewFile::publish(*self)
    }
}

/// A file or directory, which need not exist. The methods that access it block, and fail with
/// [`BackupError::Io`].
#[derive(Clone)]
pub struct Location {
    path: PathBuf,
    storage: Option<Arc<dyn ObjectStorage>>,
}

// It never changes, and `PastState` must keep these traits to stay compatible.
impl std::panic::UnwindSafe for Location {}
impl std::panic::RefUnwindSafe for Location {}

impl std::fmt::Debug for Location {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        self.path.fmt(f)
    }
}

impl Location {
    /// Names a local path.
    pub fn local(path: impl Into<PathBuf>) -> Self {
        Self { path: path.into(), storage: None }
    }

    /// Names an object or prefix. The URL appears in messages, so it must hold no secret.
    pub fn remote(url: &str, storage: Arc<dyn ObjectStorage>) -> Self {
        Self { path: url.into(), storage: Some(storage) }
    }

    /// Returns whether it is in object storage.
    pub(crate) fn is_remote(&self) -> bool {
        self.storage.is_some()
    }

    /// Returns the path or URL.
    pub fn path(&self) -> &Path {
        &self.path
    }

    /// Returns the path or URL for messages.
    pub fn display(&self) -> std::path::Display<'_> {
        self.path.display()
    }

    /// Returns an entry of this directory.
    #[must_use]
    pub fn join(&self, name: impl AsRef<Path>) -> Self {
        Self { path: self.path.join(name), storage: self.storage.clone() }
    }

    /// Returns whether it is a directory. A URL is one if it ends with a slash or has entries.
    pub fn is_directory(&self) -> Result<bool, BackupError> {
        if !self.is_remote() {
            return Ok(self.path.is_dir());
        }
        Ok(self.url().ends_with('/') || !self.list_from("", "", 1)?.is_empty())
    }

    /// Returns whether a file or object has this name, ignoring a URL's trailing slash. An object
    /// can share its name with a directory, and some servers then list nothing below it.
    pub fn is_file(&self) -> Result<bool, BackupError> {
        let Some(storage) = &self.storage else { return Ok(self.path.is_file()) };
        match storage.open(self.url().trim_end_matches('/')) {
            // Some servers present a directory as an empty object.
            Ok((_, len_bytes)) => Ok(len_bytes > 0),
            Err(error) => match StorageFailure::of(&error) {
                StorageFailure::Archived => Ok(true),
                // A policy for `prefix/*` does not cover `prefix` itself.
                StorageFailure::Missing | StorageFailure::Denied => Ok(false),
                _ => Err(self.failed("read")(error)),
            },
        }
    }

    /// Opens the file, and returns it with its length in bytes.
    pub fn open(&self) -> Result<(Box<dyn Read + Send>, u64), BackupError> {
        let opened = match &self.storage {
            Some(storage) => storage.open(&self.url()),
            None => File::open(&self.path).and_then(|file| {
                let len_bytes = file.metadata()?.len();
                Ok((Box::new(file) as _, len_bytes))
            }),
        };
        opened.map_err(self.failed("read"))
    }

    pub(crate) fn storage(&self) -> Option<&Arc<dyn ObjectStorage>> {
        self.storage.as_ref()
    }

    pub(crate) fn list(&self) -> Result<Vec<String>, BackupError> {
        let listed = match &self.storage {
            Some(storage) => storage.list(&self.url()),
            None => fs::read_dir(&self.path).and_then(|entries| {
                entries.map(|entry| Ok(entry?.file_name().to_string_lossy().into())).collect()
            }),
        };
        listed.map_err(self.failed("read"))
    }

    /// See [`ObjectStorage::list_from`].
    pub(crate) fn list_from(
        &self,
        prefix: &str,
        after: &str,
        count_max: usize,
    ) -> Result<Vec<String>, BackupError> {
        let Some(storage) = &self.storage else {
            return Ok(select(self.list()?, prefix, after, count_max));
        };
        storage.list_from(&self.url(), prefix, after, count_max).map_err(self.failed("read"))
    }

    pub(crate) fn read_text(&self) -> Option<String> {
        io::read_to_string(self.open().ok()?.0).ok()
    }

    /// Only objects can be exclusive. A local directory has a lock instead.
    pub(crate) fn create(&self, is_exclusive: bool) -> Result<Box<dyn Upload>, BackupError> {
        let created = match &self.storage {
            Some(storage) => storage.create(&self.url(), is_exclusive),
            None => NewFile::create(&self.path).map(|file| Box::new(file) as _),
        };
        created.map_err(self.failed("write"))
    }

    pub(crate) fn remove(&self) -> Result<(), BackupError> {
        let removed = match &self.storage {
            Some(storage) => storage.remove(&self.url()),
            None => fs::remove_file(&self.path),
        };
        removed.map_err(self.failed("remove"))
    }

    pub(crate) fn failed(&self, verb: &'static str) -> impl FnOnce(io::Error) -> BackupError {
        move |source| BackupError::io(format!("cannot {verb} {}", self.display()))(source)
    }

    fn url(&self) -> std::borrow::Cow<'_, str> {
        self.path.to_string_lossy()
    }
}

fn select(mut names: Vec<String>, prefix: &str, after: &str, count_max: usize) -> Vec<String> {
    names.retain(|name| name.starts_with(prefix) && name.as_str() > after);
    names.sort();
    names.truncate(count_max);
    names
}
