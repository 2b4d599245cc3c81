//! Finds the tables and columns of a query, by compiling it until no name is missing.
//!
//! A table without a list of fields takes its columns from its first rows. An unknown name starts a
//! search of the table, for up to half of the timeout. So does a name that a subquery would
//! otherwise take from an outer table. A query runs a second time if the rows that it read have
//! fields that it may mean. `SELECT *` searches the whole table if its result has several pages.

use std::cell::Cell;
use std::sync::Arc;
use std::time::Duration;

use aspen_core::request::sql::SQL_ADDED_COLUMNS_MAX;
use aspen_core::{InvalidRequest, SqlError};
use rusqlite::Connection;

use super::super::minimum;
use super::super::session::QuerySession;
use super::super::slot::Slot;
use super::super::text::QueryText;
use super::index_search::IndexUsage;
use super::open_table::OpenTable;
use super::opened::Opened;
use super::{OpenNamed, ambiguities, read, table};
use crate::errors::store_error;
use crate::run::{CompileError, compile};
use crate::views::Views;

/// The most named tables in one query. The query is prepared once more for each.
const SQL_NAMED_TABLES_MAX: usize = 32;

/// A table, and the name of a column to add to it.
type NewColumn<'a> = (&'a Arc<OpenTable>, String);

pub(in super::super) struct NamedTables<'a> {
    pub(in super::super) session: &'a Arc<QuerySession>,
    pub(super) list: Vec<Arc<OpenTable>>,
    /// What the connections' tables see of the session, and of each table in the list.
    pub(super) slots: (Slot<QuerySession>, Vec<Slot<OpenTable>>),
    pub(super) has_shard_column: bool,
    pub(super) query: &'a str,
    pub(super) text: Arc<QueryText>,
    /// The part of the query's time that searching for fields must leave.
    reserve: Duration,
    /// A connection that has only compiled, and that declares the present columns.
    spare: Cell<Option<(Connection, Views)>>,
}

/// An equivalent of a query that gets a better plan.
pub(in super::super) struct RewrittenQuery {
    pub(in super::super) query: String,
    /// The names of the original's columns, which may quote its text.
    pub(in super::super) columns: Vec<String>,
}

impl<'a> NamedTables<'a> {
    pub(in super::super) fn new(
        session: &'a Arc<QuerySession>,
        has_shard_column: bool,
        query: &'a str,
        text: QueryText,
    ) -> Self {
        let reserve = session.stop.remaining() / 2;
        let (list, text, spare) = (Vec::new(), Arc::new(text), Cell::default());
        let slots = (Slot::new(session), Vec::new());
        Self { session, list, slots, has_shard_column, query, text, reserve, spare }
    }

    /// Opens the tables, with the columns that an earlier page has `added`. Names that stay unknown
    /// fail when the query runs.
    pub(in super::super) fn resolve(
        &mut self,
        open: OpenNamed<'_>,
        added: &[(String, String)],
    ) -> Result<(), SqlError> {
        while let Err(error) = self.compile(self.query)? {
            let is_new = |name: &&str| self.list.iter().all(|table| table.name != *name);
            let Some(name) = error.missing_table().filter(is_new) else {
                if self.add_missing_column(&error)? {
                    continue;
                }
                break;
            };
            let Some(table) = self.open_table(open, name)? else { break };
            for (_, column) in added.iter().filter(|(owner, _)| owner == name) {
                table.add_column(column);
            }
            let (connection, mut views) = self.connect()?;
            let slot = Slot::new(&table);
            table::register(&connection, &mut views, &slot).map_err(store_error)?;
            self.slots.1.push(slot);
            self.spare.set(Some((connection, views)));
            self.list.push(table);
            let count = self.list.len();
            InvalidRequest::check_limit("SQL_NAMED_TABLES_MAX", SQL_NAMED_TABLES_MAX, count)?;
        }
        self.list.iter().filter(|it| it.rows.is_sampled()).try_for_each(|it| self.claim_names(it))
    }

    pub(super) fn open_table(
        &self,
        open: OpenNamed<'_>,
        name: &str,
    ) -> Result<Option<Arc<OpenTable>>, SqlError> {
        self.session.all_revisions()?;
        let rows = Opened::new(open, name, &|range, limit| read(self.session, range, limit))?;
        Ok(rows.map(|rows| self.table_of(name, rows)))
    }

    pub(super) fn table_of(&self, name: &str, rows: Arc<Opened>) -> Arc<OpenTable> {
        OpenTable::new(name.to_owned(), rows, self.session.clone(), self.text.clone())
    }

    /// Gives a table in a subquery the fields that SQLite has found in an outer table instead.
    fn claim_names(&self, table: &Arc<OpenTable>) -> Result<(), SqlError> {
        for names in self.text.subqueries_of(&table.name) {
            let is_inside = |other: &&Arc<OpenTable>| {
                names.iter().any(|it| it.eq_ignore_ascii_case(&other.name))
            };
            let (inner, outer): (Vec<_>, Vec<_>) = self.list.iter().partition(is_inside);
            let has =
                |tables: &[&Arc<OpenTable>], name| tables.iter().any(|it| it.has_column(name));
            for name in names.iter().filter(|name| !has(&inner, name) && has(&outer, name)) {
                let found = table.survey(|it| it.eq_ignore_ascii_case(name), self.reserve);
                let is_settled = match found.map_err(store_error)? {
                    Some(field) => self.try_columns(&[(table, field)], |error| error.is_none())?,
                    None => self.session.stop.remaining() > self.reserve,
                };
                is_settled.ok_or_else(|| {
                    SqlError::InvalidSql(format!(
                        "`{name}` may be a field of `{}`; write its table's name before it",
                        table.name
                    ))
                })?;
            }
        }
        Ok(())
    }

