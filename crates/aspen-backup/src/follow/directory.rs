//! The directory of a continuous backup.

use std::collections::BTreeMap;
use std::fs::{self, DirBuilder, File, OpenOptions};
use std::io;
use std::os::unix::fs::{DirBuilderExt, OpenOptionsExt};
use std::path::{Path, PathBuf};

use aspen_core::InvalidRequest;
use rustix::fs::{FlockOperation, flock};

use super::segment::{SegmentHeader, SegmentReader};
use crate::file::sync_parent;
use crate::{BackupError, BackupHeader, BackupReader};

/// A base with its place.
#[derive(Clone, Debug)]
pub(crate) struct BaseFile {
    pub(crate) path: PathBuf,
    pub(crate) header: BackupHeader,
}

impl BaseFile {
    pub(crate) fn open(&self) -> Result<BackupReader<File>, BackupError> {
        open_base(&self.path)
    }

    /// Reads the whole file.
    pub(crate) fn verify(&self) -> Result<(), BackupError> {
        self.open()?.verify().map(drop).map_err(|error| error.in_file(&self.path))
    }
}

fn open_base(path: &Path) -> Result<BackupReader<File>, BackupError> {
    let failed = BackupError::io(format!("cannot read {}", path.display()));
    BackupReader::open(File::open(path).map_err(failed)?).map_err(|error| error.in_file(path))
}

/// A file whose header cannot be used.
#[derive(Clone, Debug)]
pub(crate) struct UnusableFile {
    pub(crate) path: PathBuf,
    /// The number in its name: that of a segment, or the time of a base.
    pub(crate) number: u64,
    /// What is wrong, with the file's name.
    pub(crate) problem: String,
    /// Whether it is cut off before the end of its header, and so holds no data.
    pub(crate) is_stub: bool,
}

/// The bases or the segments of a directory, in the order of their names.
pub(crate) struct Listing<F> {
    pub(crate) usable: Vec<F>,
    pub(crate) unusable: Vec<UnusableFile>,
}

impl<F> Listing<F> {
    /// Sorts files by the result of `open`, which is `None` for a stub.
    fn of(
        files: Vec<(u64, PathBuf)>,
        mut open: impl FnMut(u64, &Path) -> Result<Option<F>, BackupError>,
    ) -> Self {
        let mut listing = Self { usable: Vec::new(), unusable: Vec::new() };
        for (number, path) in files {
            let (problem, is_stub) = match open(number, &path) {
                Ok(Some(file)) => {
                    listing.usable.push(file);
                    continue;
                }
                Ok(None) => (format!("{}: its header is truncated", path.display()), true),
                Err(error) => (error.detail(), false),
            };
            listing.unusable.push(UnusableFile { path, number, problem, is_stub });
        }
        listing
    }
}

impl Listing<SegmentFile> {
    /// Returns a number that no segment has had, whether it is usable or not.
    pub(crate) fn next_number(&self) -> u64 {
        let last = self.usable.last().map(|file| file.number);
        last.max(self.unusable.last().map(|file| file.number))
            .map_or(1, |last| last.saturating_add(1))
    }
}

/// A segment with its place.
#[derive(Clone, Debug)]
pub(crate) struct SegmentFile {
    pub(crate) path: PathBuf,
    pub(crate) number: u64,
    pub(crate) header: SegmentHeader,
}

/// The files of a continuous backup.
#[derive(Clone, Debug)]
pub(crate) struct FollowDirectory {
    path: PathBuf,
}

impl FollowDirectory {
    pub(crate) fn new(path: &Path) -> Self {
        Self { path: path.to_owned() }
    }

    pub(crate) fn path(&self) -> &Path {
        &self.path
    }

