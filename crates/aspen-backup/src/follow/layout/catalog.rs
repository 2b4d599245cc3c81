//! The catalog of a continuous backup: which states its files lead to, and what is in the way.
//!
//! A state is restorable if an intact base leads to its cut through segments that are intact and
//! contiguous: each must begin at or before the revisions at which the one before it ends. Files
//! are read when they are needed, and at most once.

mod objects;
mod scan;

use std::collections::BTreeMap;
use std::path::PathBuf;

use self::scan::{Cut, Scan};
use super::directory::{BaseFile, FollowDirectory, Listing, SegmentFile};
use super::segment::{Revisions, Tail, includes};
use crate::BackupError;
use crate::follow::record::metrics;
use crate::follow::{GAP_MS, PastMoment, PastState, utc};

/// The files of a directory, as far as they matter for one moment.
pub(crate) struct Catalog<'a> {
    directory: FollowDirectory,
    moment: &'a PastMoment,
    pub(crate) bases: Listing<BaseFile>,
    pub(crate) segments: Listing<SegmentFile>,
    /// The time of the last cut that the backup has reported as restorable.
    recorded_ms: Option<u64>,
    scans: BTreeMap<u64, Scan>,
    /// What is wrong with each base that was read.
    base_problems: BTreeMap<PathBuf, Option<String>>,
}

/// How far the segments lead from a base.
pub(crate) struct Reach {
    /// The latest state on the way that the moment admits.
    pub(crate) state: PastState,
    /// The places in the listing of the segments on the way.
    pub(crate) segments: std::ops::Range<usize>,
    pub(crate) end: End,
}

/// Why the way from a base ends.
pub(crate) enum End {
    /// What follows is too late for the moment.
    Passed,
    /// The chain ends without a sign of damage.
    OfChain,
    /// A file is damaged or missing.
    Broken(String),
}

impl<'a> Catalog<'a> {
    pub(crate) fn open(
        directory: FollowDirectory,
        moment: &'a PastMoment,
    ) -> Result<Self, BackupError> {
        // First, so that a running backup cannot be ahead of the files that are read.
        let recorded_ms = metrics::last_time_ms(&directory);
        let (bases, segments) = (directory.bases()?, directory.segments()?);
        let (scans, base_problems) = Default::default();
        Ok(Self { directory, moment, bases, segments, recorded_ms, scans, base_problems })
    }

    /// Reads a base to its end; returns what is wrong with it.
    pub(crate) fn base_problem(&mut self, base: &BaseFile) -> Option<String> {
        let verify = || base.verify().err().map(|error| error.detail());
        self.base_problems.entry(base.path.path().to_owned()).or_insert_with(verify).clone()
    }

    /// Follows the segments from a base, which it does not read.
    pub(crate) fn reach(&mut self, base: &BaseFile) -> Reach {
        let (mut state, revisions) = (PastState::of_base(base), &base.header.revisions);
        let usable = &self.segments.usable;
        let Some(first) = first_segment(usable, base) else {
            let later = usable.partition_point(|it| it.header.begun_ms < base.header.taken_ms);
            let gap = self.gap_before(later).or_else(|| {
                let path = base.path.display();
                (later < usable.len()).then(|| format!("the changes after {path} are missing"))
            });
            return Reach {
                state,
                segments: later..later,
                end: gap.filter(|_| !base.is_standalone()).map_or(End::OfChain, End::Broken),
            };
        };
        let (mut place, mut read, mut last_needed) = (first, Vec::new(), None);
        loop {
            let scan = self.scan(place);
            if let Some(cut) = scan.cut.clone().filter(|cut| includes(&cut.revisions, revisions)) {
                if cut.time_ms >= state.time_ms || cut.revisions != state.revisions {
                    state.credentials = cut.credentials;
                }
                (state.time_ms, state.revisions) = (cut.time_ms.max(state.time_ms), cut.revisions);
                last_needed = Some((read.len(), cut.end));
            }
            read.push((self.segments.usable[place].clone(), scan.whole_bytes));
            if let Some(end) = self.end_after(place, &scan) {
                if let Some((last, len_bytes)) = last_needed {
                    read.truncate(last + 1);
                    read[last].1 = len_bytes;
                    state.segments = read;
                }
                return Reach { state, segments: first..place + 1, end };
            }
            place += 1;
        }
    }

