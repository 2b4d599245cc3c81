//! Possible states of records, from the outcomes of the writes to them.

use std::collections::BTreeMap;

use parking_lot::Mutex;

use super::item::Item;
use crate::check::Violation;
use crate::workload::write_outcome::WriteOutcome;

/// The possible states of each record; `None` stands for no record. Each record has one writer,
/// which writes sequentially.
#[derive(Default)]
pub(super) struct Possible {
    records: Mutex<BTreeMap<u64, Vec<Option<Item>>>>,
    /// Inserts of unknown outcome.
    inserts: Mutex<Vec<(u64, Item)>>,
}

impl Possible {
    /// Records the outcome of a write. One of unknown outcome may take effect until another write
    /// changes the record, which then conflicts with what the first one has read.
    pub(super) fn complete(
        &self,
        id: u64,
        written: Option<Item>,
        has_changed: bool,
        outcome: WriteOutcome,
    ) {
        let mut records = self.records.lock();
        let possible = records.entry(id).or_insert_with(|| vec![None]);
        match outcome {
            WriteOutcome::NotApplied => return,
            WriteOutcome::Applied(_) if has_changed => possible.clear(),
            WriteOutcome::Applied(_) | WriteOutcome::Unknown => {}
        }
        possible.push(written);
    }

    /// Records an insert of unknown outcome. It has read nothing, so like a plain put it may take
    /// effect after later writes.
    pub(super) fn may_be_inserted(&self, id: u64, item: Item) {
        self.inserts.lock().push((id, item));
    }

    /// Checks the state of a record that its writer found, or the final check.
    pub(super) fn judge(&self, id: u64, found: Option<&Item>) -> Result<(), Violation> {
        let records = self.records.lock();
        let is_possible = match records.get(&id) {
            Some(possible) => possible.iter().any(|it| it.as_ref() == found),
            None => found.is_none(),
        };
        let is_inserted = |(at, item): &(u64, Item)| (*at, Some(item)) == (id, found);
        match is_possible || self.inserts.lock().iter().any(is_inserted) {
            true => Ok(()),
            false => {
                let detail = format!("{id} is {found:?}, not of {:?}", records.get(&id));
                Err(Violation::new("records are what acknowledged writes made of them", detail))
            }
        }
    }

    /// Checks all records at the end.
    pub(super) fn check(&self, found: &BTreeMap<u64, Item>) -> Result<(), Violation> {
        let written: Vec<u64> = self.records.lock().keys().copied().collect();
        let mut ids = written.into_iter().chain(found.keys().copied());
        ids.try_for_each(|id| self.judge(id, found.get(&id)))
    }
}
