//! The columns and rows of a collection or typed table.

mod clashes;
mod indexes;
mod row_source;

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Display;

use aspen_core::{Key, KeyRange, KeyValue, SqlError, SqlValue};

use self::clashes::NameClashes;
use super::documents::{CompleteIndex, StoredDocuments};
use super::entries::key_from_sql;
use super::json::{JsonField, fields, to_sql};
use super::kinds::{self, Collation};
use crate::models::declared::{Fallback, Missing, VariantAliases};
use crate::models::field_list::{FieldList, integer_id, is_column_name};
use crate::table::TableKeys;
use crate::tuple::Element;
use crate::{FieldKind, Namespace};

/// A blocking read of the first entries of a range in a query's snapshot, up to a limit.
pub type ReadRange<'a> = &'a dyn Fn(KeyRange, usize) -> Result<Vec<KeyValue>, SqlError>;

/// A collection or typed table as one query sees it.
pub struct LayerTable {
    rows: RowSource,
    columns: Vec<(String, ColumnSource)>,
    /// The position of each column, by its name in lower case.
    positions: BTreeMap<String, usize>,
    /// The columns of the fields whose own names SQL cannot tell from another column's.
    renamed: BTreeMap<String, usize>,
    kinds: BTreeMap<usize, FieldKind>,
    /// The columns that a row without their field fills in, with that field's name.
    fallbacks: Vec<(usize, String, Fallback)>,
    variant_aliases: BTreeMap<usize, VariantAliases>,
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

    /// Like [`LayerTable::open`], with the indexes and name clashes that concern a query. `names`
    /// has the query's identifiers as it spells them, and `*` if it selects all columns.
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
        let mut kinds = BTreeMap::new();
        let (list, is_sampled) = rows.field_list(&mut kinds, read)?;
        let mut columns = rows.columns(&list, names);
        let renamed = add_hidden_fields(&mut columns, &list);
        let positions: BTreeMap<_, usize> =
            columns.iter().map(|(name, _)| name.to_ascii_lowercase()).zip(0..).collect();
        let column_of = |field: &str| {
            let position = *renamed.get(field).or(positions.get(&field.to_ascii_lowercase()))?;
            let (name, source) = &columns[position];
            let shows_field = *source == ColumnSource::Field || source.is_field_or_number();
            (shows_field && (name == field || renamed.contains_key(field))).then_some(position)
        };
        let indexed_column =
            |field: &str| column_of(field).filter(|_| spellings(names, field).next().is_some());
        let kinds =
            kinds.iter().filter_map(|(name, kind)| Some((column_of(name)?, *kind))).collect();
        let fallbacks = rows
            .fallbacks(&list)
            .filter_map(|(name, it)| Some((column_of(&name)?, name, it)))
            .collect();
        let mut variant_aliases = BTreeMap::new();
        let indexes = match &rows {
            RowSource::Documents(documents) => {
                let all = documents.declared.variant_aliases.iter();
                variant_aliases
                    .extend(all.filter_map(|(name, it)| Some((column_of(name)?, it.clone()))));
                let stored = documents.indexes(indexed_column, read)?;
                stored.into_iter().chain([documents.primary_index()]).collect()
            }
            RowSource::Entries(..) => vec![CompleteIndex::primary("key", Vec::new())],
        };
        let clashes = NameClashes::new(namespace, name, &columns, names, read)?;
        let table = Self {
            rows,
            columns,
            positions,
            renamed,
            kinds,
            fallbacks,
            variant_aliases,
            is_sampled,
            indexes,
            clashes,
        };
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

    /// Returns how the texts of a column compare, unless that is by their bytes.
    #[doc(hidden)]
    pub fn collation(&self, column: usize) -> Option<Collation> {
        kinds::collation(*self.kinds.get(&column)?)
    }

