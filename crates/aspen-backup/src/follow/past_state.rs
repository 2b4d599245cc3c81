//! The search for a past state in a continuous backup.

use std::path::Path;
use std::sync::Arc;

use aspen_core::request::credentials::Credentials;
use aspen_core::{InvalidRequest, KeyRange, LoadEntry, ShardId};

use super::catalog::Catalog;
use super::directory::{BaseFile, FollowDirectory};
use super::segment::{ChangeRecord, Revisions, SegmentReader, includes};
use super::{plan, separate_etcd, utc};
use crate::restore::Selection;
use crate::{BackupError, ETCD_SHARD, Location, StoreShards};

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
            Self::Position(position) => includes(&completed(position, revisions), revisions),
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

/// Adds the etcd keyspace's revision to a position that names only the shards.
fn completed(position: &Revisions, revisions: &Revisions) -> Revisions {
    let etcd = revisions.get_key_value(&ETCD_SHARD);
    etcd.into_iter().chain(position).map(|(shard, revision)| (*shard, *revision)).collect()
}

/// A state that a continuous backup can restore.
#[derive(Clone, Debug)]
pub struct PastState {
    /// When it was the state, in Unix milliseconds.
    pub time_ms: u64,
    /// The revision of each shard, and that of the etcd keyspace as [`ETCD_SHARD`].
    pub revisions: Revisions,
    pub(super) base: BaseFile,
    /// The segments to read, each up to a length in bytes.
    pub(super) segments: Vec<(Location, u64)>,
    pub(super) credentials: Option<Arc<Credentials>>,
    /// The etcd keyspace, if it was recorded in a directory of its own.
    pub(super) separate_etcd: Option<Box<PastState>>,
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
        Self::search(&Location::local(directory), moment)
    }

    /// Like [`PastState::find`], for any location and for all parts that are to be restored into
    /// `target`. A position yields exactly that state, even between two restore points. Blocks.
    ///
    /// # Errors
    /// As [`PastState::find`], and `Invalid` if the changes up to a position were not recorded.
    pub fn locate(
        directory: &Location,
        moment: &PastMoment,
        target: &StoreShards,
    ) -> Result<Self, BackupError> {
        let directory = &plan::only_cluster(directory)?;
        separate_etcd::require_parent(directory)?;
        let mut state = Self::search(directory, moment)?;
        let wants_etcd = target.selection != Selection::Shards;
        if wants_etcd && state.base.manifest.is_none() && !state.base.header.has_etcd() {
            state.separate_etcd = separate_etcd::find(directory, moment)?.map(Box::new);
            state
                .warnings
                .extend(state.separate_etcd.iter().flat_map(|etcd| etcd.warnings.clone()));
        }
        let PastMoment::Position(position) = moment else { return Ok(state) };
        let complete = completed(position, &state.revisions);
        if wants_etcd && complete != *position {
            return Err(separate_etcd::position_without_etcd());
        }
        state.advanced_to(directory, complete)
    }

    /// Adds the changes from this restore point up to a position.
    fn advanced_to(
        mut self,
        directory: &Location,
        position: Revisions,
    ) -> Result<Self, BackupError> {
        if self.revisions == position {
            return Ok(self);
        }
        let mut catalog = Catalog::open(FollowDirectory::new(directory), &PastMoment::Latest)?;
        let last = catalog.reach(&self.base).state;
        if !includes(&last.revisions, &position) {
            let detail = format!(
                "the changes up to that position were not recorded; the last restorable time \
                 before it is {}",
                utc(self.time_ms)
            );
            return Err(InvalidRequest::new(detail).into());
        }
        if position.range(..ETCD_SHARD).count() > 1 {
            tracing::warn!(
                "the position is no restore point, so it may split a cross-shard commit"
            );
        }
        // Authentication may have been enabled at any time since the restore point.
        let is_protected =
            |state: &Self| state.credentials().is_some_and(Credentials::protects_etcd);
        if is_protected(&last) && !is_protected(&self) {
            self.credentials = last.credentials;
        }
        Ok(Self { revisions: position, segments: last.segments, ..self })
    }

    /// In object storage, tries the nearest base first, to avoid a request for every file.
    pub(super) fn search(directory: &Location, moment: &PastMoment) -> Result<Self, BackupError> {
        let files = FollowDirectory::new(directory);
        let time_ms = if let PastMoment::Time(time_ms) = moment { *time_ms } else { u64::MAX };
        if directory.is_remote()
            && let Ok(state) = Self::search_files(&files.near(time_ms)?, moment)
        {
            return Ok(state);
        }
        Self::search_files(&files, moment)
    }

    fn search_files(files: &FollowDirectory, moment: &PastMoment) -> Result<Self, BackupError> {
        let (directory, mut catalog) = (files.path(), Catalog::open(files.clone(), moment)?);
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
                let has_files = directory.list()?.iter().any(|name| name.ends_with(".backup"));
                let holds = if has_files && catalog.bases.usable.is_empty() {
                    "single backups; name one of its files"
                } else {
                    "no state that is old enough"
                };
                let detail = format!("{} holds {holds}", directory.display());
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
            credentials: base.manifest.as_ref().and_then(|manifest| manifest.credentials.clone()),
            separate_etcd: None,
            warnings: Vec::new(),
        }
    }

    /// Returns the cluster's credentials, unless the backup omits them.
    pub fn credentials(&self) -> Option<&Credentials> {
        self.credentials.as_deref()
    }

    /// Returns the etcd keyspace's own state, if version 0.1.2 has recorded it separately.
    pub fn separate_etcd(&self) -> Option<&Self> {
        self.separate_etcd.as_deref()
    }

    /// Drops the credentials, so that the keys can be restored into a store that has none.
    #[must_use]
    pub fn without_credentials(self) -> Self {
        Self { credentials: None, ..self }
    }

    /// Returns whether the backup states its parts, which those before version 0.1.3 do not.
    pub fn has_manifest(&self) -> bool {
        self.base.manifest.is_some()
    }

    /// Returns the damaged or missing files that were noticed, and that this state does not need.
    pub fn warnings(&self) -> &[String] {
        &self.warnings
    }

    /// Returns the path of the base that a restore of this state begins with.
    pub fn base_path(&self) -> &Path {
        self.base.path.path()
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
        self.separate_etcd.as_deref().map_or(Ok(()), Self::verify)
    }

    /// Returns the changes of a range that a record adds to the base, and whether they are etcd's.
    pub(super) fn changes(
        &self,
        record: ChangeRecord,
        range: &KeyRange,
    ) -> Option<(bool, Vec<LoadEntry>)> {
        let ChangeRecord::Changes { shard, mut entries, .. } = record else { return None };
        entries.retain(|entry| self.adds(shard, entry) && range.contains(entry.key().as_bytes()));
        Some((shard == ETCD_SHARD, entries))
    }

    /// Whether a change of a shard belongs to the state and not to its base.
    fn adds(&self, shard: ShardId, entry: &LoadEntry) -> bool {
        let of = |revisions: &Revisions| revisions.get(&shard).copied().unwrap_or_default();
        entry.revision() > of(&self.base.header.revisions)
            && entry.revision() <= of(&self.revisions)
    }
}
