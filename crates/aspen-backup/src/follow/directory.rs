//! The directory of a continuous backup.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::{DirBuilder, File, OpenOptions};
use std::io::{self, Read};
use std::ops::{Range, RangeInclusive};
use std::os::unix::fs::{DirBuilderExt, OpenOptionsExt};

use aspen_core::InvalidRequest;
use rustix::fs::{FlockOperation, flock};

use super::segment::{SegmentHeader, SegmentReader};
use crate::file::sync_parent;
use crate::{BackupError, BackupHeader, BackupReader, Location, Manifest};

/// How long before a base's time the segment with its first changes may end, in milliseconds.
const BASE_LEAD_MS: u64 = 60_000;

type BaseReader = BackupReader<Box<dyn Read + Send>>;

/// A base with its place.
#[derive(Clone, Debug)]
pub(crate) struct BaseFile {
    pub(crate) path: Location,
    pub(crate) header: BackupHeader,
    pub(crate) manifest: Option<Manifest>,
    pub(crate) len_bytes: u64,
}

impl BaseFile {
    pub(crate) fn open(&self) -> Result<BaseReader, BackupError> {
        Ok(open_base(&self.path)?.0)
    }

    /// Returns whether it is a periodic backup, which no segment continues.
    pub(crate) fn is_standalone(&self) -> bool {
        self.manifest.as_ref().is_some_and(|manifest| !manifest.is_followed)
    }

    /// Reads the whole file.
    pub(crate) fn verify(&self) -> Result<(), BackupError> {
        self.open()?.verify().map(drop).map_err(|error| error.in_file(&self.path))
    }
}

fn open_base(path: &Location) -> Result<(BaseReader, u64), BackupError> {
    let (file, len_bytes) = path.open()?;
    Ok((BackupReader::open(file).map_err(|error| error.in_file(path))?, len_bytes))
}

/// A file whose header cannot be used.
#[derive(Clone, Debug)]
pub(crate) struct UnusableFile {
    pub(crate) path: Location,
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
        files: Vec<(u64, Location)>,
        mut open: impl FnMut(u64, &Location) -> Result<Option<F>, BackupError>,
    ) -> Result<Self, BackupError> {
        let mut listing = Self { usable: Vec::new(), unusable: Vec::new() };
        for (number, path) in files {
            let (problem, is_stub) = match open(number, &path) {
                Ok(Some(file)) => {
                    listing.usable.push(file);
                    continue;
                }
                Ok(None) => (format!("{}: its header is truncated", path.display()), true),
                Err(error) if path.is_remote() && is_denied(&error) => return Err(error),
                Err(error) => (error.detail(), false),
            };
            listing.unusable.push(UnusableFile { path, number, problem, is_stub });
        }
        Ok(listing)
    }
}

fn is_denied(error: &BackupError) -> bool {
    let BackupError::Io { source, .. } = error else { return false };
    source.kind() == io::ErrorKind::PermissionDenied
}

/// A segment with its place.
#[derive(Clone, Debug)]
pub(crate) struct SegmentFile {
    pub(crate) path: Location,
    pub(crate) number: u64,
    pub(crate) header: SegmentHeader,
}

/// The files of a continuous backup.
#[derive(Clone, Debug)]
pub(crate) struct FollowDirectory {
    path: Location,
    /// The times for which files are listed, in Unix milliseconds, if not all.
    window_ms: Option<RangeInclusive<u64>>,
}

impl FollowDirectory {
    pub(crate) fn new(path: &Location) -> Self {
        Self { path: path.clone(), window_ms: None }
    }

    /// In object storage, where each header costs a request, hides the files of other times.
    pub(crate) fn within(&self, window_ms: RangeInclusive<u64>) -> Self {
        Self { path: self.path.clone(), window_ms: self.path.is_remote().then_some(window_ms) }
    }

    /// Like [`Self::within`], from the last base before a time up to that time.
    pub(crate) fn near(&self, time_ms: u64) -> Result<Self, BackupError> {
        Ok(self.within(self.last_base_ms(time_ms)?.unwrap_or(0)..=time_ms))
    }

    /// Returns the time of the last base that is no later than `time_ms`.
    pub(crate) fn last_base_ms(&self, time_ms: u64) -> Result<Option<u64>, BackupError> {
        let bases = self.files("base-", ".aspen")?;
        Ok(bases.iter().map(|(taken_ms, _)| *taken_ms).rfind(|taken_ms| *taken_ms <= time_ms))
    }

    /// Returns a number that no segment has had, whether it is usable or not.
    pub(crate) fn next_number(&self) -> Result<u64, BackupError> {
        Ok(self.segment_files()?.last().map_or(1, |(last, _)| last.saturating_add(1)))
    }

    pub(crate) fn path(&self) -> &Location {
        &self.path
    }