    /// Returns whether the values at a path compare by their kind, and not as their JSON does.
    #[doc(hidden)]
    pub fn has_kind_at(&self, path: &str) -> bool {
        let RowSource::Documents(documents) = &self.rows else { return false };
        documents.ordered_by_kind.iter().any(|it| it == path)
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
            let position = match name.bytes().any(|byte| byte.is_ascii_uppercase()) {
                true => self.positions.get(&name.to_ascii_lowercase()),
                false => self.positions.get(&**name),
            };
            let Some(&position) = position else {
                unlisted.extend(is_column_name(name).then(|| (name.to_string(), to_sql(json))));
                continue;
            };
            let ((column, source), renamed) = (&self.columns[position], self.renamed.get(&**name));
            let shown = renamed
                .copied()
                .or((name == column && !self.is_reserved(position)).then_some(position));
            let value = self.value(shown.unwrap_or(position), json);
            let is_clash = match source {
                ColumnSource::Id | ColumnSource::IntegerId | ColumnSource::Whole => {
                    value != row[position] && value != as_integer(&row[position])
                }
                _ => shown.is_none(),
            };
            if is_clash {
                self.clashes.note(position, name);
            }
            if let Some(shown) = shown {
                row[shown] = value;
            }
        }
        self.fill_in(&mut row, &json, &fields);
        self.note_missing_id(&fields);
        Ok(row)
    }

    fn value(&self, column: usize, json: &str) -> SqlValue {
        let value =
            self.kinds.get(&column).map_or_else(|| to_sql(json), |kind| kinds::value(*kind, json));
        let SqlValue::Text(text) = &value else { return value };
        let variant = self.variant_aliases.get(&column).and_then(|all| all.get(text)?.as_str());
        variant.map_or(value, SqlValue::from)
    }

    /// Gives the fields that a row lacks the values that a model would read.
    fn fill_in(&self, row: &mut [SqlValue], json: &str, fields: &[JsonField<'_>]) {
        let find = |name: &String| fields.binary_search_by(|it| (*it.name).cmp(name)).ok();
        let lacked = self.fallbacks.iter().filter(|(_, name, _)| find(name).is_none());
        let mut object = None;
        for (column, name, Fallback { aliases, missing }) in lacked {
            let missing = match missing {
                Missing::Classes(_) => missing.in_object(
                    object.get_or_insert_with(|| serde_json::from_str(json).unwrap_or_default()),
                ),
                fixed => fixed,
            };
            if let Some(at) = aliases.iter().find_map(find) {
                row[*column] = self.value(*column, fields[at].json);
            } else if let Missing::Value(default) = missing {
                row[*column] = self.value(*column, &default.to_string());
            } else if *missing == Missing::Unknown {
                self.clashes.note_unknown_default(*column, name);
            }
        }
    }

    /// Returns whether a column is one such as `_id`, which never shows a field.
    fn is_reserved(&self, column: usize) -> bool {
        let (name, source) = &self.columns[column];
        *source != ColumnSource::Field && name.starts_with('_')
    }
}

/// Adds a column such as `name:1` for each field that has none, and returns their positions.
fn add_hidden_fields(
    columns: &mut Vec<(String, ColumnSource)>,
    list: &FieldList,
) -> BTreeMap<String, usize> {
    let shown = columns
        .iter()
        .filter(|(name, source)| *source == ColumnSource::Field || !name.starts_with('_'));
    let shown = BTreeSet::from_iter(shown.map(|(name, _)| name));
    let hidden = Vec::from_iter(list.names().iter().filter(|name| !shown.contains(name)));
    let mut renamed = BTreeMap::new();
    for field in hidden {
        let is_free =
            |name: &String| spellings(columns.iter().map(|(it, _)| it), name).next().is_none();
        let name = (1..).map(|number| format!("{field}:{number}")).find(is_free);
        renamed.insert(field.clone(), columns.len());
        columns.extend(name.map(|name| (name, ColumnSource::Field)));
    }
    renamed
}

/// Returns the names that SQLite cannot tell apart from `name`.
fn spellings<'a>(
    names: impl IntoIterator<Item = &'a String>,
    name: &str,
) -> impl Iterator<Item = &'a String> {
    names.into_iter().filter(move |other| other.eq_ignore_ascii_case(name))
}

fn as_integer(id: &SqlValue) -> SqlValue {
    let SqlValue::Text(text) = id else { return id.clone() };
    integer_id(text).map_or_else(|| id.clone(), SqlValue::Integer)
}

/// Not `Corrupt`: any client can write such a key, and the replica is intact.
pub(super) fn unreadable<E: Display>(key: &Key) -> impl FnOnce(E) -> SqlError {
    move |problem| SqlError::InvalidSql(format!("cannot read key {key} as a row: {problem}"))
}
