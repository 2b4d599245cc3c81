//! The search for a past state in a continuous backup.

use std::path::Path;
use std::sync::Arc;

use aspen_core::request::credentials::Credentials;
use aspen_core::{InvalidRequest, KeyRange, LoadEntry, ShardId};

use super::choice::{self, Choice};
use super::past_keys::{KeyQuery, PastKeys, Survey};
use super::prefetch::Prefetch;
use crate::follow::layout::catalog::Catalog;
use crate::follow::layout::directory::{BaseFile, BaseReader, FollowDirectory, SegmentFile};
use crate::follow::layout::segment::{ChangeRecord, Revisions, SegmentReader, includes};
use crate::follow::layout::separate_etcd;
use crate::follow::utc;
use crate::restore::Selection;
use crate::{BackupError, ETCD_SHARD, Location, StorageFailure, StoreShards};

/// How many damaged or missing files an error names.
const PROBLEMS_SHOWN: usize = 8;

const CHANGED: &str = "it has changed since it was verified";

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
    pub(crate) fn admits(&self, time_ms: u64, revisions: &Revisions) -> bool {
        match self {
            Self::Latest => true,
            Self::Time(latest_ms) => time_ms <= *latest_ms,
            Self::Position(position) => includes(&completed(position, revisions), revisions),
        }
    }

    /// Returns whether no later state could be a better match.
    pub(crate) fn is_exactly(&self, state: &PastState) -> bool {
        match self {
            Self::Latest => false,
            Self::Time(time_ms) => state.time_ms == *time_ms,
            Self::Position(position) => state.revisions == *position,
        }
    }
}

/// Adds the etcd keyspace's revision to a position that names only the shards.
pub(crate) fn completed(position: &Revisions, revisions: &Revisions) -> Revisions {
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
    pub(crate) base: BaseFile,
    /// The segments to read, each up to a length in bytes.
    pub(crate) segments: Vec<(SegmentFile, u64)>,
    pub(crate) credentials: Option<Arc<Credentials>>,
    /// The etcd keyspace, if it was recorded in a directory of its own.
    pub(crate) separate_etcd: Option<Box<PastState>>,
    warnings: Vec<String>,
    /// How it may differ from the state that was asked for.
    pub(crate) caveats: Vec<String>,
}

impl PastState {
    /// Finds the latest state that `moment` admits in the directory of a continuous backup, and
    /// verifies the files that lead to it. If a base is damaged, it uses an earlier one.
    ///
    /// # Errors
    /// `Invalid` if no state is old enough, or several [candidates](crate::Candidate) have one.
    /// [`BackupError::Damaged`] if a damaged or missing file hides that state; it names the file
    /// and the last restorable time.
    pub fn find(directory: &Path, moment: &PastMoment) -> Result<Self, BackupError> {
        let choice = Choice::of_branches(&Location::local(directory), moment)?;
        let state = Self::search(&choice.location, moment)?;
        choice.confirm(&state)?;
        Ok(state)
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
        let choice = Choice::of_branches(directory, moment)?;
        let (mut catalog, _) = catalog(&choice.location, moment, None)?;
        let state = Self::select(&mut catalog, &choice.location, moment, target.selection)?;
        choice.confirm(&state)?;
        state.caveats.iter().for_each(|caveat| crate::warnings::log(caveat));
        Ok(state)
    }

    /// Like [`PastState::locate`] within one branch, and also answers a query about the keys.
    pub(crate) fn with_keys(
        directory: &Location,
        moment: &PastMoment,
        selection: Selection,
        query: &KeyQuery,
    ) -> Result<(Self, PastKeys), BackupError> {
        let (mut catalog, survey) = catalog(directory, moment, Some(query))?;
        let state = Self::select(&mut catalog, directory, moment, selection)?;
        let keys = match survey.and_then(|survey| survey.finish(&state)) {
            Some(keys) => keys,
            None => PastKeys::read(&state, query)?,
        };
        Ok((state, keys))
    }