    /// Creates the directory if need be, and locks it as long as the file is open. Object storage
    /// has no locks; there, only one writer can create each segment.
    pub(crate) fn lock(&self) -> Result<Option<File>, BackupError> {
        if self.path.is_remote() {
            return Ok(None);
        }
        let path = self.path.path();
        let failed = || BackupError::io(format!("cannot write to {}", self.path.display()));
        DirBuilder::new().recursive(true).mode(0o700).create(path).map_err(failed())?;
        // Any of its ancestors may be new. Those that cannot be opened were not created here.
        let absolute = std::path::absolute(path).map_err(failed())?;
        for directory in absolute.ancestors().filter(|it| it.parent().is_some()) {
            match sync_parent(directory) {
                Err(error) if error.kind() == io::ErrorKind::PermissionDenied => break,
                Err(error) if error.kind() == io::ErrorKind::InvalidInput => break,
                synced => synced.map_err(failed())?,
            }
        }
        let mut options = OpenOptions::new();
        options.create(true).truncate(false).write(true).mode(0o600);
        let lock = options.open(path.join("lock")).map_err(failed())?;
        flock(&lock, FlockOperation::NonBlockingLockExclusive).map_err(|_| {
            let detail =
                format!("another process is writing the backup in {}", self.path.display());
            InvalidRequest::new(detail)
        })?;
        self.remove_partial_files()?;
        Ok(Some(lock))
    }

    /// Removes the files that killed runs have left unfinished.
    fn remove_partial_files(&self) -> Result<(), BackupError> {
        for beginning in ["base-", "changes-"] {
            self.files(beginning, ".partial")?.iter().try_for_each(|(_, path)| path.remove())?;
        }
        Ok(())
    }

    /// Returns the first of a base and its segments that is not in the directory.
    pub(crate) fn find_missing(
        &self,
        base: Location,
        segments: Range<u64>,
    ) -> Result<Option<Location>, BackupError> {
        let found: BTreeSet<_> =
            self.path.list()?.iter().map(|name| self.path.path().join(name)).collect();
        let mut needed = [base].into_iter().chain(segments.map(|number| self.segment_path(number)));
        Ok(needed.find(|file| !found.contains(file.path())))
    }

    /// Where a base goes.
    pub(crate) fn base_path(&self, header: &BackupHeader) -> Location {
        let id = data_encoding::HEXLOWER.encode(&header.id[..4]);
        self.path.join(format!("base-{:014}-{id}.aspen", header.taken_ms))
    }

    /// Where a segment goes.
    pub(crate) fn segment_path(&self, number: u64) -> Location {
        self.path.join(format!("changes-{number:012}.aspen"))
    }

    /// Lists the bases, the oldest first.
    pub(crate) fn bases(&self) -> Result<Listing<BaseFile>, BackupError> {
        let mut files = self.files("base-", ".aspen")?;
        if let Some(window_ms) = &self.window_ms {
            files.retain(|(taken_ms, _)| window_ms.contains(taken_ms));
        }
        Listing::of(files, |_, path| {
            let (reader, len_bytes) = open_base(path)?;
            let (header, manifest) = (reader.header().clone(), reader.manifest().cloned());
            Ok(Some(BaseFile { header, manifest, len_bytes, path: path.clone() }))
        })
    }

    /// Lists the segments. A copy of an earlier one is unusable.
    pub(crate) fn segments(&self) -> Result<Listing<SegmentFile>, BackupError> {
        let mut files = self.segment_files()?;
        if let Some(window_ms) = &self.window_ms {
            narrow(&mut files, window_ms);
        }
        let mut seen = BTreeMap::new();
        Listing::of(files, |number, path| {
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
        })
    }

    fn segment_files(&self) -> Result<Vec<(u64, Location)>, BackupError> {
        let mut files = self.files("changes-", ".aspen")?;
        files.retain(|(number, file)| file.path() == self.segment_path(*number).path());
        Ok(files)
    }

    /// The files whose names are `beginning`, a number, anything and `end`, with that number.
    fn files(&self, beginning: &str, end: &str) -> Result<Vec<(u64, Location)>, BackupError> {
        let mut found = Vec::new();
        for name in self.path.list()? {
            let rest = name.strip_prefix(beginning).filter(|_| name.ends_with(end));
            let digits = rest.and_then(|rest| rest.split(|c: char| !c.is_ascii_digit()).next());
            if let Some(number) = digits.and_then(|digits| digits.parse().ok()) {
                found.push((number, name));
            }
        }
        found.sort();
        Ok(found.into_iter().map(|(number, name)| (number, self.path.join(name))).collect())
    }
}

/// Keeps the segments of a time span and one more on each side. Unreadable ones widen the result.
fn narrow(files: &mut Vec<(u64, Location)>, window_ms: &RangeInclusive<u64>) {
    let begun_ms = |file: &Location| Some(SegmentReader::open(file).ok()??.header.begun_ms);
    let end = files.partition_point(|(_, file)| begun_ms(file) <= Some(*window_ms.end()));
    files.truncate(end + 1);
    let first_ms = window_ms.start().saturating_sub(BASE_LEAD_MS);
    let start = files.partition_point(|(_, file)| begun_ms(file).is_some_and(|at| at < first_ms));
    files.drain(..start.saturating_sub(1));
}
