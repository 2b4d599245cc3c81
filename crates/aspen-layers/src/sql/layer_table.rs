//! The columns and rows of a collection or typed table.

mod clashes;
mod indexes;

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Display;

use aspen_core::{Key, KeyRange, KeyValue, SqlError, SqlValue};

use self::clashes::NameClashes;
use super::documents::{CompleteIndex, StoredDocuments};
use super::entries::{key_from_sql, key_to_sql};
use super::entry_ranges::later_types;
use super::json::{JsonField, field_names, fields, to_sql};
use crate::Namespace;
use crate::models::field_list::{FieldList, integer_id, is_column_name};
use crate::table::TableKeys;
use crate::tuple::Element;

/// The number of rows whose fields become columns if no fields are recorded.
const SAMPLE_ROWS: usize = 100;

/// A blocking read of the first entries of a range in a query's snapshot, up to a limit.
pub type ReadRange<'a> = &'a dyn Fn(KeyRange, usize) -> Result<Vec<KeyValue>, SqlError>;

/// A collection or typed table as one query sees it.
pub struct LayerTable {
    rows: RowSource,
    columns: Vec<(String, ColumnSource)>,
    /// The position of each column, by its name in lower case.
    positions: BTreeMap<String, usize>,
    is_sampled: bool,
    /// The last is the primary index.
    indexes: Vec<CompleteIndex>,
    clashes: NameClashes,
}

enum RowSource {
    Documents(StoredDocuments),
    /// A typed table, and one of its keys if all have that type.
    Entries(TableKeys, Option<Element>),
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum ColumnSource {
    Id,
    /// The id of documents that repeat it as an integer in their field `id`.
    IntegerId,
    /// A text id that some documents replace with their field `id`.
    FieldOrId,
    /// The same if some of those fields are numbers.
    FieldOrIntegerId,
    Whole,
    Field,
}

impl ColumnSource {
    /// Whether it shows the field `id` unconverted, and the id of a document that lacks the field.
    fn is_field_or_number(self) -> bool {
        matches!(self, Self::IntegerId | Self::FieldOrIntegerId)
    }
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
        Self::open_for_query(namespace, name, &BTreeSet::new(), read)
    }

    /// Like [`LayerTable::open`], with the indexes and warnings that concern a query. `names` has
    /// the query's identifiers as it spells them, and `*` if it selects all columns.
    ///
    /// # Errors
    /// As [`LayerTable::open`].
    pub fn open_for_query(
        namespace: &Namespace,
        name: &str,
        names: &BTreeSet<String>,
        read: ReadRange<'_>,
    ) -> Result<Option<Self>, SqlError> {
        let Some((name, rows)) = RowSource::find(namespace, name, read)? else { return Ok(None) };
        let (list, is_sampled) = rows.field_list(read)?;
        let columns = rows.columns(&list, names);
        let positions: BTreeMap<_, usize> =
            columns.iter().map(|(name, _)| name.to_ascii_lowercase()).zip(0..).collect();
        let indexed_column = |field: &str| {
            let position = *positions.get(&field.to_ascii_lowercase())?;
            let is_named = spellings(names, field).next().is_some();
            // A column merges the fields that differ only in case, and an index does not.
            let is_exact = spellings(list.names(), field).all(|listed| listed == field);
            let source = columns[position].1;
            let shows_field = source == ColumnSource::Field || source.is_field_or_number();
            (is_named && is_exact && shows_field).then_some(position)
        };
        let indexes = match &rows {
            RowSource::Documents(documents) => {
                let stored = documents.indexes(indexed_column, read)?;
                stored.into_iter().chain([documents.primary_index()]).collect()
            }
            RowSource::Entries(..) => vec![CompleteIndex::primary("key", Vec::new())],
        };
        let clashes = NameClashes::new(namespace, name, &columns, names, read)?;
        let table = Self { rows, columns, positions, is_sampled, indexes, clashes };
        table.note_listed_clashes(&list, names, read)?;
        Ok(Some(table))
    }

    /// Returns whether the columns come from the first rows, so that others may have more fields.
    pub fn is_sampled(&self) -> bool {
        self.is_sampled
    }