    /// Creates the directory if need be, and locks it as long as the file is open.
    pub(crate) fn lock(&self) -> Result<File, BackupError> {
        let failed = || BackupError::io(format!("cannot write to {}", self.path.display()));
        DirBuilder::new().recursive(true).mode(0o700).create(&self.path).map_err(failed())?;
        // Any of its ancestors may be new. Those that cannot be opened were not created here.
        let absolute = std::path::absolute(&self.path).map_err(failed())?;
        for directory in absolute.ancestors().filter(|it| it.parent().is_some()) {
            match sync_parent(directory) {
                Err(error) if error.kind() == io::ErrorKind::PermissionDenied => break,
                Err(error) if error.kind() == io::ErrorKind::InvalidInput => break,
                synced => synced.map_err(failed())?,
            }
        }
        let mut options = OpenOptions::new();
        options.create(true).truncate(false).write(true).mode(0o600);
        let lock = options.open(self.path.join("lock")).map_err(failed())?;
        flock(&lock, FlockOperation::NonBlockingLockExclusive).map_err(|_| {
            let detail =
                format!("another process is writing the backup in {}", self.path.display());
            InvalidRequest::new(detail)
        })?;
        self.remove_partial_files()?;
        Ok(lock)
    }

    /// Removes the files that killed runs have left unfinished.
    fn remove_partial_files(&self) -> Result<(), BackupError> {
        for beginning in ["base-", "changes-"] {
            self.files(beginning, ".partial")?.iter().try_for_each(|(_, path)| remove(path))?;
        }
        Ok(())
    }

    /// Where a base goes.
    pub(crate) fn base_path(&self, header: &BackupHeader) -> PathBuf {
        let id = data_encoding::HEXLOWER.encode(&header.id[..4]);
        self.path.join(format!("base-{:014}-{id}.aspen", header.taken_ms))
    }

    /// Where a segment goes.
    pub(crate) fn segment_path(&self, number: u64) -> PathBuf {
        self.path.join(format!("changes-{number:012}.aspen"))
    }

    /// Lists the bases, the oldest first.
    pub(crate) fn bases(&self) -> Result<Listing<BaseFile>, BackupError> {
        Ok(Listing::of(self.files("base-", ".aspen")?, |_, path| {
            Ok(Some(BaseFile { header: open_base(path)?.header().clone(), path: path.to_owned() }))
        }))
    }

    /// Lists the segments. A copy of an earlier one is unusable.
    pub(crate) fn segments(&self) -> Result<Listing<SegmentFile>, BackupError> {
        let mut files = self.files("changes-", ".aspen")?;
        files.retain(|(number, path)| *path == self.segment_path(*number));
        let mut seen = BTreeMap::new();
        Ok(Listing::of(files, |number, path| {
            let Some(header) = SegmentReader::open(path)?.map(|reader| reader.header) else {
                return Ok(None);
            };
            let identity = (header.chain, header.begun_ms, header.revisions.clone());
            let first = *seen.entry(identity).or_insert(number);
            if first != number {
                let copy = format!("it is a copy of {}", self.segment_path(first).display());
                return Err(BackupError::Damaged(copy).in_file(path));
            }
            Ok(Some(SegmentFile { path: path.to_owned(), number, header }))
        }))
    }

    /// The files whose names are `beginning`, a number, anything and `end`, with that number.
    fn files(&self, beginning: &str, end: &str) -> Result<Vec<(u64, PathBuf)>, BackupError> {
        let failed = || BackupError::io(format!("cannot read {}", self.path.display()));
        let mut found = Vec::new();
        for entry in fs::read_dir(&self.path).map_err(failed())? {
            let path = entry.map_err(failed())?.path();
            let name = path.file_name().unwrap_or_default().to_string_lossy();
            let rest = name.strip_prefix(beginning).filter(|_| name.ends_with(end));
            let digits = rest.and_then(|rest| rest.split(|c: char| !c.is_ascii_digit()).next());
            if let Some(number) = digits.and_then(|digits| digits.parse().ok()) {
                found.push((number, path));
            }
        }
        found.sort();
        Ok(found)
    }
}

pub(crate) fn remove(path: &Path) -> Result<(), BackupError> {
    fs::remove_file(path).map_err(BackupError::io(format!("cannot remove {}", path.display())))
}
