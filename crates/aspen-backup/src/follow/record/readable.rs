//! Checks that a restore can find and read what a backup has written. All functions block.

use std::ops::Range;

use crate::follow::BackupPlan;
use crate::follow::layout::branch::Branch;
use crate::follow::layout::directory::{BaseFile, is_fatal};
use crate::follow::layout::segment::{SegmentReader, Tail};
use crate::{BackupError, Location, StorageFailure};

/// How much of a new base is read back: enough to need a ranged request.
const READ_BACK_BYTES: u64 = 8 * 1024 * 1024;

/// Returns `None` for a damaged, missing or archived file.
pub(crate) fn unless_lost<T>(
    path: &Location,
    read: Result<T, BackupError>,
) -> Result<Option<T>, BackupError> {
    match read {
        Err(error) if !is_fatal(path, &error) => {
            tracing::debug!(%error, "skipping an unusable file");
            Ok(None)
        }
        read => read.map(Some),
    }
}

/// Reads the header of a base.
pub(crate) fn open_base(path: &Location) -> Result<BaseFile, BackupError> {
    Ok(BaseFile::read(path)?.0)
}

/// Reads the beginning of a new base.
pub(crate) fn read_back(path: &Location, len_bytes: u64) -> Result<BaseFile, BackupError> {
    let (base, mut reader) = BaseFile::read(path)?;
    let in_file = |error: BackupError| error.in_file(path);
    while reader.len_bytes() < READ_BACK_BYTES && reader.next_block().map_err(in_file)?.is_some() {}
    require_length(&base, len_bytes).map(|()| base)
}

/// Finds a base through the listings, as a restore would.
pub(crate) fn require_found(
    plan: &BackupPlan,
    branch: &Branch,
    path: &Location,
) -> Result<(), BackupError> {
    require_listed(&branch.path, path)?;
    require_newest(plan, branch)?;
    let is_parent = |parent: &&Location| plan.directory.path().parent() == Some(parent.path());
    let destination = plan.destination.as_ref().filter(is_parent);
    match destination.map_or(Ok(()), |parent| require_listed(parent, &plan.directory)) {
        // A policy may cover only the cluster's own subdirectory.
        Err(error) if error.storage_failure() == Some(StorageFailure::Denied) => Ok(()),
        listed => listed,
    }
}

/// Looks for a base and its segments. Reads the base's header and the newest upload.
pub(crate) fn check(
    branch: &Branch,
    base: &BaseFile,
    segments: Range<u64>,
) -> Result<(), BackupError> {
    require_length(&open_base(&base.path)?, base.len_bytes)?;
    let Some(last) = segments.clone().next_back() else { return Ok(()) };
    let listed = branch.segments(segments.clone())?;
    if let Some(missing) = segments.into_iter().find(|number| listed.binary_search(number).is_err())
    {
        return Err(BackupError::Damaged(format!(
            "{} is missing",
            branch.segment_path(missing).display()
        )));
    }
    let path = branch.segment_path(last);
    let mut reader = SegmentReader::reopen(&path)?;
    while path.is_remote() && reader.next_records()?.is_some() {}
    match reader.tail {
        Tail::Damaged(what) => Err(BackupError::Damaged(what).in_file(&path)),
        Tail::Clean | Tail::Torn => Ok(()),
    }
}

fn require_length(base: &BaseFile, written: u64) -> Result<(), BackupError> {
    if base.len_bytes == written {
        return Ok(());
    }
    let what = format!("it has {} bytes instead of {written}", base.len_bytes);
    Err(BackupError::Damaged(what).in_file(&base.path))
}

/// Fails if another writer has started a later branch, which a restore would prefer.
fn require_newest(plan: &BackupPlan, branch: &Branch) -> Result<(), BackupError> {
    let newest = Branch::newest(&plan.directory)?.path;
    if newest.path() == branch.path.path() {
        return Ok(());
    }
    let cause = format!("the newest branch is {}", newest.display());
    Err(branch.path.failed("continue")(StorageFailure::Conflict.error(cause)))
}

pub(crate) fn require_listed(directory: &Location, entry: &Location) -> Result<(), BackupError> {
    let name = entry.path().file_name().unwrap_or_default().to_string_lossy();
    if directory.list_from(&name, "", 1)?.iter().any(|listed| *listed == name) {
        return Ok(());
    }
    let cause = "it was written but is not listed, so a restore would miss it; check that no \
                 object has the name of one of its directories";
    Err(entry.failed("find")(StorageFailure::Permanent.error(cause)))
}
