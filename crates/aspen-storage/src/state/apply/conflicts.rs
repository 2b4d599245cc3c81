//! Read conflicts: the check that what a transaction read is unchanged.

use aspen_core::{Conflict, Key, KeyRange, ReadConflict, Rejection, Revision, runtime};

use super::transaction::Refusal;
use crate::state::{GroupState, Summary, Tables};

/// Checks conflicts in the order given; the first that fails rejects.
pub(super) fn check<T: Tables + ?Sized>(
    tables: &T,
    conflicts: &[ReadConflict],
) -> Result<(), Refusal> {
    conflicts.iter().try_for_each(|conflict| match conflict {
        ReadConflict::Key { key, expected } => check_key(tables, key, *expected),
        ReadConflict::Range { range, read_revision } => check_range(tables, range, *read_revision),
    })
}

fn check_key<T: Tables + ?Sized>(tables: &T, key: &Key, expected: Revision) -> Result<(), Refusal> {
    let latest = tables.latest_summary(key)?.filter(|summary| summary.live.is_some());
    if runtime::planted("check-on-version") && was_recreated(latest, expected) {
        return Ok(());
    }
    let actual = latest.map_or(Revision::ZERO, |summary| summary.mod_revision);
    match actual == expected {
        true => Ok(()),
        false => {
            Err(Conflict { key: key.clone(), shard: None, range: None, expected, actual }.into())
        }
    }
}

/// Whether a key was read at its first version, deleted and created again. A check that compares
/// versions alone takes it for unchanged. Only for the planted bug.
fn was_recreated(latest: Option<Summary>, expected: Revision) -> bool {
    let live = latest.and_then(|summary| summary.live);
    expected > Revision::ZERO && live.is_some_and(|(version, _)| version == 1)
}

/// Checks that every change after a revision is known. Below the horizon deletions are forgotten,
/// so a change could go unseen: that is a rejection of its own, not "no conflict".
pub(super) fn check_known_since(group: &GroupState, requested: Revision) -> Result<(), Rejection> {
    let (horizon, current) = (group.horizon, group.revision);
    match requested {
        _ if requested < horizon => Err(Rejection::Compacted { requested, horizon }),
        _ if requested > current => Err(Rejection::FutureRevision { requested, current }),
        _ => Ok(()),
    }
}

fn check_range<T: Tables + ?Sized>(
    tables: &T,
    range: &KeyRange,
    requested: Revision,
) -> Result<(), Refusal> {
    check_known_since(tables.group(), requested)?;
    if runtime::planted("no-range-check") {
        return Ok(());
    }
    match tables.changed_after(range, requested)? {
        None => Ok(()),
        Some((key, actual)) => {
            let (range, expected) = (Some(range.clone()), requested);
            Err(Conflict { key, shard: None, range, expected, actual }.into())
        }
    }
}
