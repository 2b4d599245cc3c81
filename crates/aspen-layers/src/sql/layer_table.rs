//! The columns and rows of a collection or typed table.

use std::collections::BTreeSet;
use std::fmt::Display;

use aspen_core::{Key, KeyRange, KeyValue, SqlError, SqlValue};

use super::IdLookup;
use super::documents::StoredDocuments;
use super::entries::{key_from_sql, key_to_sql};
use super::json::{field_names, fields, to_sql};
use crate::Namespace;
use crate::table::TableKeys;
use crate::tuple::Element;

/// The number of rows whose fields become columns.
const SAMPLE_ROWS: usize = 100;

/// The most fields that become columns. SQLite allows 2,000 columns in a table.
const FIELD_COLUMNS_MAX: usize = 1_000;

/// The longest field name that becomes a column, in bytes.
const FIELD_COLUMN_BYTES_MAX: usize = 256;

/// A blocking read of the first entries of a range in a query's snapshot, up to a limit.
pub type ReadRange<'a> = &'a dyn Fn(KeyRange, usize) -> Result<Vec<KeyValue>, SqlError>;

/// A collection or typed table as one query sees it.
pub struct LayerTable {
    rows: RowSource,
    columns: Vec<(String, ColumnSource)>,
}

enum RowSource {
    Documents(StoredDocuments),
    /// A typed table and its first key, which shows the type of all keys.
    Entries(TableKeys, Option<Element>),
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum ColumnSource {
    Id,
    /// The id of documents that repeat it as an integer in their field `id`.
    IntegerId,
    Whole,
    Field,
}

impl LayerTable {
    /// Opens the table that a query names: `NAME`, `collection:NAME` or `table:NAME`. Its columns
    /// come from the rows of `lookup` if possible, and otherwise from its first rows.
    ///
    /// # Errors
    /// If a read fails, or both a collection and a typed table have the name.
    pub fn open(
        namespace: &Namespace,
        name: &str,
        lookup: Option<&IdLookup>,
        read: ReadRange<'_>,
    ) -> Result<Option<Self>, SqlError> {
        let mut found = RowSource::open(namespace, name, read)?;
        if found.is_none() {
            found = RowSource::open(namespace, &name.to_ascii_lowercase(), read)?;
        }
        let Some(rows) = found else { return Ok(None) };
        if let Some(lookup) = lookup
            && let Some(columns) = rows.lookup_columns(lookup, read)?
        {
            return Ok(Some(Self { columns, rows }));
        }
        Ok(Some(Self { columns: rows.columns(rows.ranges(), read)?.0, rows }))
    }

    /// Returns each column's name, and its type in a virtual table's declaration.
    pub fn columns(&self) -> Vec<(String, &'static str)> {
        let has_fields = self.columns.iter().any(|(_, source)| *source == ColumnSource::Field);
        let is_collection = matches!(self.rows, RowSource::Documents(_));
        // `BLOB` means that SQLite converts nothing.
        let declared = |name: &str, source| match (source, name.starts_with('_')) {
            (ColumnSource::Id, true) if is_collection => "TEXT HIDDEN",
            (ColumnSource::Id, false) if is_collection => "TEXT",
            (ColumnSource::Id | ColumnSource::Whole, true) => "BLOB HIDDEN",
            (ColumnSource::Whole, false) if has_fields => "BLOB HIDDEN",
            _ => "BLOB",
        };
        self.columns.iter().map(|(name, source)| (name.clone(), declared(name, *source))).collect()
    }

    /// Returns whether a column holds the id.
    pub fn is_id(&self, column: usize) -> bool {
        matches!(self.columns.get(column), Some((_, ColumnSource::Id | ColumnSource::IntegerId)))
    }

    /// Returns the ranges that hold the rows.
    pub fn ranges(&self) -> Vec<KeyRange> {
        self.rows.ranges()
    }

