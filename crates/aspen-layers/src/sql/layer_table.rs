//! The columns and rows of a collection or typed table.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Display;

use aspen_core::{Key, KeyRange, KeyValue, SqlError, SqlValue};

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
    /// The position of each column that a row's field can fill, by its name in lower case.
    positions: BTreeMap<String, usize>,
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
    /// Opens the table that a query names: `NAME`, `collection:NAME` or `table:NAME`.
    ///
    /// # Errors
    /// If a read fails, or both a collection and a typed table have the name.
    pub fn open(
        namespace: &Namespace,
        name: &str,
        read: ReadRange<'_>,
    ) -> Result<Option<Self>, SqlError> {
        let mut found = RowSource::open(namespace, name, read)?;
        if found.is_none() {
            found = RowSource::open(namespace, &name.to_ascii_lowercase(), read)?;
        }
        let Some(rows) = found else { return Ok(None) };
        let columns = rows.columns(read)?;
        let positions = columns
            .iter()
            .enumerate()
            .filter(|(_, (name, source))| *source == ColumnSource::Field || !name.starts_with('_'))
            .map(|(position, (name, _))| (name.to_ascii_lowercase(), position))
            .collect();
        Ok(Some(Self { rows, columns, positions }))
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
        match (&self.rows, id) {
            (RowSource::Documents(documents), SqlValue::Text(id)) => documents.key(id),
            (RowSource::Documents(documents), SqlValue::Integer(id)) => {
                documents.key(&id.to_string())
            }
            (RowSource::Documents(_), _) => None,
            (RowSource::Entries(keys, first), _) => {
                keys.subspace().pack(&(key_from_sql(id, first.as_ref()?)?,)).ok()
            }
        }
    }

    /// Decodes an entry into one value per column.
    ///
    /// # Errors
    /// If a read fails, or the entry was not written by its layer.
    pub fn row(&self, entry: &KeyValue, read: ReadRange<'_>) -> Result<Vec<SqlValue>, SqlError> {
        let (id, json) = self.rows.decode(entry, read)?;
        let fields = fields(&json).map_err(unreadable(&entry.key))?;
        let without_field = |(_, source): &(String, ColumnSource)| match source {
            ColumnSource::Id => id.clone(),
            ColumnSource::IntegerId => as_integer(&id),
            ColumnSource::Whole => to_sql(&json),
            ColumnSource::Field => SqlValue::Null,
        };
        let mut row: Vec<_> = self.columns.iter().map(without_field).collect();
        let mut lowercase = String::new();
        for (name, field) in &fields {
            lowercase.clone_from(name);
            lowercase.make_ascii_lowercase();
            let Some(&position) = self.positions.get(&lowercase) else { continue };
            let (column, _) = &self.columns[position];
            if name == column || !fields.contains_key(column) {
                row[position] = to_sql(field.get());
            }
        }
        Ok(row)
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

    /// Derives the columns from the first rows, the schema and the indexes.
    fn columns(&self, read: ReadRange<'_>) -> Result<Vec<(String, ColumnSource)>, SqlError> {
        let (id, whole, declared) = match self {
            Self::Documents(documents) => ("id", "doc", documents.declared_fields()),
            Self::Entries(..) => ("key", "value", Vec::new()),
        };
        let mut columns = ColumnList::default();
        columns.add(format!("_{id}"), ColumnSource::Id);
        columns.add(format!("_{whole}"), ColumnSource::Whole);
        // A field with the name of the id column hides it, unless it only repeats the id.
        let (mut left, mut repeats_id, mut repeats_integer) = (SAMPLE_ROWS, true, true);
        for range in self.ranges() {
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
        declared.into_iter().for_each(|name| columns.add(name, ColumnSource::Field));
        columns.add(whole.to_owned(), ColumnSource::Whole);
        let mut columns = columns.columns;
        match columns.iter_mut().find(|(name, _)| name.eq_ignore_ascii_case(id)) {
            None => columns.insert(0, (id.to_owned(), ColumnSource::Id)),
            Some((_, source)) if repeats_id => *source = ColumnSource::Id,
            Some((_, source)) if repeats_integer => *source = ColumnSource::IntegerId,
            Some(_) => {}
        }
        Ok(columns)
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
