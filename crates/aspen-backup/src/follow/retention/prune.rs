//! Removal of bases and segments that are older than anybody wants to go back.

use crate::follow::layout::branch::{BaseName, Branch};
use crate::follow::layout::catalog::{Catalog, first_segment};
use crate::follow::layout::directory::{FollowDirectory, is_archived, is_fatal};
use crate::follow::layout::segment::StoreIdentity;
use crate::follow::layout::separate_etcd;
use crate::follow::layout::tip::{Tip, search_first_segment};
use crate::follow::record::ancestry::is_behind;
use crate::follow::record::metrics;
use crate::follow::record::readable::{open_base, unless_lost};
use crate::follow::{BackupPlan, PastMoment, in_background};
use crate::{BackupError, Location, StorageFailure};

type BranchBases = Vec<(Branch, Vec<BaseName>)>;

/// Keeps the newest intact base that is at least `keep_ms` old, with everything written after it.
/// An abandoned branch therefore stays until its successor is that old.
pub(crate) async fn prune(plan: &BackupPlan, keep_ms: u64) -> Result<(), BackupError> {
    let directory = plan.directory.clone();
    let branches = in_background(move || list(&directory)).await?;
    let expired = plan.state.ages.lock().expired(&branches, keep_ms, plan.base_every_ms);
    let owned = plan.clone();
    let old = in_background(move || obsolete_files(&owned, &branches, expired)).await?;
    let has_leftovers = !old.is_empty() && !plan.directory.is_remote();
    // One task per file, so that a stop does not wait for the rest.
    for file in old {
        let Err(error) = in_background(move || file.remove()).await else { continue };
        match error.storage_failure() {
            Some(StorageFailure::Missing) => {}
            // The remaining files are newer, or are needed with this one.
            Some(StorageFailure::Locked) => {
                tracing::info!(%error, "keeping old backups until their lock expires");
                return Ok(());
            }
            _ => return Err(error),
        }
    }
    if has_leftovers {
        let directory = plan.directory.clone();
        in_background(move || remove_leftovers(&directory)).await?;
    }
    Ok(())
}

fn list(directory: &Location) -> Result<BranchBases, BackupError> {
    let with_bases = |branch: Branch| branch.bases().map(|bases| (branch, bases));
    Branch::all(directory)?.into_iter().map(with_bases).collect()
}

/// Returns the files before the first intact one of the `expired` bases, the oldest first.
fn obsolete_files(
    plan: &BackupPlan,
    branches: &BranchBases,
    expired: Vec<(usize, usize)>,
) -> Result<Vec<Location>, BackupError> {
    for (index, place) in expired {
        let (branch, bases) = &branches[index];
        let kept = &bases[place];
        let Some(first) = first_needed_segment(branch, kept)? else { continue };
        let mut old = Vec::new();
        for (number, (earlier, bases)) in branches[..index].iter().enumerate() {
            let is_continued =
                branches[number..index].iter().all(|(branch, _)| branch.is_continued);
            // The branches after it stay too, because their names record the forks.
            if has_later_state(earlier, bases, kept, is_continued)? {
                break;
            }
            old.extend(files_before(earlier, bases, u64::MAX)?);
            let report = earlier.path.list_from(metrics::FILE, "", 1)?;
            old.extend(
                report
                    .first()
                    .filter(|name| *name == metrics::FILE)
                    .map(|name| earlier.path.join(name)),
            );
        }
        old.extend(files_before(branch, &bases[..place], first)?);
        if old.is_empty() {
            break;
        }
        // Unless it is intact, the older files are the only way to the moments after it.
        let verified = match verify(plan, &kept.path) {
            Err(error) if is_archived(&error) => {
                let newest = branches.iter().rev().find_map(|(_, bases)| bases.last());
                verify(plan, &newest.unwrap_or(kept).path)
            }
            verified => verified,
        };
        match verified {
            Err(error) if !is_fatal(&kept.path, &error) => {
                tracing::warn!(%error, "keeping older files in place of a damaged base");
            }
            verified => return verified.map(|()| old),
        }
    }
    Ok(Vec::new())
}

/// Returns whether an earlier branch may hold a state after the base `kept`. Versions up to 0.1.3
/// always write to the first branch.
fn has_later_state(
    earlier: &Branch,
    bases: &[BaseName],
    kept: &BaseName,
    is_continued: bool,
) -> Result<bool, BackupError> {
    let revisions_of = |name: &BaseName| {
        unless_lost(&name.path, open_base(&name.path).map(|base| base.header.revisions))
    };
    let mut states = Vec::new();
    for base in bases {
        states.push((base.taken_ms, revisions_of(base)?));
    }
    if !bases.is_empty()
        && let Some(end) = Tip::read(earlier)?.chain
    {
        states.push((end.time_ms(), Some(end.position)));
    }
    let kept_revisions = if states.is_empty() { None } else { revisions_of(kept)? };
    Ok(states.iter().any(|(time_ms, revisions)| {
        let has_later_time = *time_ms > kept.taken_ms;
        // Revisions expose a wrong clock, but a rollback also leaves higher ones behind.
        kept_revisions.as_ref().zip(revisions.as_ref()).map_or(has_later_time, |(kept, other)| {
            is_behind(kept, other) && (is_continued || has_later_time)
        })
    }))
}

/// Returns `None` if the changes after the base are missing.
fn first_needed_segment(branch: &Branch, name: &BaseName) -> Result<Option<u64>, BackupError> {
    if name.first_segment.is_some() {
        return Ok(name.first_segment);
    }
    match unless_lost(&name.path, open_base(&name.path))? {
        Some(base) if !branch.path.list_from("changes-", "", 1)?.is_empty() => {
            search_first_segment(branch, &base)
        }
        _ => Ok(Some(0)),
    }
}

/// Puts each base before its segments, so that an interruption leaves the other bases usable.
fn files_before(
    branch: &Branch,
    bases: &[BaseName],
    segments_end: u64,
) -> Result<Vec<Location>, BackupError> {
    let bases = bases.iter().map(|base| (base.first_segment.unwrap_or(0), base.path.clone()));
    let segments = branch.segments(0..segments_end)?.into_iter();
    let mut files: Vec<_> =
        bases.chain(segments.map(|number| (number, branch.segment_path(number)))).collect();
    files.sort_by_key(|(number, _)| *number);
    Ok(files.into_iter().map(|(_, file)| file).collect())
}

/// Downloads an object only once, however often the removal of older ones is refused.
fn verify(plan: &BackupPlan, path: &Location) -> Result<(), BackupError> {
    let base = open_base(path)?;
    let identity = Some((base.header.id, base.len_bytes));
    if !path.is_remote() || *plan.state.verified_base.lock() != identity {
        base.verify()?;
        *plan.state.verified_base.lock() = identity;
    }
    Ok(())
}

/// Removes the local directories that no base needs any more.
fn remove_leftovers(directory: &Location) -> Result<(), BackupError> {
    let branches = list(directory)?;
    let emptied = branches.iter().take_while(|(_, bases)| bases.is_empty());
    for (branch, _) in emptied.filter(|(branch, _)| branch.is_subdirectory()) {
        // A directory with unknown files stays.
        let _ = branch.path.join("lock").remove();
        let _ = std::fs::remove_dir(branch.path.path());
    }
    // An older version may have written later bases.
    let left = branches.iter().take(1).flat_map(|(_, bases)| bases);
    if left.filter_map(|name| open_base(&name.path).ok()).all(|base| base.manifest.is_some()) {
        separate_etcd::remove(directory)?;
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
