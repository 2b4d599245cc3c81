//! Everything that a destination holds: clusters, their branches, and single backups.

use super::branch::branches;
use super::directory::{BaseFile, FollowDirectory, first_segment_of, is_fatal};
use super::segment::{ChangeRecord, Revisions, SegmentReader, includes};
use crate::follow::record::metrics;
use crate::follow::record::plan::CLUSTER_PREFIX;
use crate::follow::record::readable::{open_base, unless_lost};
use crate::{BackupError, Location};

/// How many names one request to object storage returns.
const NAMES_PER_PAGE: usize = 1_000;

/// How many of the single backups that are named after their time are read, the newest first.
const DATED_FILES_MAX: usize = 8;

/// How many of the newest segments are searched for a cut. The last ones may have none.
const LAST_SEGMENTS_MAX: usize = 3;

/// One of the backups in a destination: a branch of a cluster's history, or a single file.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Candidate {
    /// The name by which [`RestoreRequest::branch`](crate::RestoreRequest::branch) chooses it.
    pub name: String,
    /// The time of its first restore point, in Unix milliseconds.
    pub first_ms: u64,
    /// The time of its last one.
    pub last_ms: u64,
}

/// A candidate with its files and its ancestry.
#[derive(Clone)]
pub(crate) struct Archive {
    pub(crate) candidate: Candidate,
    pub(crate) location: Location,
    /// `None` for a single backup.
    pub(crate) lineage: Option<LineageId>,
    pub(crate) bases: Vec<(u64, Location)>,
    /// The revisions of its last restore point, if they could be read.
    pub(crate) end: Option<Revisions>,
    /// Whether a later branch was begun that has no base yet.
    pub(crate) has_unfinished_successor: bool,
}

/// Branches of one lineage continue each other.
#[derive(Clone, PartialEq, Eq)]
pub(crate) struct LineageId {
    /// The cluster's subdirectory; empty for the destination itself.
    pub(crate) cluster: String,
    forks: usize,
}

/// Returns the candidates in a destination: each cluster's branches from the oldest to the newest,
/// and then the single backups. Also returns a warning for each single backup that cannot be read.
/// The ends of branches are read only if there is a choice. Blocks.
pub(crate) fn archives(destination: &Location) -> Result<(Vec<Archive>, Vec<String>), BackupError> {
    let (names, mut files) = (outline(destination)?, Vec::new());
    let mut found = branches_of(destination, &names, "", &mut files)?;
    for cluster in names.iter().filter(|name| name.starts_with(CLUSTER_PREFIX)) {
        let directory = destination.join(cluster);
        if directory.is_remote() || directory.is_directory()? {
            found.extend(branches_of(&directory, &outline(&directory)?, cluster, &mut files)?);
        }
    }
    let (singles, unreadable) = single_backups(destination, files)?;
    if found.len() + singles.len() > 1 {
        found.iter_mut().try_for_each(Archive::read_end)?;
    }
    found.extend(singles);
    Ok((found, unreadable))
}

/// Lists a directory in order, and may skip segments, of which there are tens of thousands.
pub(crate) fn outline(directory: &Location) -> Result<Vec<String>, BackupError> {
    let (mut names, mut after) = (Vec::new(), String::new());
    loop {
        let page = directory.list_from("", &after, NAMES_PER_PAGE)?;
        let last = page.get(NAMES_PER_PAGE - 1).cloned();
        names.extend(page);
        let Some(last) = last else { return Ok(names) };
        after = if last.starts_with("changes-") { "changes.".to_owned() } else { last };
    }
}

