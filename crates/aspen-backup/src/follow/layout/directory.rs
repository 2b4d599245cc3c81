//! The directory of a continuous backup.

use std::collections::BTreeMap;
use std::fs::{DirBuilder, File, OpenOptions};
use std::io::{self, Read};
use std::ops::RangeInclusive;
use std::os::unix::fs::{DirBuilderExt, MetadataExt, OpenOptionsExt};

use aspen_core::InvalidRequest;
use rustix::fs::{FlockOperation, flock};

use super::branch::{first_segment_in, segment_name};
use super::segment::{Revisions, SegmentHeader, SegmentReader};
use crate::file::sync_parent;
use crate::{BackupError, BackupHeader, BackupReader, Location, Manifest, StorageFailure};

/// How long before a base's time the segment with its first changes may end, in milliseconds.
const BASE_LEAD_MS: u64 = 60_000;

pub(crate) type BaseReader = BackupReader<Box<dyn Read + Send>>;

/// A base with its place.
#[derive(Clone, Debug)]
pub(crate) struct BaseFile {
    pub(crate) path: Location,
    pub(crate) header: BackupHeader,
    pub(crate) manifest: Option<Manifest>,
    pub(crate) len_bytes: u64,
}

impl BaseFile {
    /// Reads the header, and returns the reader of the rest too.
    pub(crate) fn read(path: &Location) -> Result<(Self, BaseReader), BackupError> {
        let (file, len_bytes) = path.open()?;
        let reader = BackupReader::open(file).map_err(|error| error.in_file(path))?;
        let (header, manifest) = (reader.header().clone(), reader.manifest().cloned());
        Ok((Self { header, manifest, len_bytes, path: path.clone() }, reader))
    }

