//! Finds a collection or typed table by its name, and the fields that its rows have.

use std::collections::{BTreeMap, BTreeSet};

use aspen_core::{KeyRange, KeyValue, SqlError, SqlValue};

use super::{ColumnSource, ReadRange, RowSource, as_integer, spellings, unreadable};
use crate::models::declared::{Fallback, Missing};
use crate::models::field_list::FieldList;
use crate::sql::documents::StoredDocuments;
use crate::sql::entries::key_to_sql;
use crate::sql::entry_ranges::later_types;
use crate::sql::json::{field_names, fields, to_sql};
use crate::sql::kinds::is_datetime;
use crate::table::TableKeys;
use crate::{FieldKind, Namespace};

/// The number of rows whose fields become columns if no fields are recorded.
const SAMPLE_ROWS: usize = 100;

type KindsByName = BTreeMap<String, FieldKind>;

impl RowSource {
    /// Opens the table that has a name, or else that name in lower case. Returns the name too.
    pub(super) fn find(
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

    pub(super) fn ranges(&self) -> Vec<KeyRange> {
        match self {
            Self::Documents(documents) => documents.ranges(),
            Self::Entries(keys, _) => vec![keys.all()],
        }
    }

    pub(super) fn decode(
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

    /// Lists the fields of the first rows. Those that hold only times there are added to `kinds`.
    fn sample(&self, kinds: &mut KindsByName, read: ReadRange<'_>) -> Result<FieldList, SqlError> {
        let (mut list, mut left) = (FieldList::default(), SAMPLE_ROWS);
        let (id, mut has_times) = (self.built_in_names().0, BTreeMap::new());
        for range in self.ranges() {
            if left == 0 {
                break;
            }
            for entry in read(range, left)? {
                left = left.saturating_sub(1);
                let (row_id, json) = self.decode(&entry, read)?;
                field_names(&json).for_each(|name| list.add(&name));
                let fields = fields(&json).unwrap_or_default();
                for field in fields.iter().filter(|field| field.json != "null") {
                    let all = has_times.entry(field.name.to_string()).or_insert(true);
                    *all = *all && is_datetime(field.json);
                }
                for field in fields.iter().filter(|it| it.name.eq_ignore_ascii_case(id)) {
                    let field = to_sql(field.json);
                    list.has_numeric_id |=
                        matches!(field, SqlValue::Integer(_) | SqlValue::Real(_));
                    list.differs_from_id |= field != row_id;
                    list.differs_from_integer_id |= field != as_integer(&row_id);
                }
            }
        }
        has_times.retain(|_, has_times| *has_times);
        kinds.extend(has_times.into_keys().map(|name| (name, FieldKind::Datetime)));
        Ok(list)
    }

    /// Returns the names of the columns for the id and for the whole value.
    pub(super) fn built_in_names(&self) -> (&'static str, &'static str) {
        match self {
            Self::Documents(_) => ("id", "doc"),
            Self::Entries(..) => ("key", "value"),
        }
    }

    /// Returns the known fields, and whether they come from a sample. It also finds their `kinds`.
    pub(super) fn field_list(
        &self,
        kinds: &mut KindsByName,
        read: ReadRange<'_>,
    ) -> Result<(FieldList, bool), SqlError> {
        let (recorded, declared) = match self {
            Self::Documents(documents) => {
                (documents.recorded_fields(read)?, documents.declared_fields())
            }
            Self::Entries(..) => (None, Vec::new()),
        };
        let is_sampled = recorded.is_none();
        let mut list = recorded.map_or_else(|| self.sample(kinds, read), Ok)?;
        if let Self::Documents(documents) = self {
            kinds.clone_from(&documents.declared.kinds);
        }
        declared.iter().for_each(|name| list.add(name));
        Ok((list, is_sampled))
    }

    /// Returns the fallbacks that may apply, by the names of their fields.
    pub(super) fn fallbacks(&self, list: &FieldList) -> impl Iterator<Item = (String, Fallback)> {
        let Self::Documents(documents) = self else { return BTreeMap::new().into_iter() };
        let mut all = documents.declared.fallbacks.clone();
        all.retain(|_, it| {
            it.missing != Missing::Null || it.aliases.iter().any(|it| !list.accepts(it))
        });
        all.into_iter()
    }

    pub(super) fn columns(
        &self,
        list: &FieldList,
        names: &BTreeSet<String>,
    ) -> Vec<(String, ColumnSource)> {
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
