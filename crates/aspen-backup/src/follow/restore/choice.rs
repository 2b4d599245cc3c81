//! The choice among a destination's backups. It takes the newest, or refuses and lists them.

use aspen_core::InvalidRequest;

use crate::follow::layout::destination::{Archive, archives, readable_base};
use crate::follow::layout::directory::{FollowDirectory, first_segment_of};
use crate::follow::layout::segment::Revisions;
use crate::follow::{PastMoment, PastState, utc};
use crate::{BackupError, ETCD_SHARD, Location, StorageFailure};

/// How many earlier bases [`require_ordered`] compares a state with.
const EARLIER_BASES_MAX: usize = 8;

const MAY_HIDE_BACKUPS: &str = "this URL names a single backup. If it was also a destination in \
                                `backup_to`, rename the object: MinIO lists nothing below it";

const OVERLAP: &str = "has branches that overlap, because a clock went back";

const CHOOSE: &str = "choose one with --branch NAME";

/// The single backup or the branch to restore from.
pub(crate) struct Choice {
    pub(crate) location: Location,
    pub(crate) is_file: bool,
    /// Its name, if the destination has several candidates.
    pub(crate) name: Option<String>,
    pub(crate) warnings: Vec<String>,
    /// The time at which the earlier branches end, and the refusal of a state before it.
    overlap: Option<(u64, String)>,
}

impl Choice {
    fn new(location: &Location, is_file: bool, warnings: Vec<String>) -> Self {
        Self { location: location.clone(), is_file, name: None, warnings, overlap: None }
    }

    /// Resolves a file or a destination. Blocks.
    pub(crate) fn of(
        source: &Location,
        moment: &PastMoment,
        name: Option<&str>,
    ) -> Result<Self, BackupError> {
        let is_directory = match source.is_directory() {
            // Reading one object needs no permission to list.
            Err(error)
                if error.storage_failure() == Some(StorageFailure::Denied)
                    && source.is_file()? =>
            {
                false
            }
            is_directory => is_directory?,
        };
        if is_directory {
            let (all, unreadable) = archives(source)?;
            let mut choice = Self::among(source, &all, moment, name)?;
            choice.warnings.extend(unreadable);
            return Ok(choice);
        }
        if name.is_some() {
            let detail = format!("{} is not a directory, so it has no branches", source.display());
            return Err(InvalidRequest::new(detail).into());
        }
        // No listing reveals such backups, so only the name can suggest that there are any.
        let may_hide = source.is_remote() && source.path().extension().is_none();
        let warnings = may_hide.then(|| MAY_HIDE_BACKUPS.to_owned()).into_iter().collect();
        Ok(Self::new(source, true, warnings))
    }

    /// Chooses the branch that holds a moment. Blocks.
    pub(crate) fn of_branches(
        destination: &Location,
        moment: &PastMoment,
    ) -> Result<Self, BackupError> {
        let (mut all, _) = archives(destination)?;
        if all.iter().any(Archive::is_branch) {
            all.retain(Archive::is_branch);
        }
        Self::among(destination, &all, moment, None)
    }

    /// Refuses the state that was found for a time if it is dated before an earlier branch's end.
    /// One of the two clocks was wrong, so it may have writes from after that time.
    pub(crate) fn confirm(&self, state: &PastState) -> Result<(), InvalidRequest> {
        match &self.overlap {
            Some((end_ms, refusal)) if state.time_ms < *end_ms => {
                Err(InvalidRequest::new(refusal.clone()))
            }
            _ => Ok(()),
        }
    }