    pub(crate) fn open(&self) -> Result<BaseReader, BackupError> {
        Ok(Self::read(&self.path)?.1)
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

/// Returns the first segment that a base needs, if its name says so.
pub(crate) fn first_segment_of(base: &Location) -> Option<u64> {
    first_segment_in(base.path().file_name()?.to_str()?)
}

/// A file whose header cannot be used.
#[derive(Clone, Debug)]
pub(crate) struct UnusableFile {
    /// The number in its name: that of a segment, or the time of a base.
    pub(crate) number: u64,
    /// What is wrong, with the file's name.
    pub(crate) problem: String,
    /// Whether it is cut off before the end of its header, and so holds no data.
    pub(crate) is_stub: bool,
    pub(crate) is_archived: bool,
}

/// The bases or the segments of a directory, in the order of their names.
pub(crate) struct Listing<F> {
    pub(crate) usable: Vec<F>,
    pub(crate) unusable: Vec<UnusableFile>,
}

impl<F> Listing<F> {
    pub(crate) fn new() -> Self {
        Self { usable: Vec::new(), unusable: Vec::new() }
    }

    /// Adds the result of opening a file, which is `None` for a stub.
    pub(crate) fn add(
        &mut self,
        number: u64,
        path: &Location,
        opened: Result<Option<F>, BackupError>,
    ) -> Result<(), BackupError> {
        let (problem, is_stub, is_archived) = match opened {
            Ok(Some(file)) => {
                self.usable.push(file);
                return Ok(());
            }
            Ok(None) => (format!("{}: its header is truncated", path.display()), true, false),
            Err(error) if is_fatal(path, &error) => return Err(error),
            Err(error) => (error.detail(), false, is_archived(&error)),
        };
        self.unusable.push(UnusableFile { number, problem, is_stub, is_archived });
        Ok(())
    }
}

/// Returns whether an error is the storage's, so that trying other objects would only delay it.
pub(crate) fn is_fatal(path: &Location, error: &BackupError) -> bool {
    use StorageFailure::{Archived, Missing};
    path.is_remote() && !matches!(error.storage_failure(), None | Some(Archived | Missing))
}

/// Returns whether `path` no longer leads to the open file. Fails if its directory is gone.
pub(crate) fn is_replaced(file: &File, path: &Location) -> io::Result<bool> {
    let (own, path) = (file.metadata()?, path.path());
    match path.metadata() {
        Ok(found) => Ok((found.dev(), found.ino()) != (own.dev(), own.ino())),
        Err(error) if error.kind() == io::ErrorKind::NotFound => {
            path.with_file_name(".").metadata().map(|_| true)
        }
        Err(error) => Err(error),
    }
}

pub(crate) fn is_archived(error: &BackupError) -> bool {
    error.storage_failure() == Some(StorageFailure::Archived)
}

/// The headers of the segments so far, which reveal a copy of an earlier one.
#[derive(Default)]
pub(crate) struct SeenSegments(BTreeMap<([u8; 16], u64, Revisions), Location>);

impl SeenSegments {
    pub(crate) fn add(
        &mut self,
        number: u64,
        path: &Location,
        header: SegmentHeader,
    ) -> Result<SegmentFile, BackupError> {
        let identity = (header.chain, header.begun_ms, header.revisions.clone());
        let first = self.0.entry(identity).or_insert_with(|| path.clone());
        if first.path() != path.path() {
            let copy = format!("it is a copy of {}", first.display());
            return Err(BackupError::Damaged(copy).in_file(path));
        }
        Ok(SegmentFile { path: path.clone(), number, header })
    }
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
    /// The times for which segments are listed, in Unix milliseconds, if not all.
    window_ms: Option<RangeInclusive<u64>>,
}

impl FollowDirectory {
    pub(crate) fn new(path: &Location) -> Self {
        Self { path: path.clone(), window_ms: None }
    }

    /// In object storage, where each header costs a request, hides the segments of other times.
    pub(crate) fn within(&self, window_ms: RangeInclusive<u64>) -> Self {
        Self { path: self.path.clone(), window_ms: self.path.is_remote().then_some(window_ms) }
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

    /// Takes the lock again if its file has been replaced.
    pub(crate) fn renew_lock(&self, lock: File) -> Result<Option<File>, BackupError> {
        let path = self.path.join("lock");
        if is_replaced(&lock, &path).map_err(path.failed("find"))? {
            self.lock()
        } else {
            Ok(Some(lock))
        }
    }

    /// Removes the files that killed runs have left unfinished.
    fn remove_partial_files(&self) -> Result<(), BackupError> {
        for beginning in ["base-", "changes-"] {
            self.files(beginning, ".partial")?.iter().try_for_each(|(_, path)| path.remove())?;
        }
        Ok(())
    }

    /// Where a segment goes.
    pub(crate) fn segment_path(&self, number: u64) -> Location {
        self.path.join(segment_name(number))
    }

    /// Lists the bases, the oldest first.
    pub(crate) fn bases(&self) -> Result<Listing<BaseFile>, BackupError> {
        let mut bases = Listing::new();
        for (number, path) in self.base_files()? {
            bases.add(number, &path, BaseFile::read(&path).map(|(base, _)| Some(base)))?;
        }
        Ok(bases)
    }

    /// Returns the bases with the times in their names, the oldest first.
    pub(crate) fn base_files(&self) -> Result<Vec<(u64, Location)>, BackupError> {
        self.files("base-", ".aspen")
    }

    /// Lists the segments. A copy of an earlier one is unusable.
    pub(crate) fn segments(&self) -> Result<Listing<SegmentFile>, BackupError> {
        let mut files = self.segment_files(0)?;
        if let Some(window_ms) = &self.window_ms {
            narrow(&mut files, window_ms)?;
        }
        let (mut segments, mut seen) = (Listing::new(), SeenSegments::default());
        for (number, path) in files {
            let add = |reader: SegmentReader| seen.add(number, &path, reader.header);
            let opened = SegmentReader::open(&path).and_then(|reader| reader.map(add).transpose());
            segments.add(number, &path, opened)?;
        }
        Ok(segments)
    }

    /// Returns the segments from a number on.
    pub(crate) fn segment_files(&self, first: u64) -> Result<Vec<(u64, Location)>, BackupError> {
        let names = self.path.list_from("changes-", &format!("changes-{first:012}"), usize::MAX)?;
        let mut files = self.numbered(&names, "changes-", ".aspen");
        files.retain(|(number, file)| file.path() == self.segment_path(*number).path());
        Ok(files)
    }

    fn files(&self, beginning: &str, end: &str) -> Result<Vec<(u64, Location)>, BackupError> {
        Ok(self.numbered(&self.path.list_from(beginning, "", usize::MAX)?, beginning, end))
    }

    /// The files whose names are `beginning`, a number, anything and `end`, with that number.
    pub(crate) fn numbered(
        &self,
        names: &[String],
        beginning: &str,
        end: &str,
    ) -> Vec<(u64, Location)> {
        let mut found = Vec::new();
        for name in names {
            let rest = name.strip_prefix(beginning).filter(|_| name.ends_with(end));
            let digits = rest.and_then(|rest| rest.split(|c: char| !c.is_ascii_digit()).next());
            if let Some(number) = digits.and_then(|digits| digits.parse().ok()) {
                found.push((number, name));
            }
        }
        found.sort();
        found.into_iter().map(|(number, name)| (number, self.path.join(name))).collect()
    }
}

/// Keeps the segments of a time span and one more on each side. Archived ones count as earlier, and
/// damaged ones widen the result. Returns the readers that it has opened, by number.
pub(crate) fn narrow(
    files: &mut Vec<(u64, Location)>,
    window_ms: &RangeInclusive<u64>,
) -> Result<BTreeMap<u64, SegmentReader>, BackupError> {
    let (mut readers, mut failure) = (BTreeMap::<u64, SegmentReader>::new(), None);
    let mut begun_ms = |(number, file): &(u64, Location)| {
        if failure.is_none() && !readers.contains_key(number) {
            match SegmentReader::open(file) {
                Ok(reader) => readers.extend(reader.map(|reader| (*number, reader))),
                Err(error) if is_archived(&error) => return Some(0),
                Err(error) => failure = is_fatal(file, &error).then_some(error),
            }
        }
        readers.get(number).map(|reader| reader.header.begun_ms)
    };
    if *window_ms.end() < u64::MAX {
        files.truncate(files.partition_point(|file| begun_ms(file) <= Some(*window_ms.end())) + 1);
    }
    let first_ms = window_ms.start().saturating_sub(BASE_LEAD_MS);
    let start = files.partition_point(|file| begun_ms(file).is_some_and(|at| at < first_ms));
    files.drain(..start.saturating_sub(1));
    failure.map_or(Ok(readers), Err)
}
