//! The restore of a continuous backup to a moment of the past.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use aspen_core::{InvalidRequest, KeyRange, LoadEntry, ShardId, runtime};

use super::catalog::Catalog;
use super::directory::BaseFile;
use super::past_leases::leases_with_keys;
use super::segment::{ChangeRecord, Revisions, SegmentReader, includes};
use super::utc;
use crate::loader::Loader;
use crate::restore::{RestoreWriter, blocks_of, count_keys, finish_if_loaded, load_blocks};
use crate::{BackupError, Progress, RestoreOptions, RestoreSummary, StoreShards};

/// A moment to go back to.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[doc(alias("PointInTime", "RecoveryTarget"))]
pub enum PastMoment {
    /// The latest that there is.
    #[default]
    Latest,
    /// The latest that is not after this time, in Unix milliseconds.
    Time(u64),
    /// The latest in which no shard has a higher revision than this.
    Position(Revisions),
}

impl PastMoment {
    pub(super) fn admits(&self, time_ms: u64, revisions: &Revisions) -> bool {
        match self {
            Self::Latest => true,
            Self::Time(latest_ms) => time_ms <= *latest_ms,
            Self::Position(position) => includes(position, revisions),
        }
    }

    /// Returns whether no later state could be a better match.
    pub(super) fn is_exactly(&self, state: &PastState) -> bool {
        match self {
            Self::Latest => false,
            Self::Time(time_ms) => state.time_ms == *time_ms,
            Self::Position(position) => state.revisions == *position,
        }
    }
}

/// A state that a continuous backup can restore.
#[derive(Clone, Debug)]
pub struct PastState {
    /// When it was the state, in Unix milliseconds.
    pub time_ms: u64,
    /// The revision of each shard.
    pub revisions: Revisions,
    pub(super) base: BaseFile,
    /// The segments to read, each up to a length in bytes.
    pub(super) segments: Vec<(PathBuf, u64)>,
    warnings: Vec<String>,
}

impl PastState {
    /// Finds the latest state that `moment` admits in the directory of a continuous backup, and
    /// verifies the files that lead to it. If a base is damaged, it uses an earlier one.
    ///
    /// # Errors
    /// `Invalid` if no state is old enough. [`BackupError::Damaged`] if a damaged or missing file
    /// hides that state; it names the file and the last restorable time.
    pub fn find(directory: &Path, moment: &PastMoment) -> Result<Self, BackupError> {
        let mut catalog = Catalog::open(directory, moment)?;
        let mut short = Vec::new();
        for base in catalog.admitted_bases() {
            let reach = catalog.reach(&base);
            match catalog.hidden_after(&reach) {
                Some(problem) => short.push((reach.state, problem)),
                None if catalog.base_problem(&base).is_some() => {}
                None => return Ok(Self { warnings: catalog.known_problems(), ..reach.state }),
            }
        }
        short.sort_by_key(|(state, _)| std::cmp::Reverse(state.time_ms));
        let last = short.iter().find(|(state, _)| catalog.base_problem(&state.base).is_none());
        let mut problems = catalog.known_problems();
        let Some((last, problem)) = last else {
            problems.extend(catalog.first_segment_without_base());
            if problems.is_empty() {
                let detail = format!("{} holds no state that is old enough", directory.display());
                return Err(InvalidRequest::new(detail).into());
            }
            let problems = problems.join("; ");
            return Err(BackupError::Damaged(format!(
                "{problems}; nothing up to the requested time can be restored"
            )));
        };
        problems.retain(|other| other != problem);
        problems.insert(0, problem.clone());
        let (problems, last) = (problems.join("; "), utc(last.time_ms));
        Err(BackupError::Damaged(format!(
            "{problems}; the last restorable time before that is {last}"
        )))
    }

    pub(super) fn of_base(base: &BaseFile) -> Self {
        Self {
            time_ms: base.header.taken_ms,
            revisions: base.header.revisions.clone(),
            base: base.clone(),
            segments: Vec::new(),
            warnings: Vec::new(),
        }
    }

