//! Recovery: the in-memory view of every group, rebuilt from the file.

use std::collections::BTreeMap;

use aspen_core::GroupId;
use bytes::Bytes;
use redb::{Database, ReadTransaction, ReadableDatabase, ReadableTable, ReadableTableMetadata};

use super::header::{ENTRIES, FileOwner, METADATA};
use super::journal::Journal;
use super::pending::Pending;
use super::purged_rows::PurgedRows;
use super::row::{self, Kind};
use super::slots::Slot;
use super::view::LogView;
use super::{LogError, header};

/// The contents of a file, as recovery found them.
#[derive(Debug, Default)]
pub(super) struct Recovered {
    pub(super) owner: Option<FileOwner>,
    pub(super) groups: BTreeMap<GroupId, LogView>,
    /// The sequence before which the rows of a group belong to nobody.
    forgotten: BTreeMap<GroupId, u64>,
    /// Rows of purged and forgotten entries, which were not removed yet.
    pub(super) purged_rows: PurgedRows,
    /// The key of the next row.
    pub(super) next_sequence: u64,
    /// Rows of entries read.
    pub(super) rows: u64,
}

/// Writes into redb's file what only the journal had when the process ended.
pub(super) fn replay(database: &Database, journal: &mut Journal) -> Result<(), LogError> {
    let transaction = database.begin_read()?;
    header::read(&transaction)?;
    let pass = header::read_pass(&transaction)?.wrapping_add(1);
    drop(transaction);
    let (mut pending, records) = (Pending::default(), journal.read(pass)?);
    records.iter().try_for_each(|body| pending.decode(body))?;
    if !records.is_empty() {
        pending.write(database, &[], 0, pass)?;
    }
    if !journal.is_sealed() {
        journal.seal()?;
    }
    Ok(())
}

/// Reads the whole file and checks every row.
pub(super) fn recover(transaction: &ReadTransaction) -> Result<Recovered, LogError> {
    let mut recovered = Recovered { owner: header::read(transaction)?, ..Recovered::default() };
    read_metadata(transaction, &mut recovered)?;
    read_entries(transaction, &mut recovered)?;
    Ok(recovered)
}

fn read_metadata(transaction: &ReadTransaction, to: &mut Recovered) -> Result<(), LogError> {
    let table = transaction.open_table(METADATA)?;
    let mut rows = 0;
    for row in table.iter()? {
        let (key, value) = row?;
        let (group, kind) = row::parse_metadata_key(key.value())?;
        let body = row::unseal(&key.value().to_be_bytes(), value.value())?;
        match kind {
            Kind::Vote => to.view(group).vote = Some(Bytes::copy_from_slice(body)),
            Kind::Committed => to.view(group).committed = Some(Bytes::copy_from_slice(body)),
            Kind::Purged => to.view(group).purged = Some(row::decode_purged(body)?),
            Kind::Forgotten => {
                to.forgotten.insert(group, row::decode_forgotten(body)?);
            }
        }
        rows += 1;
    }
    check_count("metadata", rows, table.len()?)
}

fn read_entries(transaction: &ReadTransaction, to: &mut Recovered) -> Result<(), LogError> {
    let table = transaction.open_table(ENTRIES)?;
    for row in table.iter()? {
        let (key, value) = row?;
        let sequence = key.value();
        if sequence < to.next_sequence {
            return Err(LogError::Corrupt(format!("entry row {sequence} is out of order")));
        }
        let (group, index, payload) = row::decode_entry(sequence, value.value())?;
        to.place(sequence, group, index, payload.len())?;
        to.next_sequence = sequence
            .checked_add(1)
            .ok_or_else(|| LogError::Corrupt("sequence overflows".to_owned()))?;
        to.rows += 1;
    }
    // A group that comes back must not get rows that seem to be from before it was forgotten.
    let forgotten = to.forgotten.values().copied().max();
    to.next_sequence = to.next_sequence.max(forgotten.unwrap_or_default());
    check_count("entries", to.rows, table.len()?)
}

/// A damaged branch page can hide whole leaves; the table's own count reveals it.
fn check_count(table: &str, found: u64, wanted: u64) -> Result<(), LogError> {
    if found == wanted {
        return Ok(());
    }
    Err(LogError::Corrupt(format!("table {table} has {found} rows, not {wanted}")))
}

impl Recovered {
    fn view(&mut self, group: GroupId) -> &mut LogView {
        self.groups.entry(group).or_default()
    }

    fn place(
        &mut self,
        sequence: u64,
        group: GroupId,
        index: u64,
        len: usize,
    ) -> Result<(), LogError> {
        if self.forgotten.get(&group).is_some_and(|before| sequence < *before) {
            self.purged_rows.add(sequence);
            return Ok(());
        }
        let view = self.view(group);
        if view.purged_upto().is_some_and(|upto| index <= upto) {
            self.purged_rows.add(sequence);
            return Ok(());
        }
        let corrupt = |what: String| LogError::Corrupt(format!("{group}/{index}: {what}"));
        let len = u32::try_from(len).map_err(|_| corrupt("entry is too long".to_owned()))?;
        if let Some(wanted) = view.next_before(u64::MAX).filter(|&wanted| wanted != index) {
            return Err(corrupt(format!("entry {wanted} is missing")));
        }
        if view.slots.push(index, Slot { sequence, len }) {
            return Ok(());
        }
        Err(corrupt("entry is out of order".to_owned()))
    }
}