/// Returns a cluster's branches, and adds the single backups in their directories to `singles`.
fn branches_of(
    directory: &Location,
    names: &[String],
    cluster: &str,
    singles: &mut Vec<Location>,
) -> Result<Vec<Archive>, BackupError> {
    let (all, mut found) = (branches(directory, names), Vec::<Archive>::new());
    let mut lineage = LineageId { cluster: cluster.to_owned(), forks: 0 };
    for (place, branch) in all.iter().enumerate() {
        let (files, is_last) = (FollowDirectory::new(&branch.path), place + 1 == all.len());
        let names = if place == 0 { names.to_vec() } else { outline(&branch.path)? };
        let bases = files.numbered(&names, "base-", ".aspen");
        singles.extend(single_files(&branch.path, &names));
        // The newest branch must not be passed over because its base was lost.
        let is_followed = place > 0 || names.iter().any(|name| name.starts_with("changes-"));
        let reported_ms =
            || (is_last && is_followed).then(|| metrics::last_time_ms(&files)).flatten();
        if let Some(last_ms) = bases.last().map(|base| base.0).or_else(reported_ms) {
            let name = match (cluster, all.len()) {
                ("", _) => branch.name.clone(),
                (_, 1) => cluster.to_owned(),
                _ => format!("{cluster}/{}", branch.name),
            };
            let first_ms = bases.first().map_or(last_ms, |base| base.0);
            found.push(Archive {
                candidate: Candidate { name, first_ms, last_ms },
                location: branch.path.clone(),
                lineage: Some(lineage.clone()),
                bases,
                end: None,
                has_unfinished_successor: false,
            });
        } else if is_last && let Some(previous) = found.last_mut() {
            previous.has_unfinished_successor = true;
        }
        lineage.forks += usize::from(!branch.is_continued);
    }
    Ok(found)
}

fn single_files(directory: &Location, names: &[String]) -> Vec<Location> {
    let is_single = |name: &&String| {
        let is_part = name.starts_with("base-") || name.starts_with("changes-");
        name.ends_with(".backup") || (name.ends_with(".aspen") && !is_part)
    };
    let (dated, others): (Vec<_>, Vec<_>) =
        names.iter().filter(is_single).partition(|name| name.starts_with("aspen-"));
    let names = dated.into_iter().rev().take(DATED_FILES_MAX).chain(others);
    names.map(|name| directory.join(name)).collect()
}

fn single_backups(
    destination: &Location,
    files: Vec<Location>,
) -> Result<(Vec<Archive>, Vec<String>), BackupError> {
    let (mut readable, mut warnings) = (Vec::new(), Vec::new());
    for file in files {
        let path = file.path();
        let name = path.strip_prefix(destination.path()).unwrap_or(path).display().to_string();
        match open_base(&file) {
            Ok(base) => readable.push((name, base)),
            Err(error) if is_fatal(&file, &error) => return Err(error),
            Err(error) => {
                let cause = error.detail();
                warnings.push(format!("{name} may be a newer backup, but is unreadable: {cause}"));
            }
        }
    }
    // An object can have the name of a directory. It may be only a marker, so it gets no warning.
    if let Some(storage) = destination.storage()
        && destination.is_file()?
    {
        let url = destination.path().to_string_lossy().trim_end_matches('/').to_owned();
        let base = readable_base(&Location::remote(&url, storage.clone()))?;
        readable.extend(base.map(|base| (url, base)));
    }
    let mut found = Vec::new();
    for (name, base) in readable {
        let (first_ms, last_ms) = (base.header.taken_ms, base.header.taken_ms);
        found.push(Archive {
            candidate: Candidate { name, first_ms, last_ms },
            location: base.path,
            lineage: None,
            bases: Vec::new(),
            end: Some(base.header.revisions),
            has_unfinished_successor: false,
        });
    }
    found.sort_by_key(|file| file.candidate.last_ms);
    Ok((found, warnings))
}

impl Archive {
    pub(crate) fn read_end(&mut self) -> Result<(), BackupError> {
        let Some((_, base)) = self.bases.last() else { return Ok(()) };
        self.end = readable_base(base)?.map(|base| base.header.revisions);
        let files = FollowDirectory::new(&self.location);
        let segments = files.segment_files(first_segment_of(base).unwrap_or(0))?;
        for (_, path) in segments.iter().rev().take(LAST_SEGMENTS_MAX) {
            let Some((time_ms, revisions)) = unless_lost(path, last_cut(path))?.flatten() else {
                continue;
            };
            if self.end.as_ref().is_none_or(|base| includes(&revisions, base)) {
                self.candidate.last_ms = self.candidate.last_ms.max(time_ms);
                self.end = Some(revisions);
            }
            break;
        }
        Ok(())
    }
}

fn last_cut(segment: &Location) -> Result<Option<(u64, Revisions)>, BackupError> {
    let (mut reader, mut last) = (SegmentReader::reopen(segment)?, None);
    while let Some(records) = reader.next_records()? {
        for record in records {
            if let ChangeRecord::Cut { time_ms, revisions } = record {
                last = Some((time_ms, revisions));
            }
        }
    }
    Ok(last)
}

pub(crate) fn readable_base(path: &Location) -> Result<Option<BaseFile>, BackupError> {
    unless_lost(path, open_base(path))
}