    /// Returns the damaged or missing files that were noticed, and that this state does not need.
    pub fn warnings(&self) -> &[String] {
        &self.warnings
    }

    /// Returns the path of the base that a restore of this state begins with.
    pub fn base_path(&self) -> &Path {
        &self.base.path
    }

    /// Reads everything that a restore reads, as [`PastState::find`] has done before.
    ///
    /// # Errors
    /// [`BackupError::Damaged`] names the file.
    pub fn verify(&self) -> Result<(), BackupError> {
        self.base.verify()?;
        for (path, len_bytes) in &self.segments {
            let mut reader = SegmentReader::reopen(path)?;
            while reader.next_records_within(*len_bytes)?.is_some() {}
        }
        Ok(())
    }

    /// Returns the changes of a range that these records add to the base, in order.
    pub(super) fn changes(&self, records: Vec<ChangeRecord>, range: &KeyRange) -> Vec<LoadEntry> {
        let mut changes = Vec::new();
        for record in records {
            if let ChangeRecord::Changes { shard, entries, .. } = record {
                let belongs = |entry: &LoadEntry| {
                    self.adds(shard, entry) && range.contains(entry.key().as_bytes())
                };
                changes.extend(entries.into_iter().filter(belongs));
            }
        }
        changes
    }

    /// Whether a change of a shard belongs to the state and not to its base.
    fn adds(&self, shard: ShardId, entry: &LoadEntry) -> bool {
        let of = |revisions: &Revisions| revisions.get(&shard).copied().unwrap_or_default();
        entry.revision() > of(&self.base.header.revisions)
            && entry.revision() <= of(&self.revisions)
    }
}

/// Puts a state of the past into a store that is empty, as [`crate::restore`] does.
///
/// # Errors
/// As [`crate::restore`].
#[doc(alias("point_in_time_recovery", "pitr"))]
pub async fn restore_past(
    store: &StoreShards,
    state: &PastState,
    options: &RestoreOptions,
    progress: &Arc<Progress>,
) -> Result<RestoreSummary, BackupError> {
    store.require_one_keyspace()?;
    let reader = state.base.open()?;
    let revision = options.revision(&state.revisions)?;
    let load = options.load_id(&state.base.header, &state.revisions);
    if let Some(finished) = finish_if_loaded(store, load, options, revision).await? {
        return Ok(finished);
    }
    let (owned, range) = (state.clone(), options.range.clone());
    let leases = runtime::spawn_blocking(move || leases_with_keys(&owned, &range)).await;
    let leases = leases.map_err(BackupError::io("cannot read the backup"))??;
    let loader = Loader::begin_restore(store, load, &options.range, revision, progress).await?;
    let mut writer = RestoreWriter::new(loader).with_only(leases);
    load_blocks(&mut writer, blocks_of(reader, progress.clone()), &options.range).await?;
    for (path, len_bytes) in &state.segments {
        load_changes(&mut writer, path, *len_bytes, state, options).await?;
    }
    let is_continued = writer.end().await?;
    // Changes overwrite and delete keys, so only the store knows how many there are.
    let keys = count_keys(store, &options.range).await?;
    Ok(RestoreSummary { keys, revision, is_continued })
}

async fn load_changes(
    writer: &mut RestoreWriter,
    path: &Path,
    len_bytes: u64,
    state: &PastState,
    options: &RestoreOptions,
) -> Result<(), BackupError> {
    let mut reader = SegmentReader::reopen(path)?;
    loop {
        let read = runtime::spawn_blocking(move || {
            let records = reader.next_records_within(len_bytes);
            (reader, records)
        });
        let (next, records) = read.await.map_err(BackupError::io("cannot read the changes"))?;
        reader = next;
        let Some(records) = records? else { return Ok(()) };
        writer.changes(state.changes(records, &options.range)).await?;
    }
}
