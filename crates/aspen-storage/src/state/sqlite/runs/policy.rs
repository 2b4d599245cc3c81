//! The choice of the next merge.
//!
//! A *whole* merge rewrites a segment. It removes shadowed records and expired deletions, and is
//! due when those may take as much room as the base. In between, the newest runs are merged with
//! each other, because a scan reads every run.

use std::collections::BTreeSet;
use std::sync::Arc;

use rusqlite::Result;

use super::BlockId;
use super::block::BLOCK_BYTES;
use super::kept::{self, ExpiredThrough};
use super::manifest::{Run, RunSize, Segment};
use super::reader::RunReader;

/// The usual size of a base. Larger ones make merges longer, and smaller ones make more and shorter
/// runs. Smaller in unit tests and simulated nodes, which write little.
pub(super) const SEGMENT_BYTES: u64 = if cfg!(any(test, madsim)) { 2 << 10 } else { 16 << 20 };

/// Neighbours that are smaller than this together become one segment.
const JOIN_BYTES: u64 = SEGMENT_BYTES / 4;

/// A merge that frees nothing yet must leave this much room. On a disk that is nearly full, deletes
/// would otherwise take the last of it.
const SPARE_BYTES: u64 = if cfg!(madsim) { 4 << 20 } else { 128 << 20 };

/// How urgent a merge must be.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Urgency {
    /// Worth delaying writes, to bound the space and the cost of reads.
    Overdue,
    /// Worth doing under load.
    Due,
    /// Worth doing when nothing else is written.
    Idle,
}

impl Urgency {
    /// Returns the [`garbage`] from which a segment is merged whole.
    fn garbage_max(self) -> f64 {
        match self {
            Self::Overdue => 1.5,
            Self::Due => 1.0,
            Self::Idle => 1.0 / 16.0,
        }
    }

    /// Returns how many runs a segment may have above its base.
    fn runs_max(self) -> f64 {
        let runs = if cfg!(any(test, madsim)) { 3.0 } else { 9.0 };
        if self == Self::Overdue { runs * 1.5 } else { runs }
    }
}

/// Runs that are to be merged.
pub(crate) struct Merge {
    pub(super) runs: Vec<Arc<Run>>,
    /// Whether these are all the runs of their segments.
    pub(super) is_whole: bool,
    pub(super) expired: ExpiredThrough,
    /// How far its segment is past the threshold.
    score: f64,
}

impl Merge {
    pub(crate) fn input_bytes(&self) -> u64 {
        RunSize::total(&self.runs).bytes
    }

    /// Assumes that each deletion removes an average record, and that nothing else is shadowed.
    fn output_bytes(&self) -> u64 {
        let RunSize { bytes, records, deletions, .. } = RunSize::total(&self.runs);
        let values = records.saturating_sub(deletions);
        let share = values.saturating_sub(deletions) as f64 / values.max(1) as f64;
        if self.is_whole { (bytes as f64 * share) as u64 } else { bytes }
    }
}

impl RunReader<'_> {
    /// Returns the most urgent merge that is expected to fit into `room_bytes`.
    pub(crate) fn next_merge(
        &self,
        urgency: Urgency,
        expired: ExpiredThrough,
        room_bytes: u64,
    ) -> Result<Option<Merge>> {
        let kept = kept::ids(self.connection)?;
        let (policy, segments) =
            (Policy { urgency, expired, kept }, &self.snapshot.manifest.segments);
        let fits = |merge: &Merge| policy.room_needed(merge) <= room_bytes;
        let within = |segment: &Arc<Segment>| {
            policy.whole(segment).filter(fits).or_else(|| policy.newest(segment).filter(fits))
        };
        let joins = segments.windows(2).filter_map(|pair| policy.join(&pair[0], &pair[1]));
        let merges = segments.iter().filter_map(within).chain(joins.filter(fits));
        Ok(merges.max_by(|a, b| a.score.total_cmp(&b.score)))
    }

    /// Returns whether merged runs that are kept take less room than the others.
    pub(crate) fn may_keep_more(&self) -> Result<bool> {
        let bytes: u64 = self.snapshot.manifest.runs().map(|run| run.size.bytes).sum();
        Ok(kept::merged_total(self.connection, "bytes")? < bytes)
    }
}

