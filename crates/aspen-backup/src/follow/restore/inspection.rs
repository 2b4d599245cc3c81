//! Verification of a whole continuous backup.

use std::collections::BTreeSet;
use std::ops::RangeInclusive;
use std::path::Path;

use aspen_core::InvalidRequest;

use crate::follow::layout::branch::branches;
use crate::follow::layout::catalog::{Catalog, End};
use crate::follow::layout::destination::{Archive, archives};
use crate::follow::layout::directory::FollowDirectory;
use crate::follow::layout::separate_etcd;
use crate::follow::record::metrics;
use crate::follow::{Candidate, PastMoment};
use crate::{BackupError, Location};

/// The result of [`inspect`].
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Inspection {
    /// The spans of time that can be restored, in Unix milliseconds, the earliest first.
    pub spans_ms: Vec<RangeInclusive<u64>>,
    /// The spans that include an etcd keyspace.
    pub etcd_spans_ms: Vec<RangeInclusive<u64>>,
    /// Whether the latest restore point has the cluster's credentials.
    pub has_credentials: bool,
    /// The damaged and missing files, one sentence each.
    pub problems: Vec<String>,
    /// The backups in the directory, if there are several. The other fields cover all that are
    /// not single files.
    pub candidates: Vec<Candidate>,
    /// Whether old objects were skipped because they are in archive storage.
    pub has_archived: bool,
}

/// Reads every file in the directory of a continuous backup. It blocks while it does.
///
/// # Errors
/// If the directory cannot be read, or holds no continuous backup.
pub fn inspect(directory: &Path) -> Result<Inspection, BackupError> {
    inspect_location(&Location::local(directory))
}

/// Like [`inspect`], for any location.
///
/// # Errors
/// As [`inspect`].
pub fn inspect_location(directory: &Location) -> Result<Inspection, BackupError> {
    let (mut all, _) = archives(directory)?;
    let candidates =
        all.iter().filter(|_| all.len() > 1).map(|archive| archive.candidate.clone()).collect();
    all.retain(Archive::is_branch);
    let mut found = inspect_branch(&all.pop().map_or(directory.clone(), |last| last.location))?;
    for archive in all {
        let other = inspect_branch(&archive.location)?;
        found.spans_ms = merged([found.spans_ms, other.spans_ms].concat());
        found.etcd_spans_ms = merged([found.etcd_spans_ms, other.etcd_spans_ms].concat());
        found.problems.extend(other.problems);
        found.has_archived |= other.has_archived;
    }
    Ok(Inspection { candidates, ..found })
}

fn inspect_branch(directory: &Location) -> Result<Inspection, BackupError> {
    let mut found = inspect_chains(directory)?;
    if let Some(etcd) = separate_etcd::directory(directory)? {
        let etcd = inspect_chains(&etcd)?;
        found
            .problems
            .extend(etcd.problems.iter().map(|problem| format!("etcd keyspace: {problem}")));
        found.etcd_spans_ms = merged([found.etcd_spans_ms, etcd.spans_ms].concat());
    }
    Ok(found)
}

fn inspect_chains(directory: &Location) -> Result<Inspection, BackupError> {
    let files = FollowDirectory::new(directory);
    let (mut catalog, has_archived) = if directory.is_remote() {
        Catalog::of_all_objects(files, &PastMoment::Latest)?
    } else {
        (Catalog::open(files, &PastMoment::Latest)?, false)
    };
    let (mut etcd_spans, mut has_credentials) = (Vec::new(), None);
    let (mut spans, mut problems, mut reached) = (Vec::new(), BTreeSet::new(), BTreeSet::new());
    for base in catalog.admitted_bases() {
        if catalog.base_problem(&base).is_none() {
            let reach = catalog.reach(&base);
            let restorable = catalog.spans_ms(&reach);
            if base.header.has_etcd() {
                etcd_spans.extend(restorable.clone());
            }
            spans.extend(restorable);
            has_credentials.get_or_insert(reach.state.credentials.is_some());
            reached.extend(reach.segments);
            if let End::Broken(problem) = reach.end {
                problems.insert(problem);
            }
        }
    }
    // The changes before the oldest base are leftovers that retention no longer covers.
    let first = reached.first().copied().unwrap_or(0);
    let others = (first..catalog.segments.usable.len()).filter(|place| !reached.contains(place));
    problems.extend(others.filter_map(|place| catalog.orphaned(place)));
    let end_ms = spans.iter().map(|span| *span.end()).max().unwrap_or(0);
    // A later base must not hide that the last cuts are lost.
    let end_ms = catalog.last_cut_ms().map_or(end_ms, |cut_ms| cut_ms.min(end_ms));
    problems.extend(catalog.lost_end(end_ms));
    problems.extend(catalog.known_problems());
    if spans.is_empty() && problems.is_empty() {
        let detail = format!("{} holds no continuous backup", directory.display());
        return Err(InvalidRequest::new(detail).into());
    }
    Ok(Inspection {
        spans_ms: merged(spans),
        etcd_spans_ms: merged(etcd_spans),
        has_credentials: has_credentials == Some(true),
        problems: problems.into_iter().collect(),
        candidates: Vec::new(),
        has_archived,
    })
}

/// Returns the last moment that a continuous backup has reported as restorable, in Unix
/// milliseconds; `None` if it has reported none. It reads one small file, and blocks while it does.
pub fn last_recorded_ms(directory: &Path) -> Option<u64> {
    let directory = Location::local(directory);
    let branches = branches(&directory, &directory.list().unwrap_or_default());
    branches
        .iter()
        .rev()
        .find_map(|branch| metrics::last_time_ms(&FollowDirectory::new(&branch.path)))
}

fn merged(mut spans: Vec<RangeInclusive<u64>>) -> Vec<RangeInclusive<u64>> {
    spans.sort_by_key(|span| *span.start());
    let mut merged: Vec<RangeInclusive<u64>> = Vec::new();
    for span in spans {
        match merged.last_mut() {
            Some(last) if span.start() <= last.end() => {
                *last = *last.start()..=*last.end().max(span.end());
            }
            _ => merged.push(span),
        }
    }
    merged
}