    /// Follows the segments from a base to a cut that includes a position, whatever the moment.
    pub(crate) fn covering(&mut self, base: &BaseFile, position: &Revisions) -> Option<PastState> {
        let mut state = PastState::of_base(base);
        let mut place = first_segment(&self.segments.usable, base)?;
        loop {
            let (scan, segment) = (self.scan(place), self.segments.usable[place].clone());
            if let Some(cut) =
                scan.last_cut.clone().filter(|cut| includes(&cut.revisions, position))
            {
                state.segments.push((segment, cut.end));
                (state.time_ms, state.revisions) = (cut.time_ms, cut.revisions);
                state.credentials = cut.credentials;
                return Some(state);
            }
            if self.break_after(place, &scan).is_some() {
                return None;
            }
            state.segments.push((segment, scan.whole_bytes));
            place += 1;
        }
    }

    /// Returns a warning if changes between the state and the requested time may be missing.
    pub(crate) fn gap_warning(&mut self, reach: &Reach) -> Result<Option<String>, BackupError> {
        let last_ms = reach.state.time_ms;
        let time_ms = match self.moment {
            PastMoment::Time(time_ms) if *time_ms > last_ms => *time_ms,
            _ => return Ok(None),
        };
        let cut = self.next_cut(reach);
        let is_seamless = |cut: &Cut| {
            cut.revisions == reach.state.revisions || cut.time_ms.saturating_sub(last_ms) <= GAP_MS
        };
        if cut.as_ref().is_some_and(is_seamless) {
            return Ok(None);
        }
        let bases = self.directory.base_files()?.into_iter().map(|(taken_ms, _)| taken_ms);
        let later = bases.chain(cut.map(|cut| cut.time_ms)).filter(|at_ms| *at_ms > time_ms);
        let last = utc(last_ms);
        let place = match later.min().map(utc) {
            Some(next) => format!("in a gap without restore points, from {last} to {next}"),
            None if time_ms - last_ms > GAP_MS => format!("after the last restore point, {last}"),
            None => return Ok(None),
        };
        Ok(Some(format!("the requested time lies {place}; any writes since {last} are missing")))
    }

    /// Returns the cut of the same chain that follows a state.
    fn next_cut(&mut self, reach: &Reach) -> Option<Cut> {
        let mut place = reach.segments.clone().next_back()?;
        loop {
            let scan = self.scan(place);
            if scan.next_cut.is_some() || self.break_after(place, &scan).is_some() {
                return scan.next_cut;
            }
            place += 1;
        }
    }

    /// Returns the time of the last cut in the segments.
    pub(crate) fn last_cut_ms(&mut self) -> Option<u64> {
        let mut places = (0..self.segments.usable.len()).rev();
        places.find_map(|place| self.scan(place).times_ms.iter().map(|cut| cut.0).max())
    }

    /// Returns the spans of time on the way from a base that have restore points.
    pub(crate) fn spans_ms(&mut self, reach: &Reach) -> Vec<std::ops::RangeInclusive<u64>> {
        let mut spans = Vec::new();
        let [mut first_ms, mut last_ms] = [reach.state.base.header.taken_ms; 2];
        let cuts = reach.segments.clone().flat_map(|place| self.scan(place).times_ms);
        for (time_ms, has_changed) in cuts.filter(|cut| cut.0 <= reach.state.time_ms) {
            if has_changed && time_ms.saturating_sub(last_ms) > GAP_MS {
                spans.push(first_ms..=last_ms);
                first_ms = time_ms;
            }
            last_ms = last_ms.max(time_ms);
        }
        spans.push(first_ms..=last_ms);
        spans
    }

    /// Returns why the way ends with a segment; `None` if the next one continues it.
    fn end_after(&self, place: usize, scan: &Scan) -> Option<End> {
        if scan.next_cut.is_some() {
            return Some(End::Passed);
        }
        let passed = || (!self.admits(self.segments.usable.get(place + 1)?)).then_some(End::Passed);
        self.break_after(place, scan).or_else(passed)
    }

    /// Like [`Self::end_after`], regardless of the moment.
    fn break_after(&self, place: usize, scan: &Scan) -> Option<End> {
        let SegmentFile { path, header, .. } = &self.segments.usable[place];
        if let Tail::Damaged(what) = &scan.tail {
            return Some(End::Broken(format!("{}: {what}", path.display())));
        }
        let next = self.segments.usable.get(place + 1);
        let Some(next) = next.filter(|next| next.header.chain == header.chain) else {
            // A restarted backup removes a torn frame, so only the newest segment has one.
            let is_cut_off = scan.tail == Tail::Torn && next.is_some();
            let cut_off = is_cut_off.then(|| format!("{}: it ends early", path.display()));
            return Some(self.gap_before(place + 1).or(cut_off).map_or(End::OfChain, End::Broken));
        };
        let begins = &next.header.revisions;
        if !scan.ends_with_cut
            || !includes(&scan.position, begins)
            || !includes(begins, &header.revisions)
        {
            let (path, next) = (path.display(), next.path.display());
            let apart = || format!("{path}: it ends early, or {next} does not continue it");
            return Some(End::Broken(self.gap_before(place + 1).unwrap_or_else(apart)));
        }
        None
    }