struct Policy {
    urgency: Urgency,
    expired: ExpiredThrough,
    kept: BTreeSet<BlockId>,
}

impl Policy {
    fn room_needed(&self, merge: &Merge) -> u64 {
        let is_kept = merge.runs.iter().any(|run| self.kept.contains(&run.id()));
        merge.output_bytes() + if is_kept { SPARE_BYTES } else { 0 }
    }

    fn whole(&self, segment: &Segment) -> Option<Merge> {
        // The merge of a kept base frees nothing yet.
        let is_kept = self.kept.contains(&segment.runs[0].id());
        let is_idle = self.urgency == Urgency::Idle;
        let urgency = if is_kept && is_idle { Urgency::Due } else { self.urgency };
        let score = garbage(segment, self.expired) / (urgency.garbage_max() * jitter(segment));
        (score >= 1.0).then(|| self.merge(segment.runs.clone(), true, score))
    }

    fn newest(&self, segment: &Segment) -> Option<Merge> {
        let newer = &segment.runs[1..];
        let score = newer.len() as f64 / (self.urgency.runs_max() * jitter(segment));
        let count = match self.urgency {
            _ if score > 1.0 => similar_runs(newer),
            Urgency::Idle => runs_out_of_proportion(newer),
            _ => 0,
        };
        (count > 1).then(|| self.merge(newer[newer.len() - count..].to_vec(), false, score))
    }

    fn join(&self, first: &Segment, second: &Segment) -> Option<Merge> {
        let bytes = RunSize::total(&first.runs).bytes + RunSize::total(&second.runs).bytes;
        let is_due = self.urgency != Urgency::Overdue && bytes < JOIN_BYTES;
        is_due.then(|| self.merge([&first.runs[..], &second.runs].concat(), true, 1.0))
    }

    fn merge(&self, runs: Vec<Arc<Run>>, is_whole: bool, score: f64) -> Merge {
        Merge { runs, is_whole, expired: self.expired, score }
    }
}

/// Estimates what a whole merge would gain, as a share of the base. Deletions are small, but slow
/// scans down, so they count by their number. They are due at half of the base, and expired ones
/// within the base at a quarter.
fn garbage(segment: &Segment, expired: ExpiredThrough) -> f64 {
    let (base, newer) = (segment.runs[0].size, RunSize::total(&segment.runs[1..]));
    let expired = if base.last_deletion <= expired.0 { base.deletions } else { 0 };
    let deletions = 2 * newer.deletions + 4 * expired;
    newer.bytes as f64 / base.bytes as f64 + deletions as f64 / base.records as f64
}

/// Varies the thresholds by a quarter. Under uniform load, all segments would be due together.
fn jitter(segment: &Segment) -> f64 {
    let hash = seahash::hash(&segment.runs[0].id().0.to_le_bytes());
    0.75 + (hash % 1_024) as f64 / 2_048.0
}

/// Counts the newest two runs, and each next one that is at most a tenth larger than those taken.
fn similar_runs(runs: &[Arc<Run>]) -> usize {
    let is_taken = |count: &usize| {
        let (older, taken) = runs.split_at(runs.len() - count);
        let next_bytes = older.last().map_or(0, |next| next.size.bytes);
        *count < 2 || next_bytes * 10 <= RunSize::total(taken).bytes * 11
    };
    (0..runs.len()).take_while(is_taken).count()
}

/// Counts the newest runs that must be merged so that each run is four times as large as all newer
/// ones. Merging all of them after each small batch would rewrite far more than was added.
fn runs_out_of_proportion(runs: &[Arc<Run>]) -> usize {
    let is_in_proportion = |place: &usize| {
        runs[*place].size.bytes > 4 * RunSize::total(&runs[place + 1..]).bytes + BLOCK_BYTES as u64
    };
    runs.len() - (0..runs.len()).take_while(is_in_proportion).count()
}