    fn select(
        catalog: &mut Catalog<'_>,
        directory: &Location,
        moment: &PastMoment,
        selection: Selection,
    ) -> Result<Self, BackupError> {
        separate_etcd::require_parent(directory)?;
        let mut state = Self::search_catalog(catalog, directory)?;
        if *moment == PastMoment::Latest {
            choice::require_ordered(directory, &state)?;
        }
        let wants_etcd = selection != Selection::Shards;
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
        state.advanced_to(catalog, complete)
    }

    /// Adds the changes from this restore point up to a position.
    fn advanced_to(
        mut self,
        catalog: &mut Catalog<'_>,
        position: Revisions,
    ) -> Result<Self, BackupError> {
        if self.revisions == position {
            return Ok(self);
        }
        let Some(last) = catalog.covering(&self.base, &position) else {
            let detail = format!(
                "the changes up to that position were not recorded; the last restorable time \
                 before it is {}",
                utc(self.time_ms)
            );
            return Err(InvalidRequest::new(detail).into());
        };
        if position.range(..ETCD_SHARD).count() > 1 {
            let caveat = "the position is no restore point, so it may split a cross-shard commit";
            self.caveats.push(caveat.to_owned());
        }
        // Authentication may have been enabled at any time since the restore point.
        let is_protected =
            |state: &Self| state.credentials().is_some_and(Credentials::protects_etcd);
        if is_protected(&last) && !is_protected(&self) {
            self.credentials = last.credentials;
        }
        Ok(Self { revisions: position, segments: last.segments, ..self })
    }

    /// Like [`PastState::find`] within one branch.
    pub(crate) fn search(directory: &Location, moment: &PastMoment) -> Result<Self, BackupError> {
        Self::search_catalog(&mut catalog(directory, moment, None)?.0, directory)
    }

    fn search_catalog(
        catalog: &mut Catalog<'_>,
        directory: &Location,
    ) -> Result<Self, BackupError> {
        let mut short = Vec::new();
        for base in catalog.admitted_bases() {
            let reach = catalog.reach(&base);
            match catalog.hidden_after(&reach) {
                Some(problem) => short.push((reach.state, problem)),
                None if catalog.base_problem(&base).is_some() => {}
                None => {
                    let caveats = catalog.gap_warning(&reach)?.into_iter().collect();
                    return Ok(Self { warnings: catalog.known_problems(), caveats, ..reach.state });
                }
            }
        }
        short.sort_by_key(|(state, _)| std::cmp::Reverse(state.time_ms));
        let last = short.iter().find(|(state, _)| catalog.base_problem(&state.base).is_none());
        let mut problems = catalog.known_problems();
        let outcome = if let Some((last, problem)) = last {
            problems.retain(|other| other != problem);
            problems.insert(0, problem.clone());
            format!("the last restorable time before that is {}", utc(last.time_ms))
        } else {
            problems.extend(catalog.first_segment_without_base());
            "nothing up to the requested time can be restored".to_owned()
        };
        if problems.is_empty() {
            let detail = format!("{} holds no state that is old enough", directory.display());
            return Err(InvalidRequest::new(detail).into());
        }
        if problems.len() > PROBLEMS_SHOWN {
            problems.truncate(PROBLEMS_SHOWN);
            problems.push("more files are affected".to_owned());
        }
        let detail = format!("{}; {outcome}", problems.join("; "));
        if catalog.has_archived() {
            return Err(directory.failed("restore from")(StorageFailure::Archived.error(detail)));
        }
        Err(BackupError::Damaged(detail))
    }

    pub(crate) fn of_base(base: &BaseFile) -> Self {
        Self {
            time_ms: base.header.taken_ms,
            revisions: base.header.revisions.clone(),
            base: base.clone(),
            segments: Vec::new(),
            credentials: base.manifest.as_ref().and_then(|manifest| manifest.credentials.clone()),
            separate_etcd: None,
            warnings: Vec::new(),
            caveats: Vec::new(),
        }
    }