    /// Returns the problem of the first missing or unusable segment between the usable ones at
    /// `place - 1` and `place`.
    pub(crate) fn gap_before(&self, place: usize) -> Option<String> {
        let Listing { usable, unusable } = &self.segments;
        let after = place.checked_sub(1).map(|before| usable[before].number);
        let before = usable.get(place).map(|file| file.number);
        let is_between = |number| Some(number) > after && before.is_none_or(|it| number < it);
        // Version 0.1.1 may crash before the header of the newest segment is written.
        let mut found = unusable.iter().filter(|it| before.is_some() || !it.is_stub);
        if let Some(file) = found.find(|file| is_between(file.number)) {
            return Some(file.problem.clone());
        }
        let missing = after.map_or(before?.checked_sub(1)?, |after| after.saturating_add(1));
        (missing > 0 && is_between(missing))
            .then(|| format!("{} is missing", self.directory.segment_path(missing).display()))
    }

    /// Returns the problem that hides a later state which the moment would admit.
    pub(crate) fn hidden_after(&mut self, reach: &Reach) -> Option<String> {
        if self.moment.is_exactly(&reach.state) {
            return None;
        }
        match &reach.end {
            End::Passed => None,
            End::Broken(problem) => Some(problem.clone()),
            End::OfChain => self.hidden_in_later_chains(reach),
        }
    }

    fn hidden_in_later_chains(&mut self, reach: &Reach) -> Option<String> {
        if let Some(problem) = self.later_base_problem(reach.state.time_ms) {
            return Some(problem);
        }
        for place in reach.segments.end..self.segments.usable.len() {
            if !self.admits(&self.segments.usable[place]) {
                return None;
            }
            if let Some(problem) = self.orphaned(place).or_else(|| self.gap_before(place + 1)) {
                return Some(problem);
            }
        }
        self.lost_end(reach.state.time_ms)
    }

    /// Returns the problem of a base after `time_ms` that the moment would admit.
    fn later_base_problem(&mut self, time_ms: u64) -> Option<String> {
        let is_wanted = |taken_ms: u64| match self.moment {
            PastMoment::Time(latest_ms) => time_ms < taken_ms && taken_ms <= *latest_ms,
            PastMoment::Latest | PastMoment::Position(_) => time_ms < taken_ms,
        };
        if let Some(base) = self.bases.unusable.iter().find(|base| is_wanted(base.number)) {
            return Some(base.problem.clone());
        }
        let mut later = self.admitted_bases();
        later.retain(|base| base.header.taken_ms > time_ms);
        later.iter().find_map(|base| self.base_problem(base))
    }

    /// Returns the problem of a segment that no intact base leads to, if it holds a cut or damage.
    pub(crate) fn orphaned(&mut self, place: usize) -> Option<String> {
        let (scan, path) = (self.scan(place), self.segments.usable[place].path.display());
        match scan.tail {
            Tail::Damaged(what) => Some(format!("{path}: {what}")),
            Tail::Clean | Tail::Torn if self.is_unreported(place) => None,
            Tail::Clean | Tail::Torn => scan.cut.map(|_| {
                format!("{path}: it cannot be restored; its base is missing or unfinished")
            }),
        }
    }

    /// Returns whether no cut of a segment was ever reported as restorable, as happens while the
    /// base of its chain is unfinished.
    pub(crate) fn is_unreported(&self, place: usize) -> bool {
        match self.recorded_ms {
            Some(recorded_ms) => self.segments.usable[place].header.begun_ms > recorded_ms,
            None => self.bases.usable.is_empty() && self.bases.unusable.is_empty(),
        }
    }

    /// Returns the problem of a directory that has changes but no usable base at all.
    pub(crate) fn first_segment_without_base(&mut self) -> Option<String> {
        let has_only_changes = self.bases.usable.is_empty() && !self.segments.usable.is_empty();
        has_only_changes.then(|| self.orphaned(0)).flatten()
    }

