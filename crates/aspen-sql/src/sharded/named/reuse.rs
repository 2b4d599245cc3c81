//! Attaches a query's tables to a kept connection, and detaches them afterwards.

use std::sync::Arc;

use aspen_core::{KeyRange, SqlError};

use super::super::kept::{KeptConnection, Origin, RunLength};
use super::super::slot::Slot;
use super::open_table::OpenTable;
use super::opened::Opened;
use super::{NamedTables, OpenNamed, read};
use crate::run::GuardedConnection;

/// A run is short if it reads and returns no more rows than this.
const SHORT_RUN_ROWS: u64 = 100;

/// What a kept connection knows of a table.
pub(in super::super) struct KeptTable {
    name: String,
    slot: Slot<OpenTable>,
    shape: TableShape,
    opened: Option<Arc<Opened>>,
    /// See [`super::open_table::TableWork`]. It is found while the query is compiled.
    helpful: Vec<usize>,
}

impl KeptTable {
    /// Returns the ranges of its rows and of its metadata, if it need not be opened again.
    pub(in super::super) fn ranges(&self) -> Option<[Vec<KeyRange>; 2]> {
        let opened = self.opened.as_ref().filter(|it| !it.is_sampled())?;
        Some([opened.ranges(), opened.metadata().collect()])
    }
}

/// What is known of the tables that a connection has kept.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(in super::super) enum Metadata {
    /// They are those of another namespace or shard.
    Foreign,
    Unchecked,
    /// It was unchanged when the session's snapshot was taken.
    Confirmed,
}

/// All that compiling a query asks of a table.
#[derive(PartialEq)]
struct TableShape {
    columns: Vec<(String, &'static str)>,
    /// For each column, its collation and whether it holds the id, and holds it as it is stored.
    traits: Vec<(Option<&'static str>, bool, bool)>,
    indexes: Vec<(String, Vec<usize>)>,
    is_sampled: bool,
}

impl TableShape {
    fn of(table: &OpenTable) -> Self {
        let (columns, rows) = (table.columns(), &table.rows);
        let traits =
            |at| (rows.collation(at).map(|it| it.0), rows.is_id(at), table.is_stored_id(at));
        let traits = (0..columns.len()).map(traits).collect();
        Self { columns, traits, indexes: table.indexes.clone(), is_sampled: rows.is_sampled() }
    }
}

impl NamedTables<'_> {
    /// Opens the tables of a kept connection. Returns it unless one of them has changed its shape.
    pub(in super::super) fn reuse(
        &mut self,
        kept: KeptConnection,
        metadata: Metadata,
        open: OpenNamed<'_>,
    ) -> Result<Option<GuardedConnection>, SqlError> {
        let mut list = Vec::new();
        for known in &kept.tables {
            let table = match &known.opened {
                Some(opened) if self.is_current(opened, metadata)? => {
                    Some(self.table_of(&known.name, opened.clone()))
                }
                _ => self
                    .open_table(open, &known.name)?
                    .filter(|it| TableShape::of(it) == known.shape),
            };
            let Some(table) = table else { return Ok(None) };
            list.push(table);
        }
        kept.session.set(Some(self.session));
        (self.slots, self.list) = ((kept.session, Vec::new()), list);
        for (known, table) in kept.tables.into_iter().zip(&self.list) {
            known.slot.set(Some(table));
            table.work.lock().helpful = known.helpful;
            self.slots.1.push(known.slot);
        }
        Ok(Some(kept.connection))
    }

    fn is_current(&self, opened: &Opened, metadata: Metadata) -> Result<bool, SqlError> {
        if metadata != Metadata::Unchecked {
            return Ok(metadata == Metadata::Confirmed);
        }
        self.session.all_revisions()?;
        opened.is_current(&|range, limit| read(self.session, range, limit))
    }

    /// Returns whether the query has read and `returned` few rows.
    pub(in super::super) fn were_few_rows(&self, returned: u64) -> bool {
        self.list.iter().map(|it| it.work.lock().rows_read).sum::<u64>().max(returned)
            <= SHORT_RUN_ROWS
    }

    /// Detaches the tables, unless the rows have a say in what the query's names mean.
    pub(in super::super) fn into_kept(
        self,
        connection: GuardedConnection,
        length: RunLength,
        origin: Origin,
    ) -> Option<KeptConnection> {
        let may_claim_names =
            self.text.shares_names && self.list.iter().any(|it| it.rows.is_sampled());
        if may_claim_names || !self.added_columns().is_empty() {
            return None;
        }
        let (session, slots) = self.slots;
        let tables = self.list.iter().zip(slots).map(|(table, slot)| {
            slot.set(None);
            let (name, helpful) =
                (table.name.clone(), std::mem::take(&mut table.work.lock().helpful));
            let shape = TableShape::of(table);
            let opened = table.rows.may_be_kept(shape.columns.len()).then(|| table.rows.clone());
            KeptTable { name, slot, shape, opened, helpful }
        });
        let (query, settings) =
            (self.query.to_owned(), (self.has_shard_column, self.session.pushdown));
        Some(KeptConnection {
            query,
            settings,
            connection,
            session,
            tables: tables.collect(),
            length,
            origin,
        })
    }
}
