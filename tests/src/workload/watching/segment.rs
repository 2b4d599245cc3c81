//! Segments: the events that one watch delivered between two revisions.

use std::collections::BTreeMap;

use aspen_core::{Revision, WatchEvent, WatchFilter};

use crate::check::{Violation, count};

/// The events that a watch delivered for the revisions above `after`, up to `through`.
#[derive(Clone, Debug)]
pub(super) struct Segment {
    after: Revision,
    through: Revision,
    /// The kinds of changes that the watch asked for.
    filter: WatchFilter,
    /// For each delivered revision its keys, and whether each was deleted.
    told: BTreeMap<Revision, Vec<(Vec<u8>, bool)>>,
}

impl Segment {
    pub(super) fn after(revision: Revision) -> Self {
        let filter = WatchFilter::All;
        Self { after: revision, through: revision, filter, told: BTreeMap::new() }
    }

    /// The same for a watch with a filter.
    pub(super) fn filtered(self, filter: WatchFilter) -> Self {
        Self { filter, ..self }
    }

    /// Everything up to this revision was delivered.
    pub(super) fn through(&self) -> Revision {
        self.through
    }

    /// Adds one revision's events.
    pub(super) fn events(
        &mut self,
        revision: Revision,
        events: &[WatchEvent],
    ) -> Result<(), Violation> {
        if revision <= self.through || events.is_empty() {
            let detail = format!("{revision} after {}: {events:?}", self.through);
            return Err(Violation::new("a watch tells revisions in order, each once", detail));
        }
        let keys: Vec<_> =
            events.iter().map(|it| (it.key().as_bytes().to_vec(), it.is_delete())).collect();
        if !keys.is_sorted_by(|a, b| a.0 < b.0) || events.iter().any(|it| it.revision() != revision)
        {
            let detail = format!("{revision}: {events:?}");
            return Err(Violation::new("a revision's events have its keys in order", detail));
        }
        self.told.insert(revision, keys);
        self.through = revision;
        Ok(())
    }

    /// Notes that everything up to a revision was delivered.
    pub(super) fn progress(&mut self, revision: Revision) -> Result<(), Violation> {
        if revision < self.through {
            let detail = format!("{revision} after {}", self.through);
            return Err(Violation::new("progress never goes back", detail));
        }
        self.through = revision;
        Ok(())
    }

    /// Checks the notice that updates were dropped and will be delivered again.
    pub(super) fn lagging(&self, resume: Revision) -> Result<(), Violation> {
        if resume <= self.through {
            let detail = format!("resumes at {resume}, told until {}", self.through);
            return Err(Violation::new("a lagging watch repeats nothing", detail));
        }
        Ok(())
    }

    fn covers(&self, revision: Revision) -> bool {
        self.after < revision && revision <= self.through
    }
}

/// Checks that watches which cover the same revisions delivered the same, apart from their filters.
pub(super) fn must_agree(segments: &[Segment]) -> Result<(), Violation> {
    count("watch", "streams", segments.len());
    let mut truth: BTreeMap<Revision, BTreeMap<&[u8], bool>> = BTreeMap::new();
    for (revision, keys) in segments.iter().flat_map(|segment| &segment.told) {
        let known = truth.entry(*revision).or_default();
        for (key, is_delete) in keys {
            if *known.entry(key).or_insert(*is_delete) != *is_delete {
                let detail = format!("{revision}: {key:?} was set, and it was removed");
                return Err(Violation::new("all watches tell the same", detail));
            }
        }
    }
    for segment in segments {
        for (revision, keys) in truth.iter().filter(|(revision, _)| segment.covers(**revision)) {
            let wanted = keys.iter().filter(|(_, is_delete)| segment.filter.admits(**is_delete));
            let told = segment.told.get(revision).into_iter().flatten();
            if !told
                .map(|(key, is_delete)| (&key[..], is_delete))
                .eq(wanted.map(|it| (*it.0, it.1)))
            {
                let told = segment.told.get(revision);
                let detail = format!("{revision}: of {keys:?} {:?} told {told:?}", segment.filter);
                return Err(Violation::new("a watch leaves nothing out", detail));
            }
        }
    }
    Ok(())
}

/// Checks that every acknowledged write is in every watch that covers its revision.
pub(super) fn must_hold(
    segments: &[Segment],
    acknowledged: &BTreeMap<Revision, usize>,
) -> Result<(), Violation> {
    for (revision, puts) in acknowledged {
        let tells = |it: &&Segment| it.covers(*revision) && it.filter.admits(false);
        for segment in segments.iter().filter(tells) {
            let told = segment.told.get(revision);
            let told_puts = told.map_or(0, |keys| keys.iter().filter(|it| !it.1).count());
            if told_puts != *puts {
                let detail = format!("{revision}: {puts} keys were set, told of {told:?}");
                return Err(Violation::new("an acknowledged write is told as a whole", detail));
            }
        }
    }
    Ok(())
}