    /// Returns the problem if cuts after `time_ms` were reported as restorable.
    pub(crate) fn lost_end(&self, time_ms: u64) -> Option<String> {
        let recorded = utc(self.recorded_ms.filter(|recorded_ms| *recorded_ms > time_ms)?);
        let last = self.segments.usable.last();
        let next = self.directory.segment_path(last.map_or(1, |it| it.number.saturating_add(1)));
        let cut_off = last.map(|last| format!("{} ends early, or ", last.path.display()));
        let (cut_off, next) = (cut_off.unwrap_or_default(), next.display());
        Some(format!(
            "changes up to {recorded} were recorded, but {cut_off}{next} is missing or empty"
        ))
    }

    /// Returns the bases that are not too late for the moment, the newest first.
    pub(crate) fn admitted_bases(&self) -> Vec<BaseFile> {
        let admits = |it: &&BaseFile| self.moment.admits(it.header.taken_ms, &it.header.revisions);
        self.bases.usable.iter().rev().filter(admits).cloned().collect()
    }

    /// Returns the problems of all files that were looked at, and the gaps between segments.
    pub(crate) fn known_problems(&self) -> Vec<String> {
        let is_crashed = |number| self.segments.usable.last().is_none_or(|it| it.number < number);
        let segments =
            self.segments.unusable.iter().filter(|it| !it.is_stub || !is_crashed(it.number));
        let unusable = self.bases.unusable.iter().chain(segments).map(|it| it.problem.clone());
        let gaps = (1..self.segments.usable.len()).filter_map(|place| self.gap_before(place));
        let bases = self.base_problems.values().flatten().cloned();
        let problems: std::collections::BTreeSet<String> =
            unusable.chain(gaps).chain(bases).collect();
        problems.into_iter().collect()
    }

    /// No cut of a segment is before its beginning.
    fn admits(&self, segment: &SegmentFile) -> bool {
        self.moment.admits(segment.header.begun_ms, &segment.header.revisions)
    }

    fn scan(&mut self, place: usize) -> Scan {
        let segment = &self.segments.usable[place];
        let scan = || Scan::of(segment, self.moment);
        self.scans.entry(segment.number).or_insert_with(scan).clone()
    }
}

/// Returns the place of the segment in which the changes after a base begin.
pub(crate) fn first_segment(segments: &[SegmentFile], base: &BaseFile) -> Option<usize> {
    let revisions = &base.header.revisions;
    let mut place =
        segments.iter().rposition(|segment| includes(revisions, &segment.header.revisions))?;
    // While no key changes, later segments begin at the same revisions, but credentials may differ.
    while let [.., before, segment] = &segments[..=place]
        && segment.header.begun_ms > base.header.taken_ms
        && (before.header.chain, before.number + 1) == (segment.header.chain, segment.number)
    {
        place -= 1;
    }
    (!base.is_standalone()).then_some(place)
}

#[cfg(test)]
mod tests {
    use aspen_core::{Revision, ShardId};

    use super::*;
    use crate::follow::layout::segment::{CLUSTER_FORMAT, ChangeRecord, SegmentHeader, beginning};
    use crate::{BackupHeader, Location, frame};

    #[test]
    fn only_a_pause_in_which_keys_changed_is_a_gap() {
        let directory = tempfile::tempdir().unwrap();
        let files = FollowDirectory::new(&Location::local(directory.path()));
        let at = |revision| Revisions::from([(ShardId::new(0), Revision::new(revision))]);
        let segments =
            [(1, 0, 1, [(1, 2), (3, 3), (20, 4)]), (2, 39, 4, [(40, 5), (41, 5), (60, 5)])];
        for (number, begun, revision, cuts) in segments {
            let (begun_ms, revisions) = (begun * 1000, at(revision));
            let header = SegmentHeader { origin: [0; 16], chain: [0; 16], begun_ms, revisions };
            let mut bytes = beginning(&header, CLUSTER_FORMAT).unwrap();
            for (seconds, revision) in cuts {
                let cut = ChangeRecord::Cut { time_ms: seconds * 1000, revisions: at(revision) };
                bytes.extend(frame::encode(&vec![cut]).unwrap());
            }
            std::fs::write(files.segment_path(number).path(), bytes).unwrap();
        }
        let header = BackupHeader { id: [0; 16], taken_ms: 0, is_stale: false, revisions: at(1) };
        let base = BaseFile { path: Location::local("base"), header, manifest: None, len_bytes: 0 };
        for (seconds, is_gap) in [(2, false), (10, true), (20, false), (30, true), (50, false)] {
            let moment = PastMoment::Time(seconds * 1000);
            let mut catalog = Catalog::open(files.clone(), &moment).unwrap();
            let reach = catalog.reach(&base);
            let warning = catalog.gap_warning(&reach).unwrap();
            assert_eq!(
                warning.map(|text| text.contains("gap")),
                is_gap.then_some(true),
                "{seconds}"
            );
        }
    }
}
