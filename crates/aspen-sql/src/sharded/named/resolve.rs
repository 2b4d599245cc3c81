//! Finds the tables and columns of a query, by compiling it until no name is missing.
//!
//! A table without a list of fields takes its columns from its first rows. An unknown name starts a
//! search of the table, for up to half of the timeout. `SELECT *` runs a second time if the rows
//! that it read have more fields, and searches the whole table if its result has several pages.

use std::borrow::Cow;
use std::sync::Arc;
use std::time::Duration;

use aspen_core::request::sql::SQL_ADDED_COLUMNS_MAX;
use aspen_core::{InvalidRequest, SqlError};
use rusqlite::Connection;

use super::super::minimum;
use super::super::session::QuerySession;
use super::super::text::QueryText;
use super::index_search::IndexUsage;
use super::open_table::OpenTable;
use super::{OpenNamed, read, table, warnings};
use crate::errors::store_error;
use crate::run::CompileError;
use crate::views::Views;

/// The most named tables in one query. The query is prepared once more for each.
const SQL_NAMED_TABLES_MAX: usize = 32;

/// A table, and the name of a column to add to it.
type NewColumn<'a> = (&'a Arc<OpenTable>, String);

pub(in super::super) struct NamedTables<'a> {
    pub(in super::super) session: &'a Arc<QuerySession>,
    pub(super) list: Vec<Arc<OpenTable>>,
    has_shard_column: bool,
    query: &'a str,
    text: Arc<QueryText>,
    /// The part of the query's time that searching for fields must leave.
    reserve: Duration,
}

impl<'a> NamedTables<'a> {
    pub(in super::super) fn new(
        session: &'a Arc<QuerySession>,
        has_shard_column: bool,
        query: &'a str,
        text: QueryText,
    ) -> Self {
        let reserve = session.stop.remaining() / 2;
        Self { session, list: Vec::new(), has_shard_column, query, text: Arc::new(text), reserve }
    }

    /// Opens the tables, with the columns that an earlier page has `added`. Names that stay unknown
    /// fail when the query runs.
    pub(in super::super) fn resolve(
        &mut self,
        open: OpenNamed<'_>,
        added: &[(String, String)],
    ) -> Result<(), SqlError> {
        while let Some(error) = self.compile()? {
            let is_new = |name: &&str| self.list.iter().all(|table| table.name != *name);
            let Some(name) = error.missing_table().filter(is_new) else {
                if self.add_missing_column(&error)? {
                    continue;
                }
                break;
            };
            let session = self.session;
            session.all_revisions()?;
            let Some(rows) = open(name, &|range, limit| read(session, range, limit))? else {
                break;
            };
            let table = OpenTable::new(name.to_owned(), rows, session.clone(), self.text.clone());
            for (_, column) in added.iter().filter(|(owner, _)| owner == name) {
                table.add_column(column);
            }
            self.list.push(table);
            let count = self.list.len();
            InvalidRequest::check_limit("SQL_NAMED_TABLES_MAX", SQL_NAMED_TABLES_MAX, count)?;
        }
        Ok(())
    }

    pub(in super::super) fn connect(&self) -> Result<(Connection, Views), SqlError> {
        let (connection, mut views) =
            super::super::open(self.session, self.has_shard_column).map_err(store_error)?;
        if !self.list.is_empty() {
            table::register(&connection, &mut views, &self.list).map_err(store_error)?;
        }
        Ok((connection, views))
    }

    /// Adds the fields of the rows that were read, or of `all_rows`, as columns for `SELECT *`.
    /// Returns whether the query must run again.
    pub(in super::super) fn widen(&self, all_rows: bool) -> Result<bool, SqlError> {
        let mut columns = Vec::new();
        for table in &self.list {
            if all_rows {
                table.survey(|_| false, self.reserve).map_err(store_error)?;
            }
            columns.extend(table.omitted_fields().into_iter().map(|name| (table, name)));
        }
        let is_wider = self.try_columns(&columns, |error| error.is_none())?;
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

    /// Returns the text to run, which is the query's own unless another gets a better plan.
    pub(in super::super) fn planned_query(&self) -> Result<Cow<'a, str>, SqlError> {
        let has_order = matches!(&self.list[..], [only] if only.primary_index().is_some());
        if let Some(other) = has_order.then(|| minimum::of_least_row(self.query)).flatten()
            && self.compile()?.is_none()
            && CompileError::of(self.connect()?, &other, &self.session.stop)?.is_none()
        {
            return Ok(other.into());
        }
        Ok(self.query.into())
    }

    pub(in super::super) fn log_if_slow(&self, returned: u64) {
        self.list.iter().for_each(|table| table.log_if_slow(returned));
    }

    pub(in super::super) fn warnings(&self) -> Vec<String> {
        warnings::collect(&self.list, &self.text)
    }

    fn compile(&self) -> Result<Option<CompileError>, SqlError> {
        CompileError::of(self.connect()?, self.query, &self.session.stop)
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
        if allowed.contains(&self.added_columns().len()) && accept(self.compile()?.as_ref()) {
            return Ok(true);
        }
        self.list.iter().zip(before).for_each(|(table, count)| table.added.lock().truncate(count));
        Ok(false)
    }
}