    fn among(
        destination: &Location,
        all: &[Archive],
        moment: &PastMoment,
        name: Option<&str>,
    ) -> Result<Self, BackupError> {
        if all.is_empty() {
            // The search says what is missing.
            return Ok(Self::new(destination, false, Vec::new()));
        }
        let refusal = |what: &str| -> Result<Self, BackupError> {
            let mut all = all.to_vec();
            if let [only] = &mut all[..] {
                only.read_end()?;
            }
            Err(InvalidRequest::new(listing(destination, what, &all)).into())
        };
        let named = named(all, name);
        if named.is_empty() {
            return refusal("has no branch of that name; it has");
        }
        if name.is_none() && !all.iter().any(Archive::is_branch) {
            return refusal("holds single backups; name one of its files");
        }
        match newest(&named, moment)?[..] {
            [] => refusal("holds no state that is old enough; it has"),
            [only] => {
                let is_by_time = matches!(moment, PastMoment::Time(_));
                let end_ms = only.earlier_end_ms(&named).filter(|_| is_by_time);
                let what = format!("{OVERLAP}; {CHOOSE}");
                Ok(Self {
                    name: (all.len() > 1).then(|| only.candidate.name.clone()),
                    overlap: end_ms.map(|end_ms| (end_ms, listing(destination, &what, all))),
                    ..only.choose(&named)
                })
            }
            ref several => refusal(&format!("{}; {CHOOSE}", conflict(several))),
        }
    }
}

fn listing(destination: &Location, what: &str, all: &[Archive]) -> String {
    let listed = all.iter().map(Archive::describe).collect::<Vec<_>>().join(", ");
    format!("{} {what}: {listed}", destination.display())
}

/// Returns the candidates with a name, or else those whose cluster or number it is.
fn named<'a>(all: &'a [Archive], name: Option<&str>) -> Vec<&'a Archive> {
    let Some(name) = name else { return all.iter().collect() };
    if let Some(exact) = all.iter().find(|archive| archive.candidate.name == name) {
        return vec![exact];
    }
    let branches = all.iter().filter(|archive| archive.is_branch());
    branches.filter(|branch| branch.candidate.name.split('/').any(|part| part == name)).collect()
}

/// Returns the candidates that reach back to a moment, and that no other one supersedes.
fn newest<'a>(all: &[&'a Archive], moment: &PastMoment) -> Result<Vec<&'a Archive>, BackupError> {
    let mut eligible = Vec::new();
    for archive in all {
        if all.len() == 1 || archive.reaches_back_to(moment)? {
            eligible.push(*archive);
        }
    }
    let mut newest = Vec::new();
    for (place, archive) in eligible.iter().enumerate() {
        let rivals = if archive.is_branch() { &eligible[place + 1..] } else { &eligible[..] };
        if !rivals.iter().any(|rival| rival.supersedes(archive, moment)) {
            newest.push(*archive);
        }
    }
    Ok(newest)
}

fn conflict(candidates: &[&Archive]) -> &'static str {
    let lineages: Vec<_> =
        candidates.iter().filter_map(|archive| archive.lineage.as_ref()).collect();
    if lineages.len() < candidates.len() {
        "has a single backup that may be newer than the others"
    } else if lineages.windows(2).any(|pair| pair[0].cluster != pair[1].cluster) {
        "has backups of several clusters or jobs"
    } else if lineages.windows(2).any(|pair| pair[0] != pair[1]) {
        "has a fork, because the store was rolled back"
    } else {
        OVERLAP
    }
}

impl Archive {
    pub(crate) fn is_branch(&self) -> bool {
        self.lineage.is_some()
    }

    fn describe(&self) -> String {
        let (name, first, last) =
            (&self.candidate.name, utc(self.candidate.first_ms), utc(self.candidate.last_ms));
        if first == last {
            format!("{name} ({last})")
        } else {
            format!("{name} ({first} to {last})")
        }
    }

    fn choose(&self, all: &[&Self]) -> Choice {
        let others = all.iter().filter(|other| other.lineage != self.lineage);
        let others = others.map(|other| other.describe()).collect::<Vec<_>>().join(", ");
        let mut warnings = Vec::new();
        if !others.is_empty() {
            warnings
                .push(format!("the destination has other backups, which are not used: {others}"));
        }
        if self.has_unfinished_successor {
            warnings.push("a later branch was begun, but it has no complete backup".to_owned());
        }
        Choice::new(&self.location, !self.is_branch(), warnings)
    }

