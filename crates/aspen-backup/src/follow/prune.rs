//! Removal of bases and segments that are older than anybody wants to go back.

use super::catalog::first_segment;
use super::directory::{FollowDirectory, remove};
use crate::BackupError;

/// Removes what is needed only for moments before `oldest_ms`, in Unix milliseconds: the newest
/// intact base that is no later stays, with everything after it.
pub(crate) fn prune(directory: &FollowDirectory, oldest_ms: u64) -> Result<(), BackupError> {
    let (bases, segments) = (directory.bases()?, directory.segments()?);
    for kept in bases.usable.iter().rev().filter(|base| base.header.taken_ms <= oldest_ms) {
        let Some(first) = first_segment(&segments.usable, kept) else { continue };
        let (taken_ms, number) = (kept.header.taken_ms, segments.usable[first].number);
        let old_bases = bases.usable.iter().filter(|base| base.header.taken_ms < taken_ms);
        let unusable = bases.unusable.iter().filter(|base| base.number < taken_ms);
        let unusable = unusable.chain(segments.unusable.iter().filter(|it| it.number < number));
        let old: Vec<_> = (old_bases.map(|base| &base.path))
            .chain(unusable.map(|file| &file.path))
            .chain(segments.usable[..first].iter().map(|segment| &segment.path))
            .collect();
        if old.is_empty() {
            break;
        }
        // Unless it is intact, the older files are the only way to the moments after it.
        match kept.verify() {
            Ok(()) => return old.into_iter().try_for_each(|path| remove(path)),
            Err(error) => tracing::warn!(%error, "keeping older files in place of a damaged base"),
        }
    }
    Ok(())
}