    /// Returns the only key whose id can equal `id`, or `None` if the table must be searched.
    pub fn key(&self, id: &SqlValue) -> Option<Key> {
        self.rows.key(id)
    }

    /// Decodes an entry into one value per column.
    ///
    /// # Errors
    /// If a read fails, or the entry was not written by its layer.
    pub fn row(&self, entry: &KeyValue, read: ReadRange<'_>) -> Result<Vec<SqlValue>, SqlError> {
        let (id, json) = self.rows.decode(entry, read)?;
        let fields = fields(&json).map_err(unreadable(&entry.key))?;
        let value = |(name, source): &(String, ColumnSource)| match source {
            ColumnSource::Id => id.clone(),
            ColumnSource::IntegerId => as_integer(&id),
            ColumnSource::Whole => to_sql(&json),
            ColumnSource::Field => {
                fields.get(name).map_or(SqlValue::Null, |field| to_sql(field.get()))
            }
        };
        Ok(self.columns.iter().map(value).collect())
    }
}

impl RowSource {
    fn open(
        namespace: &Namespace,
        name: &str,
        read: ReadRange<'_>,
    ) -> Result<Option<Self>, SqlError> {
        let collection =
            |name| Ok(StoredDocuments::open(namespace, name, read)?.map(Self::Documents));
        let table = |name| {
            let keys = TableKeys::new(namespace, name);
            let first = read(keys.all(), 1)?.pop().and_then(|entry| keys.decode(&entry.key).ok());
            Ok::<_, SqlError>(Self::Entries(keys, first))
        };
        match name.split_once(':') {
            Some(("collection", name)) => collection(name),
            Some(("table", name)) => table(name).map(Some),
            _ => match (collection(name)?, table(name)?) {
                (collection, Self::Entries(_, None)) => Ok(collection),
                (None, table) => Ok(Some(table)),
                _ => Err(SqlError::InvalidSql(format!(
                    "ambiguous table name: write \"collection:{name}\" or \"table:{name}\""
                ))),
            },
        }
    }

    fn ranges(&self) -> Vec<KeyRange> {
        match self {
            Self::Documents(documents) => documents.ranges(),
            Self::Entries(keys, _) => vec![keys.all()],
        }
    }

    fn key(&self, id: &SqlValue) -> Option<Key> {
        match (self, id) {
            (Self::Documents(documents), SqlValue::Text(id)) => documents.key(id),
            (Self::Documents(documents), SqlValue::Integer(id)) => documents.key(&id.to_string()),
            (Self::Documents(_), _) => None,
            (Self::Entries(keys, first), _) => {
                keys.subspace().pack(&(key_from_sql(id, first.as_ref()?)?,)).ok()
            }
        }
    }

    fn decode(
        &self,
        entry: &KeyValue,
        read: ReadRange<'_>,
    ) -> Result<(SqlValue, String), SqlError> {
        let (id, json) = match self {
            Self::Documents(documents) => {
                documents.decode(entry, read).map(|(id, json)| (SqlValue::Text(id), json))?
            }
            Self::Entries(keys, _) => {
                let key = keys.decode(&entry.key).map_err(unreadable(&entry.key))?;
                (key_to_sql(key), entry.value.as_bytes().to_vec())
            }
        };
        Ok((id, String::from_utf8(json).map_err(unreadable(&entry.key))?))
    }

    /// Returns the names of the columns for the id and for the whole row.
    fn names(&self) -> (&'static str, &'static str) {
        match self {
            Self::Documents(_) => ("id", "doc"),
            Self::Entries(..) => ("key", "value"),
        }
    }