    /// Returns the latest time in the earlier branches of the same cluster.
    fn earlier_end_ms(&self, all: &[&Self]) -> Option<u64> {
        let own = self.lineage.as_ref()?;
        all.iter()
            .take_while(|other| other.location.path() != self.location.path())
            .filter(|other| {
                other.lineage.as_ref().is_some_and(|theirs| theirs.cluster == own.cluster)
            })
            .map(|other| other.candidate.last_ms)
            .max()
    }

    fn reaches_back_to(&self, moment: &PastMoment) -> Result<bool, BackupError> {
        match moment {
            PastMoment::Latest => Ok(true),
            PastMoment::Time(time_ms) => {
                Ok(self.is_branch() && self.candidate.first_ms <= *time_ms)
            }
            PastMoment::Position(_) => {
                // After a resize, only later bases have the position's shards.
                for (taken_ms, path) in &self.bases {
                    if readable_base(path)?
                        .is_none_or(|base| moment.admits(*taken_ms, &base.header.revisions))
                    {
                        return Ok(true);
                    }
                }
                Ok(false)
            }
        }
    }

    /// Returns whether this is a better match than an earlier branch or a single backup. For a
    /// time, that also depends on [`Choice::confirm`].
    fn supersedes(&self, other: &Self, moment: &PastMoment) -> bool {
        let Some(lineage) = &self.lineage else { return false };
        let (own, theirs) = (&self.candidate, &other.candidate);
        let is_behind = other
            .end
            .as_ref()
            .zip(self.end.as_ref())
            .is_some_and(|(theirs, own)| is_ahead(theirs, own) || adds_etcd(theirs, own));
        match (&other.lineage, moment) {
            (None, _) => !is_behind && theirs.last_ms <= own.last_ms,
            (Some(earlier), PastMoment::Time(time_ms)) if earlier == lineage => {
                !is_behind && theirs.last_ms < *time_ms
            }
            // At that time, the other side of the fork had been abandoned.
            (Some(earlier), PastMoment::Time(time_ms)) => {
                earlier.cluster == lineage.cluster
                    && theirs.last_ms < own.first_ms
                    && *time_ms <= own.last_ms
            }
            (Some(earlier), _) => earlier == lineage && !is_behind,
        }
    }
}

/// Returns whether a state has changes that another one lacks. The shards of a resize start above
/// all earlier ones, so any two with the same number compare.
fn is_ahead(state: &Revisions, other: &Revisions) -> bool {
    other.iter().any(|(shard, revision)| state.get(shard) > Some(revision))
}

/// Returns whether a state has an etcd keyspace that may have been created after another state.
fn adds_etcd(state: &Revisions, other: &Revisions) -> bool {
    state.contains_key(&ETCD_SHARD) && !other.contains_key(&ETCD_SHARD) && !is_ahead(other, state)
}

/// Refuses a state if an earlier base is ahead of it. Releases up to 0.1.3 began no new branch
/// after a rollback or a clock jump.
pub(crate) fn require_ordered(directory: &Location, state: &PastState) -> Result<(), BackupError> {
    if first_segment_of(&state.base.path).is_some() {
        return Ok(());
    }
    let mut bases = FollowDirectory::new(directory).base_files()?;
    bases.retain(|(taken_ms, _)| *taken_ms < state.base.header.taken_ms);
    for (taken_ms, path) in bases.iter().rev().take(EARLIER_BASES_MAX) {
        if readable_base(path)?
            .is_some_and(|base| is_ahead(&base.header.revisions, &state.revisions))
        {
            let (path, earlier, last) = (directory.display(), utc(*taken_ms), utc(state.time_ms));
            let detail = format!(
                "in {path}, the backup of {earlier} has later changes than that of {last}, because \
                 a clock was wrong or the store was rolled back; choose one with --at TIME"
            );
            return Err(InvalidRequest::new(detail).into());
        }
    }
    Ok(())
}