    pub(in super::super) fn connect(&self) -> Result<(Connection, Views), SqlError> {
        if let Some(spare) = self.spare.take() {
            return Ok(spare);
        }
        let (connection, mut views) =
            super::super::open(&self.slots.0, self.has_shard_column).map_err(store_error)?;
        for table in &self.slots.1 {
            table::register(&connection, &mut views, table).map_err(store_error)?;
        }
        Ok((connection, views))
    }

    /// Adds the fields of the rows that were read, or of `all_rows`, as columns if the query may
    /// mean them. Returns whether the query must run again.
    pub(in super::super) fn widen(&self, all_rows: bool) -> Result<bool, SqlError> {
        let mut columns = Vec::new();
        for table in &self.list {
            if all_rows && self.text.has_star() {
                table.survey(|_| false, self.reserve).map_err(store_error)?;
            }
            columns.extend(table.missed_fields().into_iter().map(|name| (table, name)));
        }
        let is_wider =
            !columns.is_empty() && self.try_columns(&columns, |error| error.is_none())?;
        if is_wider {
            self.list.iter().for_each(|table| *table.index_usage.lock() = IndexUsage::default());
        }
        Ok(is_wider)
    }

    /// Returns the table and name of each added column.
    pub(in super::super) fn added_columns(&self) -> Vec<(String, String)> {
        let mut columns = Vec::new();
        for table in &self.list {
            columns
                .extend(table.added.lock().iter().map(|name| (table.name.clone(), name.clone())));
        }
        columns
    }

    pub(in super::super) fn rewritten(&self) -> Result<Option<RewrittenQuery>, SqlError> {
        let has_column = |name: &str, column: &str| {
            let mut tables = self.list.iter().filter(|it| it.name.eq_ignore_ascii_case(name));
            tables.any(|table| table.primary_index().is_some() && table.has_column(column))
        };
        if self.text.names.iter().any(|name| name.eq_ignore_ascii_case("min"))
            && let Ok(columns) = self.compile(self.query)?
            && let Some(query) = minimum::of_least_rows(self.query, has_column)
            && self.compile(&query)?.is_ok_and(|names| names.len() == columns.len())
        {
            return Ok(Some(RewrittenQuery { query, columns }));
        }
        Ok(None)
    }

    pub(in super::super) fn log_if_slow(&self, returned: u64) {
        self.list.iter().for_each(|table| table.log_if_slow(returned));
    }

    pub(in super::super) fn refuse_ambiguity(&self) -> Result<(), SqlError> {
        ambiguities::find(&self.list, &self.text).map_or(Ok(()), |it| Err(SqlError::InvalidSql(it)))
    }

    fn compile(&self, query: &str) -> Result<Result<Vec<String>, CompileError>, SqlError> {
        let mut connection = self.connect()?;
        let compiled = compile(&mut connection, query, &self.session.stop)?;
        self.spare.set(Some(connection));
        Ok(compiled)
    }

    /// Looks for a missing column among the unlisted fields. An empty table has every column, but
    /// comes last, so that it does not hide another table's field.
    fn add_missing_column(&self, error: &CompileError) -> Result<bool, SqlError> {
        let Some(path) = error.missing_column() else { return Ok(false) };
        let mut suffixes = path.match_indices('.').map(|(dot, _)| &path[dot + 1..]);
        let is_name = |name: &&str| self.text.names.contains(*name);
        let Some(name) = Some(path).filter(is_name).or_else(|| suffixes.find(is_name)) else {
            return Ok(false);
        };
        if !self.has_shard_column && name.eq_ignore_ascii_case("shard") {
            // The query is tried with that column of the views first.
            return Ok(false);
        }
        let (mut columns, mut of_empty) = (Vec::new(), Vec::new());
        for table in self.list.iter().filter(|table| !table.has_column(name)) {
            if table.sample(1)?.is_empty() {
                of_empty.push((table, name.to_owned()));
            } else {
                let field = table.survey(|field| field.eq_ignore_ascii_case(name), self.reserve);
                columns.extend(field.map_err(store_error)?.map(|field| (table, field)));
            }
        }
        let is_progress = |after: Option<&CompileError>| after != Some(error);
        let all = [&columns[..], &of_empty[..]].concat();
        // A name that two empty tables had would be ambiguous, but `USING` needs it in both.
        for choice in std::iter::once(&columns[..]).chain(of_empty.chunks(1)).chain([&all[..]]) {
            if self.try_columns(choice, is_progress)? {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// Adds columns, and keeps them if the result of compiling the query is accepted.
    fn try_columns(
        &self,
        columns: &[NewColumn<'_>],
        accept: impl Fn(Option<&CompileError>) -> bool,
    ) -> Result<bool, SqlError> {
        let before: Vec<usize> = self.list.iter().map(|table| table.added.lock().len()).collect();
        columns.iter().for_each(|(table, name)| table.add_column(name));
        let allowed = before.iter().sum::<usize>() + 1..=SQL_ADDED_COLUMNS_MAX;
        self.spare.take();
        if allowed.contains(&self.added_columns().len())
            && accept(self.compile(self.query)?.err().as_ref())
        {
            return Ok(true);
        }
        self.spare.take();
        self.list.iter().zip(before).for_each(|(table, count)| table.added.lock().truncate(count));
        Ok(false)
    }
}