    /// Returns each column's name, and its type in a virtual table's declaration.
    pub fn columns(&self) -> Vec<(String, &'static str)> {
        let has_fields = self.columns.iter().any(|(_, source)| {
            matches!(
                source,
                ColumnSource::Field | ColumnSource::FieldOrId | ColumnSource::FieldOrIntegerId
            )
        });
        let is_collection = matches!(self.rows, RowSource::Documents(_));
        // `BLOB` means that SQLite converts nothing.
        let declared = |name: &str, source| match (source, name.starts_with('_')) {
            (ColumnSource::Id, true) if is_collection => "TEXT HIDDEN",
            (ColumnSource::Id | ColumnSource::FieldOrId, false) if is_collection => "TEXT",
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
            (RowSource::Entries(keys, example), _) => {
                keys.subspace().pack(&(key_from_sql(id, example.as_ref()?)?,)).ok()
            }
        }
    }

    /// Decodes an entry into one value per column.
    ///
    /// # Errors
    /// If a read fails, or the entry was not written by its layer.
    pub fn row(&self, entry: &KeyValue, read: ReadRange<'_>) -> Result<Vec<SqlValue>, SqlError> {
        self.row_with_unlisted(entry, read, &mut Vec::new())
    }

    /// Like [`LayerTable::row`], but also adds the fields that have no column to `unlisted`.
    ///
    /// # Errors
    /// As [`LayerTable::row`].
    pub fn row_with_unlisted(
        &self,
        entry: &KeyValue,
        read: ReadRange<'_>,
        unlisted: &mut Vec<(String, SqlValue)>,
    ) -> Result<Vec<SqlValue>, SqlError> {
        let (id, json) = self.rows.decode(entry, read)?;
        let fields = fields(&json).map_err(unreadable(&entry.key))?;
        let without_field = |(_, source): &(String, ColumnSource)| match source {
            ColumnSource::Id | ColumnSource::FieldOrId => id.clone(),
            ColumnSource::IntegerId | ColumnSource::FieldOrIntegerId => as_integer(&id),
            ColumnSource::Whole => to_sql(&json),
            ColumnSource::Field => SqlValue::Null,
        };
        let mut row: Vec<_> = self.columns.iter().map(without_field).collect();
        for JsonField { name, json } in &fields {
            let value = to_sql(json);
            let position = match name.bytes().any(|byte| byte.is_ascii_uppercase()) {
                true => self.positions.get(&name.to_ascii_lowercase()),
                false => self.positions.get(&**name),
            };
            let Some(&position) = position else {
                unlisted.extend(is_column_name(name).then(|| (name.to_string(), value)));
                continue;
            };
            let (column, _) = &self.columns[position];
            if self.is_reserved(position) {
                if value != row[position] && value != as_integer(&row[position]) {
                    self.clashes.note(position, name);
                }
            } else if name == column {
                row[position] = value;
            } else {
                self.clashes.note(position, name);
                // A scan must agree with an index, which has only the exact name.
                let is_indexed = self.indexes.iter().any(|index| index.columns.contains(&position));
                if !is_indexed && fields.binary_search_by(|it| (*it.name).cmp(column)).is_err() {
                    row[position] = value;
                }
            }
        }
        self.note_missing_id(&fields);
        Ok(row)
    }

    /// Returns whether a column is one such as `_id`, which never shows a field.
    fn is_reserved(&self, column: usize) -> bool {
        let (name, source) = &self.columns[column];
        *source != ColumnSource::Field && name.starts_with('_')
    }
}

/// Returns the names that SQLite cannot tell apart from `name`.
fn spellings<'a>(
    names: impl IntoIterator<Item = &'a String>,
    name: &str,
) -> impl Iterator<Item = &'a String> {
    names.into_iter().filter(move |other| other.eq_ignore_ascii_case(name))
}