    /// Derives the columns from the rows of a lookup, if those are certain to be its result.
    fn lookup_columns(
        &self,
        lookup: &IdLookup,
        read: ReadRange<'_>,
    ) -> Result<Option<Vec<(String, ColumnSource)>>, SqlError> {
        let (id, _) = self.names();
        let is_explicit = lookup.column.strip_prefix('_') == Some(id);
        if !(is_explicit || lookup.column == id) || lookup.ids.len() > SAMPLE_ROWS {
            return Ok(None);
        }
        let ranges = lookup.ids.iter().map(|id| Some(KeyRange::single(&self.key(id)?)));
        let Some(ranges) = ranges.collect::<Option<Vec<_>>>() else { return Ok(None) };
        let (columns, rows) = self.columns(ranges, read)?;
        // The id column comes first unless a field has its name. Such a field may equal the id in
        // these rows only by chance, and have the same value in others.
        let is_id = is_explicit || columns.first().is_some_and(|(name, _)| name == id);
        Ok((is_id && rows > 0).then_some(columns))
    }

    /// Derives the columns from the first rows in `ranges`, the schema and the indexes. Also
    /// returns the number of rows that were read.
    fn columns(
        &self,
        ranges: Vec<KeyRange>,
        read: ReadRange<'_>,
    ) -> Result<(Vec<(String, ColumnSource)>, usize), SqlError> {
        let (id, whole) = self.names();
        let mut columns = ColumnList::default();
        columns.add(format!("_{id}"), ColumnSource::Id);
        columns.add(format!("_{whole}"), ColumnSource::Whole);
        // A field with the name of the id column hides it, unless it only repeats the id.
        let (mut left, mut repeats_id, mut repeats_integer) = (SAMPLE_ROWS, true, true);
        for range in ranges {
            if left == 0 {
                break;
            }
            for entry in read(range, left)? {
                left = left.saturating_sub(1);
                let (row_id, json) = self.decode(&entry, read)?;
                field_names(&json).for_each(|name| columns.add(name, ColumnSource::Field));
                let fields = fields(&json).unwrap_or_default();
                if let Some((_, field)) =
                    fields.iter().find(|(name, _)| name.eq_ignore_ascii_case(id))
                {
                    repeats_id &= to_sql(field.get()) == row_id;
                    repeats_integer &= to_sql(field.get()) == as_integer(&row_id);
                }
            }
        }
        if let Self::Documents(documents) = self {
            for name in documents.declared_fields() {
                columns.add(name, ColumnSource::Field);
            }
        }
        columns.add(whole.to_owned(), ColumnSource::Whole);
        let mut columns = columns.columns;
        match columns.iter_mut().find(|(name, _)| name.eq_ignore_ascii_case(id)) {
            None => columns.insert(0, (id.to_owned(), ColumnSource::Id)),
            Some((_, source)) if repeats_id => *source = ColumnSource::Id,
            Some((_, source)) if repeats_integer => *source = ColumnSource::IntegerId,
            Some(_) => {}
        }
        Ok((columns, SAMPLE_ROWS - left))
    }
}

/// Columns whose names SQLite accepts and can tell apart.
#[derive(Default)]
struct ColumnList {
    columns: Vec<(String, ColumnSource)>,
    lowercase: BTreeSet<String>,
}

impl ColumnList {
    fn add(&mut self, name: String, source: ColumnSource) {
        let is_valid = (1..=FIELD_COLUMN_BYTES_MAX).contains(&name.len()) && !name.contains('\0');
        let has_room = source != ColumnSource::Field || self.columns.len() < FIELD_COLUMNS_MAX + 2;
        if is_valid && has_room && self.lowercase.insert(name.to_ascii_lowercase()) {
            self.columns.push((name, source));
        }
    }
}

/// Converts an id that is an integer in its shortest form.
fn as_integer(id: &SqlValue) -> SqlValue {
    let SqlValue::Text(text) = id else { return id.clone() };
    let integer = text.parse::<i64>().ok().filter(|integer| integer.to_string() == *text);
    integer.map_or_else(|| id.clone(), SqlValue::Integer)
}

/// Not `Corrupt`: any client can write such a key, and the replica is intact.
pub(super) fn unreadable<E: Display>(key: &Key) -> impl FnOnce(E) -> SqlError {
    move |problem| SqlError::InvalidSql(format!("cannot read key {key} as a row: {problem}"))
}
