//! A log of versionstamped keys, with single-shard and cross-shard appends.
//!
//! Invariant: an entry follows all entries that were acknowledged before it was sent. A reader that
//! continues after its last key gets every acknowledged entry, and each only once.

use std::collections::BTreeSet;

use aspen_core::{
    Key, KeyRange, Operation, ScanRequest, StampPosition, VERSIONSTAMP_BYTES, WriteCommand,
};
use parking_lot::Mutex;

use crate::check::{Violation, count};
use crate::workload::Context;
use crate::workload::key_space::{KeySpace, number, text};
use crate::workload::write_outcome::WriteOutcome;

/// The number of other partitions in which appends are decided.
const DECIDING_PARTITIONS: u64 = 4;

const IN_COMMIT_ORDER: &str = "the stamps of a log are in commit order";
const COMPLETE: &str = "the tail of a log has every acknowledged entry";

pub(super) struct StampedLog {
    name: String,
    keys: KeySpace,
    appends: Mutex<Appends>,
}

/// Entries are numbered in the order in which they were sent.
#[derive(Default)]
struct Appends {
    /// For each entry, the length of `acknowledged` when it was sent.
    predecessors: Vec<usize>,
    acknowledged: Vec<usize>,
}

/// The progress of one reader.
#[derive(Default)]
pub(super) struct Tail {
    last: Option<Key>,
    seen: BTreeSet<usize>,
    /// The number of acknowledged entries that are known to be in `seen`.
    verified: usize,
}

impl StampedLog {
    pub(super) fn new(before: &str) -> Self {
        let name = format!("{before}sharded_log");
        Self { keys: KeySpace::new(name.clone()), name, appends: Mutex::default() }
    }

    /// Appends across shards, and then appends or reads while that commit may be unfinished.
    pub(super) async fn step(&self, context: &Context, tail: &mut Tail) -> Result<(), Violation> {
        let partition = context.random.below(DECIDING_PARTITIONS);
        let deciding = KeySpace::new(format!("{}-{partition}", self.name)).key("key");
        self.append(context, vec![Operation::put(deciding, text("v"))]).await?;
        if context.random.one_in(2) {
            self.append(context, Vec::new()).await?;
        }
        self.read(context, tail).await.map(drop)
    }

    async fn append(
        &self,
        context: &Context,
        mut operations: Vec<Operation>,
    ) -> Result<(), Violation> {
        let entry = self.appends.lock().begin();
        operations.push(Operation::PutVersionstamped {
            key: self.keys.key("\0".repeat(VERSIONSTAMP_BYTES)),
            value: text(entry),
            position: StampPosition::Key(self.name.len() as u32 + 1),
            lease: None,
        });
        let written = context.write(WriteCommand::Batch { operations }).await?;
        if matches!(written.outcome(), WriteOutcome::Applied(_)) {
            self.appends.lock().acknowledged.push(entry);
        }
        Ok(())
    }

    /// Reads and checks the entries after a reader's last one. Returns whether the store responded.
    pub(super) async fn read(&self, context: &Context, tail: &mut Tail) -> Result<bool, Violation> {
        let (acknowledged, all) = (self.appends.lock().acknowledged.len(), self.keys.range(""));
        let start = tail.last.as_ref().map_or(all.start, Key::successor);
        let request = ScanRequest::new(KeyRange { start, end: all.end });
        let Some(found) = context.scan(request).await? else { return Ok(false) };
        count("sharded_watch", "stamped log entries", found.entries.len());
        let appends = self.appends.lock();
        for entry in found.entries {
            tail.take(&appends, number(&entry.value).unwrap_or(u64::MAX) as usize)?;
            tail.last = Some(entry.key);
        }
        tail.must_have(&appends.acknowledged[..acknowledged], COMPLETE).map(|()| true)
    }
}

impl Appends {
    fn begin(&mut self) -> usize {
        self.predecessors.push(self.acknowledged.len());
        self.predecessors.len() - 1
    }
}

impl Tail {
    fn take(&mut self, appends: &Appends, entry: usize) -> Result<(), Violation> {
        match appends.predecessors.get(entry) {
            Some(before) if self.seen.insert(entry) => {
                self.must_have(&appends.acknowledged[..*before], IN_COMMIT_ORDER)
            }
            _ => Err(Violation::new("a log has each sent entry once", format!("entry {entry}"))),
        }
    }

    fn must_have(&mut self, entries: &[usize], rule: &'static str) -> Result<(), Violation> {
        for entry in entries.iter().skip(self.verified) {
            if !self.seen.contains(entry) {
                let detail = format!("entry {entry} is missing up to {:?}", self.last);
                return Err(Violation::new(rule, detail));
            }
            self.verified += 1;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_concurrent_entries_may_change_places() {
        let appends = Appends { predecessors: vec![0, 0, 2], acknowledged: vec![0, 1, 2] };
        let read = |entries: [usize; 3]| {
            let mut tail = Tail::default();
            entries.into_iter().try_for_each(|entry| tail.take(&appends, entry))
        };
        assert_eq!(read([1, 0, 2]), Ok(()));
        assert_eq!(read([0, 2, 1]).unwrap_err().invariant, IN_COMMIT_ORDER);
        assert!(read([0, 1, 1]).is_err());
    }
}