    /// Returns the cluster's credentials, unless the backup omits them.
    pub fn credentials(&self) -> Option<&Credentials> {
        self.credentials.as_deref()
    }

    /// Returns the etcd keyspace's own state, if version 0.1.2 has recorded it separately.
    pub(crate) fn separate_etcd(&self) -> Option<&Self> {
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

    /// Reads everything that a restore reads, as [`PastState::find`] has done before.
    ///
    /// # Errors
    /// [`BackupError::Damaged`] names the file.
    pub fn verify(&self) -> Result<(), BackupError> {
        self.base.verify()?;
        self.records().try_for_each(|records| records.map(drop))?;
        self.separate_etcd.as_deref().map_or(Ok(()), Self::verify)
    }

    /// Returns the revisions with that of a separately recorded etcd keyspace.
    pub(crate) fn all_revisions(&self) -> Revisions {
        let etcd = self.separate_etcd.iter().flat_map(|etcd| etcd.revisions.values());
        self.revisions.clone().into_iter().chain(etcd.map(|at| (ETCD_SHARD, *at))).collect()
    }

    /// Opens the base, unless another backup has replaced it.
    pub(crate) fn reopen_base(&self) -> Result<BaseReader, BackupError> {
        let reader = Some(self.base.open()?).filter(|reader| *reader.header() == self.base.header);
        reader.ok_or_else(|| BackupError::Damaged(CHANGED.to_owned()).in_file(&self.base.path))
    }

    /// Returns the records of the segments, frame by frame. The iterator blocks.
    pub(crate) fn records(
        &self,
    ) -> Box<dyn Iterator<Item = Result<Vec<ChangeRecord>, BackupError>> + Send> {
        let downloads =
            Prefetch::new(self.segments.iter().map(|(file, _)| (file.path.clone(), None)));
        let mut segments = self.segments.clone().into_iter().zip(downloads);
        let mut current: Option<(SegmentReader, u64)> = None;
        let mut next = move || loop {
            if let Some((reader, len_bytes)) = &mut current
                && let Some(records) = reader.next_records_within(*len_bytes)?
            {
                return Ok(Some(records));
            }
            let Some(((file, len_bytes), opened)) = segments.next() else { return Ok(None) };
            let Some(reader) = opened?.filter(|reader| reader.header == file.header) else {
                return Err(BackupError::Damaged(CHANGED.to_owned()).in_file(&file.path));
            };
            current = Some((reader, len_bytes));
        };
        Box::new(std::iter::from_fn(move || next().transpose()))
    }

    /// Returns the changes that a record adds to the base, with their shard.
    pub(crate) fn changes(&self, record: ChangeRecord) -> Option<(ShardId, Vec<LoadEntry>)> {
        let ChangeRecord::Changes { shard, mut entries, .. } = record else { return None };
        entries.retain(|entry| self.adds(shard, entry));
        Some((shard, entries))
    }

    /// Whether a change of a shard belongs to the state and not to its base.
    fn adds(&self, shard: ShardId, entry: &LoadEntry) -> bool {
        let of = |revisions: &Revisions| revisions.get(&shard).copied().unwrap_or_default();
        entry.revision() > of(&self.base.header.revisions)
            && entry.revision() <= of(&self.revisions)
    }
}

fn catalog<'a>(
    directory: &Location,
    moment: &'a PastMoment,
    query: Option<&KeyQuery>,
) -> Result<(Catalog<'a>, Option<Survey>), BackupError> {
    let files = FollowDirectory::new(directory);
    if !directory.is_remote() {
        return Ok((Catalog::open(files, moment)?, None));
    }
    let nothing = KeyQuery { finds_leases: false, ..KeyQuery::of(&KeyRange::all()) };
    Catalog::of_needed_objects(files, moment, query.unwrap_or(&nothing))
}
