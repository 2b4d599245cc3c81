//! The state that all cursors of a named table share.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU16, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use aspen_core::request::sql::SQL_ADDED_COLUMNS_MAX;
use aspen_core::runtime::trace::SlowQuery;
use aspen_core::{KeyValue, SqlError, SqlValue};
use parking_lot::Mutex;
use rusqlite::types::ValueRef;

use super::super::session::QuerySession;
use super::super::text::{QueryText, type_flags};
use super::cursor::NamedSearch;
use super::index_search::IndexUsage;
use super::join_index::JoinIndex;
use super::opened::Opened;
use super::read;

pub(super) struct OpenTable {
    pub(super) name: String,
    pub(super) rows: Arc<Opened>,
    pub(super) session: Arc<QuerySession>,
    pub(super) text: Arc<QueryText>,
    listed: Vec<(String, &'static str)>,
    /// The columns that this query has added after the listed ones.
    pub(super) added: Mutex<Vec<String>>,
    /// Fields of decoded rows that had no column.
    unlisted: Mutex<Vec<String>>,
    /// The type flags of the values that were read from each column.
    pub(super) types: Vec<AtomicU16>,
    /// The first problem of a value that the query takes from JSON.
    pub(super) path_mismatch: OnceLock<String>,
    pub(super) indexes: Vec<(String, Vec<usize>)>,
    /// See [`super::NamedTable::stored_id_columns`].
    stored_ids: Vec<usize>,
    pub(super) index_usage: Mutex<IndexUsage>,
    pub(super) work: Mutex<TableWork>,
    /// The sets of columns that were searched. Each gets a hash index at its second search.
    pub(super) searched: Mutex<BTreeMap<Vec<usize>, Option<Arc<JoinIndex>>>>,
}

/// What the log says about a slow query.
#[derive(Default)]
pub(super) struct TableWork {
    pub(super) rows_read: u64,
    /// How many of them were asked for by id, which no index would make cheaper.
    pub(super) ids_read: u64,
    /// The index of the latest search; `None` for a scan.
    pub(super) index: Option<usize>,
    /// The columns of an index that would serve the query.
    pub(super) helpful: Vec<usize>,
}

impl OpenTable {
    pub(super) fn new(
        name: String,
        rows: Arc<Opened>,
        session: Arc<QuerySession>,
        text: Arc<QueryText>,
    ) -> Arc<Self> {
        let listed = rows.columns();
        Arc::new(Self {
            types: (0..listed.len() + SQL_ADDED_COLUMNS_MAX).map(|_| AtomicU16::new(0)).collect(),
            path_mismatch: OnceLock::new(),
            indexes: rows.indexes(),
            stored_ids: rows.stored_id_columns(),
            work: Mutex::default(),
            name,
            rows,
            session,
            text,
            listed,
            added: Mutex::default(),
            unlisted: Mutex::default(),
            index_usage: Mutex::default(),
            searched: Mutex::default(),
        })
    }

    /// Returns each column's name and declared type.
    pub(super) fn columns(&self) -> Vec<(String, &'static str)> {
        let added = self.added.lock().clone().into_iter().map(|name| (name, "BLOB"));
        self.listed.iter().cloned().chain(added).collect()
    }

    /// Returns the column by which indexes know this one.
    pub(super) fn indexed_column(&self, column: usize) -> usize {
        if self.is_stored_id(column) { self.stored_ids[0] } else { column }
    }

    pub(super) fn is_stored_id(&self, column: usize) -> bool {
        self.stored_ids.contains(&column)
    }

    /// Returns whether a column holds text that is different in each row.
    pub(super) fn is_text_id(&self, column: usize) -> bool {
        self.is_stored_id(column) && self.listed[column].1.starts_with("TEXT")
    }

    /// Returns the index that is the table itself. Only a table that has one orders its rows.
    pub(super) fn primary_index(&self) -> Option<usize> {
        self.indexes.len().checked_sub(1).filter(|_| !self.stored_ids.is_empty())
    }

    pub(super) fn log_if_slow(&self, returned: u64) {
        let work = self.work.lock();
        let searched = work.rows_read.saturating_sub(work.ids_read);
        let Some(slow) = SlowQuery::of(searched, returned) else { return };
        let columns = self.columns();
        let is_new = !self.indexes.iter().any(|(_, columns)| columns.starts_with(&work.helpful));
        let helpful = work
            .helpful
            .iter()
            .filter(|_| is_new)
            .filter_map(|column| Some(&columns.get(*column)?.0[..]));
        let plan = match work.index {
            Some(index) => format!("SQL, index {}", self.indexes[index].0),
            None => "SQL, scan".to_owned(),
        };
        slow.log(&self.name, &plan, &Vec::from_iter(helpful));
    }

