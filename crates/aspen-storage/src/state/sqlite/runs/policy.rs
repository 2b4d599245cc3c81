//! The choice of the next merge.
//!
//! A *whole* merge rewrites a segment. It removes shadowed records and expired deletions, and is
//! due when those may take as much room as the base. In between, the newest runs are merged with
//! each other, because a scan reads every run.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use rusqlite::Result;

use super::BlockId;
use super::block::{BLOCK_BYTES, space_bytes};
use super::kept::{self, ExpiredThrough};
use super::manifest::{Run, RunSize, Segment};
use super::reader::RunReader;

/// The usual size of a base. Larger ones make merges longer, and smaller ones make more and shorter
/// runs. Smaller in unit tests and simulated nodes, which write little.
pub(super) const SEGMENT_BYTES: u64 = if cfg!(any(test, madsim)) { 2 << 10 } else { 16 << 20 };

/// Neighbours that are smaller than this together become one segment.
const JOIN_BYTES: u64 = SEGMENT_BYTES / 4;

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
    /// Returns the [garbage](RunReader::garbage) from which a segment is merged whole.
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

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum MergeKind {
    Newest,
    Whole,
    /// All runs of two small segments.
    Join,
}

/// Runs that are to be merged.
pub(crate) struct Merge {
    pub(super) runs: Vec<Arc<Run>>,
    pub(super) kind: MergeKind,
    /// Whether one of them is kept, so that the merge frees nothing yet.
    pub(crate) is_kept: bool,
    pub(super) expired: ExpiredThrough,
    /// How far its segment is past the threshold.
    score: f64,
}

impl Merge {
    pub(crate) fn input_bytes(&self) -> u64 {
        RunSize::total(&self.runs).bytes
    }

    /// Returns the bytes of all runs that are in any of the merges.
    pub(crate) fn total_bytes(merges: &[Self]) -> u64 {
        let runs = merges.iter().flat_map(|merge| &merge.runs);
        BTreeMap::from_iter(runs.map(|run| (run.id(), run.size.bytes))).into_values().sum()
    }

    /// Parts are worth their cost only if they free space.
    pub(super) fn may_be_cut(&self) -> bool {
        self.kind == MergeKind::Whole && !self.is_kept
    }

    /// Returns the least room that is worth an attempt, and the most that the merge has a use for.
    pub(crate) fn room_bytes(&self) -> [u64; 2] {
        let least = match self.kind {
            _ if self.may_be_cut() => 0,
            MergeKind::Newest => output_bytes(&self.runs[self.runs.len() - 2..]),
            _ => output_bytes(&self.runs),
        };
        [least, 2 * output_bytes(&self.runs)]
    }

    /// Returns about how much room a [cut](super::cut) takes at most: a partition of each run.
    pub(crate) fn cut_bytes(&self) -> u64 {
        let partitions =
            self.runs.iter().map(|run| run.space_bytes() / run.partitions.len() as u64);
        if self.may_be_cut() { partitions.sum() } else { 0 }
    }

    /// Leaves older runs out of a merge of the newest ones until it fits. Otherwise a full disk
    /// would collect more runs than a cut has room for.
    pub(super) fn within(&self, room_bytes: u64) -> Self {
        let spare = if self.kind == MergeKind::Newest { self.runs.len() - 2 } else { 0 };
        let fits = |first: &usize| output_bytes(&self.runs[*first..]) <= room_bytes;
        Self { runs: self.runs[(0..spare).find(fits).unwrap_or(spare)..].to_vec(), ..*self }
    }
}

fn output_bytes(runs: &[Arc<Run>]) -> u64 {
    runs.iter().map(|run| run.space_bytes()).sum::<u64>() + 2 * space_bytes(BLOCK_BYTES as u64)
}

impl RunReader<'_> {
    /// Returns the merges that are due, the most urgent first. Each one outdates the others.
    pub(crate) fn due_merges(
        &self,
        urgency: Urgency,
        expired: ExpiredThrough,
    ) -> Result<Vec<Merge>> {
        let kept = kept::ids(self.connection)?;
        let (policy, segments) =
            (Policy { urgency, expired, kept }, &self.snapshot.manifest.segments);
        let joins = segments.windows(2).filter_map(|pair| policy.join(&pair[0], &pair[1]));
        let mut merges = Vec::new();
        for segment in segments {
            let whole = policy.whole(segment, self.garbage(segment, expired)?);
            // Beside a whole merge, the other one is only for a disk without room for that.
            let score = whole.as_ref().map(|whole| whole.score);
            let newest = policy.newest(segment);
            let newest = newest.map(|it| Merge { score: score.unwrap_or(it.score), ..it });
            merges.extend(whole.into_iter().chain(newest));
        }
        merges.extend(joins);
        merges.sort_by(|a, b| b.score.total_cmp(&a.score));
        Ok(merges)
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
    fn whole(&self, segment: &Segment, garbage: f64) -> Option<Merge> {
        // The merge of a kept base frees nothing yet.
        let is_kept = self.kept.contains(&segment.runs[0].id());
        let is_idle = self.urgency == Urgency::Idle;
        let urgency = if is_kept && is_idle { Urgency::Due } else { self.urgency };
        let score = garbage / (urgency.garbage_max() * jitter(segment));
        (score >= 1.0).then(|| self.merge(segment.runs.clone(), MergeKind::Whole, score))
    }

    fn newest(&self, segment: &Segment) -> Option<Merge> {
        let newer = &segment.runs[1..];
        let score = newer.len() as f64 / (self.urgency.runs_max() * jitter(segment));
        let count = match self.urgency {
            _ if score > 1.0 => similar_runs(newer),
            Urgency::Idle => runs_out_of_proportion(newer),
            _ => 0,
        };
        let runs = &newer[newer.len() - count..];
        (count > 1).then(|| self.merge(runs.to_vec(), MergeKind::Newest, score))
    }

    fn join(&self, first: &Segment, second: &Segment) -> Option<Merge> {
        let bytes = RunSize::total(&first.runs).bytes + RunSize::total(&second.runs).bytes;
        let is_due = self.urgency != Urgency::Overdue && bytes < JOIN_BYTES;
        is_due.then(|| self.merge([&first.runs[..], &second.runs].concat(), MergeKind::Join, 1.0))
    }

    fn merge(&self, runs: Vec<Arc<Run>>, kind: MergeKind, score: f64) -> Merge {
        let is_kept = runs.iter().any(|run| self.kept.contains(&run.id()));
        Merge { runs, kind, is_kept, expired: self.expired, score }
    }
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
