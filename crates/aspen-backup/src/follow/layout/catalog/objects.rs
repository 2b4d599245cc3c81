//! The catalog of a backup in object storage, where every read costs a request.
//!
//! Each object is downloaded once, for its header, its verification and its keys together.

use std::collections::BTreeMap;

use super::scan::Scan;
use super::{Catalog, first_segment};
use crate::follow::layout::directory::{
    BaseFile, FollowDirectory, Listing, SeenSegments, first_segment_of, is_archived, narrow,
};
use crate::follow::layout::segment::{ChangeRecord, SegmentReader, includes};
use crate::follow::record::metrics;
use crate::follow::restore::past_keys::{KeyQuery, Survey};
use crate::follow::restore::past_state::completed;
use crate::follow::restore::prefetch::Prefetch;
use crate::{BackupError, PastMoment};

/// After so many archived segments, a search reports them instead of trying all later ones.
const ARCHIVED_SEGMENTS_MAX: usize = 64;

impl<'a> Catalog<'a> {
    fn empty(directory: FollowDirectory, moment: &'a PastMoment) -> Self {
        // First, so that a running backup cannot be ahead of the files that are read.
        let recorded_ms = metrics::last_time_ms(&directory);
        let (bases, segments) = (Listing::new(), Listing::new());
        let (scans, base_problems) = Default::default();
        Self { directory, moment, bases, segments, recorded_ms, scans, base_problems }
    }

    /// Reads the newest intact base that the moment admits, and the segments from there to the
    /// moment.
    pub(in crate::follow) fn of_needed_objects(
        directory: FollowDirectory,
        moment: &'a PastMoment,
        query: &KeyQuery,
    ) -> Result<(Self, Option<Survey>), BackupError> {
        let mut catalog = Self::empty(directory.clone(), moment);
        let Some((base, mut survey)) = catalog.read_base(query)? else {
            return Ok((catalog, None));
        };
        catalog.read_segments(Some(&base), Some(&mut survey))?;
        // The start of an older release's base is found by time, which a wrong clock misleads.
        let is_misled = first_segment_of(&base.path).is_none()
            && !base.is_standalone()
            && first_segment(&catalog.segments.usable, &base).is_none();
        if is_misled && catalog.segments.unusable.is_empty() {
            return Ok((Self::of_all_objects(directory, moment)?.0, None));
        }
        Ok((catalog, Some(survey)))
    }

    /// Reads everything from the first base that is not archived. Also returns whether earlier
    /// objects are.
    pub(in crate::follow) fn of_all_objects(
        directory: FollowDirectory,
        moment: &'a PastMoment,
    ) -> Result<(Self, bool), BackupError> {
        let mut catalog = Self::empty(directory, moment);
        catalog.bases = catalog.directory.bases()?;
        let first = catalog.bases.usable.first().cloned();
        let taken_ms = first.as_ref().map(|base| base.header.taken_ms);
        let has_old_bases = forget_archived(&mut catalog.bases, taken_ms);
        catalog.read_segments(first.as_ref().filter(|_| has_old_bases), None)?;
        let usable = &catalog.segments.usable;
        let needed = first.and_then(|base| Some(usable[first_segment(usable, &base)?].number));
        let has_old_segments = forget_archived(&mut catalog.segments, needed);
        if has_old_segments {
            catalog.segments.usable.retain(|segment| Some(segment.number) >= needed);
        }
        Ok((catalog, has_old_bases || has_old_segments))
    }

    fn read_base(&mut self, query: &KeyQuery) -> Result<Option<(BaseFile, Survey)>, BackupError> {
        for (taken_ms, path) in self.directory.base_files()?.into_iter().rev() {
            if matches!(self.moment, PastMoment::Time(time_ms) if taken_ms > *time_ms) {
                continue;
            }
            let read = match BaseFile::read(&path) {
                Ok((base, _))
                    if !self.moment.admits(base.header.taken_ms, &base.header.revisions) =>
                {
                    continue;
                }
                Ok((base, reader)) => {
                    Survey::of_base(&base, reader, query).map(|survey| (base, survey))
                }
                Err(error) => Err(error),
            };
            match read {
                Ok((base, survey)) => {
                    self.base_problems.insert(path.path().to_owned(), None);
                    self.bases.usable.push(base.clone());
                    return Ok(Some((base, survey)));
                }
                // Earlier bases are archived too. Only for a position may it be the wrong one.
                Err(error)
                    if is_archived(&error) && !matches!(self.moment, PastMoment::Position(_)) =>
                {
                    return Err(error);
                }
                Err(error) => self.bases.add(taken_ms, &path, Err(error))?,
            }
        }
        Ok(None)
    }

    /// Reads the segments after a base, or all. With a survey, it stops once the moment has passed.
    fn read_segments(
        &mut self,
        base: Option<&BaseFile>,
        mut survey: Option<&mut Survey>,
    ) -> Result<(), BackupError> {
        let first = base.and_then(|base| first_segment_of(&base.path));
        let mut files = self.directory.segment_files(first.unwrap_or(0))?;
        let mut readers = match base.filter(|_| first.is_none()) {
            Some(base) => narrow(&mut files, &(base.header.taken_ms..=u64::MAX))?,
            None => BTreeMap::new(),
        };
        let downloads = Prefetch::new(
            files.iter().map(|(number, path)| (path.clone(), readers.remove(number))),
        );
        let (mut seen, moment) = (SeenSegments::default(), self.moment);
        for ((number, path), opened) in files.into_iter().zip(downloads) {
            let mut visit = |record: &ChangeRecord| {
                if let Some(survey) = &mut survey {
                    survey.add(number, record, moment);
                }
            };
            let scan = |reader: SegmentReader| {
                let segment = seen.add(number, &path, reader.header.clone())?;
                let mut scan = Scan::new(&segment);
                scan.read(reader, moment, &mut visit).map_err(|error| error.in_file(&path))?;
                self.scans.insert(number, scan);
                Ok(segment)
            };
            let segment = opened.and_then(|reader| reader.map(scan).transpose());
            self.segments.add(number, &path, segment)?;
            let Some(base) = base.filter(|_| survey.is_some()) else { continue };
            let archived = self.segments.unusable.iter().filter(|file| file.is_archived);
            if self.has_passed(base) || archived.count() >= ARCHIVED_SEGMENTS_MAX {
                break;
            }
        }
        Ok(())
    }

    /// Returns whether the segments so far reach beyond the moment.
    fn has_passed(&self, base: &BaseFile) -> bool {
        let usable = &self.segments.usable;
        let Some(last) = usable.last().filter(|last| !self.admits(last)) else { return false };
        let Some(cut) = self.scans.get(&last.number).and_then(|scan| scan.last_cut.as_ref()) else {
            return false;
        };
        let PastMoment::Position(position) = self.moment else { return true };
        base.is_standalone()
            || includes(&cut.revisions, &completed(position, &cut.revisions))
            || first_segment(usable, base)
                .is_some_and(|first| usable[first].header.chain != last.header.chain)
    }

    pub(in crate::follow) fn has_archived(&self) -> bool {
        self.bases.unusable.iter().chain(&self.segments.unusable).any(|file| file.is_archived)
    }
}

/// Drops the archived files before a number, and returns whether there were any.
fn forget_archived<F>(listing: &mut Listing<F>, before: Option<u64>) -> bool {
    listing.unusable.extract_if(.., |file| file.is_archived && Some(file.number) < before).count()
        > 0
}