    pub(super) fn is_maximized(&self, column: usize) -> bool {
        let maximized = &self.text.sorted.maximized;
        let is_named = |(name, _): &(String, _)| maximized.contains(&name.to_lowercase());
        !maximized.is_empty() && self.listed.get(column).is_some_and(is_named)
    }

    pub(super) fn has_column(&self, name: &str) -> bool {
        self.listed.iter().any(|(listed, _)| listed.eq_ignore_ascii_case(name))
            || self.added.lock().iter().any(|added| added.eq_ignore_ascii_case(name))
    }

    /// Adds a column, unless its name is taken or invalid.
    pub(super) fn add_column(&self, name: &str) {
        if !self.has_column(name) && !name.is_empty() && !name.contains('\0') {
            self.added.lock().push(name.to_owned());
        }
    }

    pub(super) fn note_type(&self, column: usize, value: ValueRef<'_>) {
        if let Some(types) = self.types.get(column) {
            types.fetch_or(type_flags(value), Ordering::Relaxed);
        }
        for path in &self.text.paths {
            if self.listed.get(column).is_some_and(|it| it.0.eq_ignore_ascii_case(&path.column))
                && let Some(problem) =
                    value.as_str().ok().and_then(|it| path.mismatch(&self.name, it))
            {
                self.path_mismatch.get_or_init(|| problem);
            }
        }
    }

    /// Returns the fields of decoded rows that the query may mean, and that still have no column.
    pub(super) fn missed_fields(&self) -> Vec<String> {
        let mut fields = self.unlisted.lock().clone();
        fields.retain(|name| !self.added.lock().contains(name));
        // The name may have resolved to a column in another case, to an alias or to an outer table.
        fields.retain(|name| {
            self.text.has_star() || self.has_column(name) || self.text.uses_unqualified(name)
        });
        fields
    }

    /// Decodes a row for SQLite. An error ends the query.
    pub(super) fn decode(&self, entry: &KeyValue) -> rusqlite::Result<Vec<SqlValue>> {
        self.try_decode(entry).map_err(|error| self.session.fail(error.into()))
    }

    /// Decodes a row to the values by which it sorts.
    pub(super) fn decode_keys(&self, entry: &KeyValue) -> rusqlite::Result<Vec<SqlValue>> {
        let row = self.decode(entry)?.into_iter().enumerate();
        Ok(row.map(|(column, value)| self.sort_key(column, value)).collect())
    }

    pub(super) fn sort_key(&self, column: usize, value: SqlValue) -> SqlValue {
        let SqlValue::Text(text) = &value else { return value };
        self.rows.collation(column).and_then(|(_, key)| key(text)).map_or(value, SqlValue::Text)
    }

    pub(super) fn try_decode(&self, entry: &KeyValue) -> Result<Vec<SqlValue>, SqlError> {
        let mut fields = Vec::new();
        let reader = |range, limit| read(&self.session, range, limit);
        let mut row = self.rows.row_with_unlisted(entry, &reader, &mut fields)?;
        let (added, mut unlisted) = (self.added.lock(), self.unlisted.lock());
        row.resize(self.listed.len() + added.len(), SqlValue::Null);
        for (name, value) in fields {
            if let Some(place) = added.iter().position(|added| *added == name) {
                row[self.listed.len() + place] = value;
            } else if (unlisted.len() < SQL_ADDED_COLUMNS_MAX || self.text.names.contains(&name))
                && !unlisted.contains(&name)
            {
                unlisted.push(name);
            }
        }
        Ok(row)
    }

    /// Returns up to `limit` entries, and none only if the table is empty.
    pub(super) fn sample(&self, limit: usize) -> Result<Vec<KeyValue>, SqlError> {
        for range in self.rows.ranges() {
            let entries = read(&self.session, range, limit)?;
            if !entries.is_empty() {
                return Ok(entries);
            }
        }
        Ok(Vec::new())
    }

    /// Returns an unlisted field that is wanted. To find one, it reads a sampled table until the
    /// query has only `reserve` left.
    pub(super) fn survey(
        &self,
        is_wanted: impl Fn(&str) -> bool,
        reserve: Duration,
    ) -> rusqlite::Result<Option<String>> {
        let mut all = NamedSearch::all(self);
        loop {
            let found = self.unlisted.lock().iter().find(|name| is_wanted(name)).cloned();
            let has_time = self.session.stop.remaining() > reserve;
            if found.is_some() || !self.rows.is_sampled() || !has_time {
                return Ok(found);
            }
            let Some(entry) = all.next(self)? else { return Ok(None) };
            // A malformed row fails the query only if the query itself reads it.
            let _ = self.try_decode(&entry);
        }
    }
}
