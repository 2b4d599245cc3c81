//! Delivers rows while their indexes are still being read, for a query that may stop early.

use std::collections::BTreeSet;

use aspen_core::{Key, KeyValue};

use super::super::session::Failure;
use super::conditions::Conditions;
use super::cursor::NamedSearch;
use super::index_search::{
    ENTRIES_PER_ROW, FIRST_BATCH_ROWS, IndexRace, SQL_INDEX_ENTRIES_MAX, sample_other_types,
};
use super::open_table::OpenTable;

pub(super) struct PartialSearch {
    conditions: Conditions,
    race: IndexRace,
    /// The index whose rows are delivered, and how many of its entries have been.
    index: usize,
    position: usize,
    delivered: BTreeSet<Key>,
    batch: NamedSearch,
    /// Whether `batch` has all rows, including those that were delivered.
    is_last_batch: bool,
}

impl PartialSearch {
    /// Continues a race that has no winner yet.
    pub(super) fn new(
        table: &OpenTable,
        conditions: Conditions,
        race: IndexRace,
        index: usize,
    ) -> Result<Self, Failure> {
        table.work.lock().index = Some(index);
        sample_other_types(table, index, &conditions)?;
        let (delivered, batch) = (BTreeSet::new(), NamedSearch::keys(table, Vec::new()));
        Ok(Self { conditions, race, index, position: 0, delivered, batch, is_last_batch: false })
    }

    pub(super) fn next(&mut self, table: &OpenTable) -> rusqlite::Result<Option<KeyValue>> {
        loop {
            match self.batch.next(table)? {
                Some(entry) if self.is_last_batch && self.delivered.contains(&entry.key) => {}
                None if !self.is_last_batch => {
                    self.start_batch(table).map_err(|failure| table.session.fail(failure))?;
                }
                entry => return Ok(entry),
            }
        }
    }

    fn start_batch(&mut self, table: &OpenTable) -> Result<(), Failure> {
        let end = FIRST_BATCH_ROWS.max(2 * self.position);
        let all = self.race.run(table, &self.conditions, end * ENTRIES_PER_ROW)?;
        // A scan is faster for a query that seems to need all of many rows.
        let is_short = self.position * ENTRIES_PER_ROW < SQL_INDEX_ENTRIES_MAX;
        let next = self.race.keys_of(self.index).get(self.position..end).filter(|_| is_short);
        self.is_last_batch = all.is_some() || next.is_none();
        self.batch = match (all, next) {
            (Some(mut keys), _) => {
                keys.retain(|key| !self.delivered.contains(key));
                NamedSearch::keys(table, keys)
            }
            (None, Some(next)) => {
                // Ranges may overlap, so a key may come twice.
                let new = next.iter().filter(|key| self.delivered.insert((*key).clone()));
                NamedSearch::keys(table, new.cloned().collect())
            }
            (None, None) => {
                table.work.lock().index = None;
                let rows = NamedSearch::by_ids(table, &self.conditions);
                rows.unwrap_or_else(|| NamedSearch::all(table))
            }
        };
        self.position = end;
        Ok(())
    }
}