impl RowSource {
    /// Opens the table that has a name, or else that name in lower case. Returns the name too.
    fn find(
        namespace: &Namespace,
        name: &str,
        read: ReadRange<'_>,
    ) -> Result<Option<(String, Self)>, SqlError> {
        for name in [name.to_owned(), name.to_ascii_lowercase()] {
            if let Some(rows) = Self::open(namespace, &name, read)? {
                return Ok(Some((name, rows)));
            }
        }
        Ok(None)
    }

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
            let Some(first) = first else { return Ok(None) };
            let has_one_type = read(later_types(&keys, &first), 1)?.is_empty();
            Ok::<_, SqlError>(Some(Self::Entries(keys, has_one_type.then_some(first))))
        };
        match name.split_once(':') {
            Some(("collection", name)) => collection(name),
            Some(("table", name)) => {
                let empty = || Self::Entries(TableKeys::new(namespace, name), None);
                Ok(Some(table(name)?.unwrap_or_else(empty)))
            }
            _ => match (collection(name)?, table(name)?) {
                (found, None) | (None, found) => Ok(found),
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

    /// Lists the fields of the first rows. `id` is the name of the id column.
    fn sample(&self, id: &str, read: ReadRange<'_>) -> Result<FieldList, SqlError> {
        let (mut list, mut left) = (FieldList::default(), SAMPLE_ROWS);
        for range in self.ranges() {
            if left == 0 {
                break;
            }
            for entry in read(range, left)? {
                left = left.saturating_sub(1);
                let (row_id, json) = self.decode(&entry, read)?;
                field_names(&json).for_each(|name| list.add(&name));
                let fields = fields(&json).unwrap_or_default();
                for field in fields.iter().filter(|it| it.name.eq_ignore_ascii_case(id)) {
                    let field = to_sql(field.json);
                    list.has_numeric_id |=
                        matches!(field, SqlValue::Integer(_) | SqlValue::Real(_));
                    list.differs_from_id |= field != row_id;
                    list.differs_from_integer_id |= field != as_integer(&row_id);
                }
            }
        }
        Ok(list)
    }

    /// Returns the names of the columns for the id and for the whole value.
    fn built_in_names(&self) -> (&'static str, &'static str) {
        match self {
            Self::Documents(_) => ("id", "doc"),
            Self::Entries(..) => ("key", "value"),
        }
    }

    /// Returns the known fields, and whether they come from a sample.
    fn field_list(&self, read: ReadRange<'_>) -> Result<(FieldList, bool), SqlError> {
        let (recorded, declared) = match self {
            Self::Documents(documents) => {
                (documents.recorded_fields(read)?, documents.declared_fields())
            }
            Self::Entries(..) => (None, Vec::new()),
        };
        let is_sampled = recorded.is_none();
        let mut list = recorded.map_or_else(|| self.sample(self.built_in_names().0, read), Ok)?;
        declared.iter().for_each(|name| list.add(name));
        Ok((list, is_sampled))
    }

    fn columns(&self, list: &FieldList, names: &BTreeSet<String>) -> Vec<(String, ColumnSource)> {
        let (id, whole) = self.built_in_names();
        // Of the fields that differ only in case, the query means the one that it spells.
        let spelled: Vec<_> = list.names().iter().filter(|name| names.contains(*name)).collect();
        let column = |name: &String| {
            let spelled = spellings(spelled.iter().copied(), name).next();
            (spelled.unwrap_or(name).clone(), ColumnSource::Field)
        };
        let mut columns =
            vec![(format!("_{id}"), ColumnSource::Id), (format!("_{whole}"), ColumnSource::Whole)];
        columns.extend(list.names().iter().map(column));
        columns.push((whole.to_owned(), ColumnSource::Whole));
        // SQLite cannot tell apart names that differ only in case.
        let mut lowercase = BTreeSet::new();
        columns.retain(|(name, _)| lowercase.insert(name.to_ascii_lowercase()));
        let id_source = match (list.differs_from_id, list.differs_from_integer_id, self) {
            (false, _, _) => ColumnSource::Id,
            (true, false, _) => ColumnSource::IntegerId,
            (true, true, Self::Entries(..)) => ColumnSource::Field,
            _ if list.has_numeric_id => ColumnSource::FieldOrIntegerId,
            _ => ColumnSource::FieldOrId,
        };
        match columns.iter_mut().find(|(name, _)| name.eq_ignore_ascii_case(id)) {
            None => columns.insert(0, (id.to_owned(), id_source)),
            Some((_, source)) => *source = id_source,
        }
        columns
    }
}

fn as_integer(id: &SqlValue) -> SqlValue {
    let SqlValue::Text(text) = id else { return id.clone() };
    integer_id(text).map_or_else(|| id.clone(), SqlValue::Integer)
}

/// Not `Corrupt`: any client can write such a key, and the replica is intact.
pub(super) fn unreadable<E: Display>(key: &Key) -> impl FnOnce(E) -> SqlError {
    move |problem| SqlError::InvalidSql(format!("cannot read key {key} as a row: {problem}"))
}
