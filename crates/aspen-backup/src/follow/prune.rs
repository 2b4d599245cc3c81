//! Removal of bases and segments that are older than anybody wants to go back.

use super::catalog::{Catalog, first_segment};
use super::directory::FollowDirectory;
use super::segment::StoreIdentity;
use super::{PastMoment, separate_etcd};
use crate::BackupError;

/// Removes what is needed only for moments before `oldest_ms`, in Unix milliseconds: the newest
/// intact base that is no later stays, with everything after it.
pub(crate) fn prune(directory: &FollowDirectory, oldest_ms: u64) -> Result<(), BackupError> {
    let Some(last_ms) = directory.last_base_ms(oldest_ms)? else { return Ok(()) };
    let directory = directory.within(0..=last_ms);
    let (bases, segments) = (directory.bases()?, directory.segments()?);
    for kept in bases.usable.iter().rev().filter(|base| base.header.taken_ms <= oldest_ms) {
        let taken_ms = kept.header.taken_ms;
        let later = || segments.usable.partition_point(|file| file.header.begun_ms < taken_ms);
        let first = first_segment(&segments.usable, kept).or(kept.is_standalone().then(later));
        let Some(first) = first else { continue };
        let number = segments.usable.get(first).map_or(0, |segment| segment.number);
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
            Ok(()) => {
                old.into_iter().try_for_each(|path| path.remove())?;
                // An older version may have written later bases.
                let mut left = bases.usable.iter().filter(|base| base.header.taken_ms >= taken_ms);
                if left.all(|base| base.manifest.is_some()) {
                    separate_etcd::remove(directory.path())?;
                }
                break;
            }
            Err(error) => tracing::warn!(%error, "keeping older files in place of a damaged base"),
        }
    }
    Ok(())
}

/// Removes the newest chain if its base was never finished. Nothing can be restored from it, and
/// it would later look like a chain whose base was lost. Files of another store stay.
pub(crate) fn discard_unfinished(
    directory: &FollowDirectory,
    origin: StoreIdentity,
) -> Result<(), BackupError> {
    // No changes are uploaded before their base.
    if directory.path().is_remote() {
        return Ok(());
    }
    let catalog = Catalog::open(directory.clone(), &PastMoment::Latest)?;
    let (bases, segments) = (&catalog.bases, &catalog.segments.usable);
    let Some(newest) = segments.last().filter(|it| it.header.origin == origin) else {
        return Ok(());
    };
    let first = segments.iter().rposition(|it| it.header.chain != newest.header.chain);
    let first = first.map_or(0, |before| before + 1);
    let has_base = bases.usable.iter().any(|base| first_segment(segments, base) >= Some(first));
    let is_damaged = !bases.unusable.is_empty() || !catalog.segments.unusable.is_empty();
    if has_base || is_damaged || !catalog.is_unreported(first) {
        return Ok(());
    }
    segments[first..].iter().rev().try_for_each(|segment| segment.path.remove())
}
