//! The newest files of a branch. Reading them blocks, but does not depend on the branch's size.

use std::sync::Arc;

use aspen_core::request::credentials::Credentials;

use super::branch::{BaseName, Branch};
use super::catalog::first_segment;
use super::directory::{BaseFile, FollowDirectory, SegmentFile};
use super::segment::{ChangeRecord, Revisions, SegmentReader, Tail};
use crate::follow::record::metrics;
use crate::follow::record::readable::{open_base, unless_lost};
use crate::follow::record::witness::Witness;
use crate::{BackupError, Location};

/// How many segments, and how many of their bytes, are searched for recent changes.
const RECENT_SEGMENTS: usize = 32;
const RECENT_SEGMENT_BYTES: u64 = 8 * 1024 * 1024;

/// Where a branch ends.
#[derive(Default)]
pub(crate) struct Tip {
    /// The newest base, if its header can be read.
    pub(crate) base: Option<BaseFile>,
    /// The first segment of that base, if it belongs to `chain`.
    pub(crate) base_segment: Option<u64>,
    pub(crate) chain: Option<ChainEnd>,
    /// The highest number of a segment, whether it is usable or not.
    pub(crate) last_number: u64,
    /// The latest time in any file, in Unix milliseconds.
    pub(crate) time_ms: u64,
}

/// The newest usable segment.
pub(crate) struct ChainEnd {
    pub(crate) segment: SegmentFile,
    pub(crate) format: u32,
    pub(crate) whole_bytes: u64,
    pub(crate) position: Revisions,
    pub(crate) cut_ms: Option<u64>,
    pub(crate) credentials: Option<Arc<Credentials>>,
    pub(crate) witness: Witness,
    /// Why nothing may be appended.
    pub(crate) damage: Option<String>,
    /// Later files that a crash has left without a header.
    pub(crate) stubs: Vec<Location>,
}

impl Tip {
    pub(crate) fn read(branch: &Branch) -> Result<Self, BackupError> {
        // First, so that a previous writer cannot be ahead of the files that are read.
        let reported_ms = metrics::last_time_ms(&FollowDirectory::new(&branch.path));
        let name = branch.bases()?.pop();
        let first = name.as_ref().and_then(|name| name.first_segment).unwrap_or(0);
        let first = first.saturating_sub(RECENT_SEGMENTS as u64);
        let mut numbers = branch.segments(first..u64::MAX)?;
        if numbers.is_empty() && first > 0 {
            numbers = branch.segments(0..u64::MAX)?;
        }
        let mut tip = Self {
            chain: ChainEnd::find(branch, &numbers)?,
            last_number: numbers.last().copied().unwrap_or(0),
            time_ms: reported_ms.unwrap_or(0),
            ..Self::default()
        };
        if let Some(chain) = &mut tip.chain {
            tip.time_ms = tip.time_ms.max(chain.time_ms());
            if reported_ms > Some(chain.time_ms()) {
                let path = chain.segment.path.display();
                chain.damage.get_or_insert(format!("the changes at the end of {path} are missing"));
            }
        }
        if let Some(name) = name {
            tip.time_ms = tip.time_ms.max(name.taken_ms);
            tip.base = unless_lost(&name.path, open_base(&name.path))?;
            tip.base_segment = tip.find_base_segment(branch, &name)?;
        }
        Ok(tip)
    }

    fn find_base_segment(
        &self,
        branch: &Branch,
        name: &BaseName,
    ) -> Result<Option<u64>, BackupError> {
        let (Some(base), Some(chain)) = (&self.base, &self.chain) else { return Ok(None) };
        let number = match name.first_segment {
            None if !base.is_standalone() => search_first_segment(branch, base)?,
            named => named,
        };
        let Some(path) = number.map(|number| branch.segment_path(number)) else { return Ok(None) };
        let first = unless_lost(&path, SegmentReader::reopen(&path))?;
        Ok(first.filter(|first| first.header.chain == chain.segment.header.chain).and(number))
    }
}

/// Finds the first segment after a base whose name does not say.
pub(crate) fn search_first_segment(
    branch: &Branch,
    base: &BaseFile,
) -> Result<Option<u64>, BackupError> {
    let taken_ms = base.header.taken_ms;
    let segments =
        FollowDirectory::new(&branch.path).within(taken_ms..=taken_ms).segments()?.usable;
    if base.is_standalone() {
        let earlier = segments.iter().take_while(|segment| segment.header.begun_ms < taken_ms);
        return Ok(Some(earlier.last().map_or(0, |segment| segment.number.saturating_add(1))));
    }
    Ok(first_segment(&segments, base).map(|place| segments[place].number))
}

impl ChainEnd {
    pub(crate) fn time_ms(&self) -> u64 {
        self.cut_ms.unwrap_or(0).max(self.segment.header.begun_ms)
    }

    fn find(branch: &Branch, numbers: &[u64]) -> Result<Option<Self>, BackupError> {
        let (mut damage, mut stubs) = (None, Vec::new());
        let mut recent = numbers.iter().rev().take(RECENT_SEGMENTS).copied();
        while let Some(number) = recent.next() {
            let path = branch.segment_path(number);
            match unless_lost(&path, Self::read(&path, number))? {
                Some(Some(mut end)) => {
                    end.add_earlier_changes(branch, recent)?;
                    return Ok(Some(Self { damage: end.damage.or(damage), stubs, ..end }));
                }
                Some(None) if !path.is_remote() => stubs.push(path),
                _ => damage = Some(format!("{} cannot be read", path.display())),
            }
        }
        Ok(None)
    }

    fn add_earlier_changes(
        &mut self,
        branch: &Branch,
        numbers: impl Iterator<Item = u64>,
    ) -> Result<(), BackupError> {
        let (mut next, mut bytes) = (self.segment.header.clone(), self.whole_bytes);
        for number in numbers {
            if bytes >= RECENT_SEGMENT_BYTES && !self.witness.is_empty() {
                break;
            }
            let path = branch.segment_path(number);
            let is_continued = |earlier: &Self| {
                earlier.segment.header.chain == next.chain
                    && *earlier.witness.position_at_cut() == next.revisions
            };
            let earlier = unless_lost(&path, Self::read(&path, number))?.flatten();
            let Some(earlier) = earlier.filter(is_continued) else { break };
            self.witness.prepend(earlier.witness);
            (next, bytes) = (earlier.segment.header, bytes + earlier.whole_bytes);
        }
        Ok(())
    }

    /// Returns `None` for a stub.
    fn read(path: &Location, number: u64) -> Result<Option<Self>, BackupError> {
        let Some(mut reader) = SegmentReader::open(path)? else { return Ok(None) };
        let mut witness = Witness::new(reader.position.clone());
        let (mut cut_ms, mut credentials) = (None, None);
        while let Some(records) = reader.next_records()? {
            for record in records {
                witness.note(&record);
                match record {
                    ChangeRecord::Cut { time_ms, .. } => cut_ms = cut_ms.max(Some(time_ms)),
                    ChangeRecord::Credentials(changed) => credentials = changed,
                    ChangeRecord::Changes { .. } => {}
                }
            }
        }
        let SegmentReader { format, header, whole_bytes, position, tail, .. } = reader;
        let damage = match tail {
            Tail::Damaged(what) => Some(format!("{}: {what}", path.display())),
            Tail::Clean | Tail::Torn => None,
        };
        let (segment, stubs) = (SegmentFile { path: path.clone(), number, header }, Vec::new());
        Ok(Some(Self {
            segment,
            format,
            whole_bytes,
            position,
            cut_ms,
            credentials,
            witness,
            damage,
            stubs,
        }))
    }
}
