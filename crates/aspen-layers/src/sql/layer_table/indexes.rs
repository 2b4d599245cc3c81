//! The indexes of a table, as the SQL engine searches them.

use std::ops::Bound::Included;

use aspen_core::{Key, KeyRange, KeyValue, SqlError, SqlValue};

use super::super::entry_ranges::{entry_ranges, ordered_value};
use super::super::index_ranges::{ValueRange, key_ranges, sql_value};
use super::{ColumnSource, LayerTable, ReadRange, RowSource};
use crate::models::declared::VariantAliases;
use crate::tuple::Element;

impl LayerTable {
    /// Returns the name and the leading columns of each index that the query can use.
    pub fn indexes(&self) -> Vec<(String, Vec<usize>)> {
        let stored = self.indexes.iter().filter(|index| index.field_count > 0);
        stored.map(|index| (index.name.clone(), index.columns.clone())).collect()
    }

    /// Like [`LayerTable::indexes`], with the id after all fields of an index. The last one is the
    /// table itself, whose only column is the id.
    #[doc(hidden)]
    pub fn indexes_with_ids(&self) -> Vec<(String, Vec<usize>)> {
        let id = self.stored_id_columns().first().copied();
        let indexes = self.indexes.iter().map(|index| {
            let id = id.filter(|_| index.columns.len() == index.field_count);
            (index.name.clone(), index.columns.iter().copied().chain(id).collect())
        });
        indexes.collect()
    }

    /// Returns the columns that hold the id as it is stored.
    #[doc(hidden)]
    pub fn stored_id_columns(&self) -> Vec<usize> {
        (0..self.columns.len()).filter(|at| self.columns[*at].1 == ColumnSource::Id).collect()
    }

    /// Returns ranges of an index that include the entry of every row whose leading columns are
    /// each within one of their `values`, or `None` if the index cannot find them.
    pub fn index_ranges(&self, index: usize, values: &[Vec<ValueRange>]) -> Option<Vec<KeyRange>> {
        let stored = self.indexes.get(index)?;
        if let RowSource::Entries(keys, example) = &self.rows {
            // A value that is no key may be meant for a field `key` of later rows.
            let is_foreign = |(low, high): &ValueRange| match (low, example) {
                (Included(SqlValue::Text(_)), Some(Element::Integer(_))) => low == high,
                _ => false,
            };
            return entry_ranges(keys, values.first().filter(|all| !all.iter().any(is_foreign))?);
        }
        let (mut values, null) =
            (values.to_vec(), (Included(SqlValue::Null), Included(SqlValue::Null)));
        for (place, ranges) in values.iter_mut().enumerate() {
            if self.may_fill_null(index, place) && !ranges.contains(&null) {
                ranges.push(null.clone());
            }
            for alias in self.aliases_at(index, place).into_iter().flat_map(|all| all.keys()) {
                let bound = Included(SqlValue::from(alias.as_str()));
                let range = (bound.clone(), bound);
                ranges.extend((!ranges.contains(&range)).then_some(range));
            }
        }
        key_ranges(stored, &values)
    }

    /// Returns whether a column of an index shows an id or a default where its entry has null.
    fn may_fill_null(&self, index: usize, place: usize) -> bool {
        let column = self.indexes.get(index).and_then(|index| index.columns.get(place));
        column.is_some_and(|column| {
            self.columns[*column].1.is_field_or_number()
                || self.fallbacks.iter().any(|it| it.0 == *column)
        })
    }

    /// Returns the texts in a column of an index that the table shows as others.
    fn aliases_at(&self, index: usize, place: usize) -> Option<&VariantAliases> {
        self.variant_aliases.get(self.indexes.get(index)?.columns.get(place)?)
    }

    /// Returns the key of the row that an entry of an index refers to, unless it is malformed.
    pub fn indexed_key(&self, index: usize, entry: &KeyValue) -> Option<Key> {
        let RowSource::Documents(documents) = &self.rows else { return Some(entry.key.clone()) };
        Some(documents.decode_entry(self.indexes.get(index)?, entry)?.0)
    }

    /// Like [`LayerTable::indexed_key`], with the value of one of the index's columns. Returns
    /// `None` if the entry does not tell that value.
    #[doc(hidden)]
    pub fn indexed_value(
        &self,
        index: usize,
        place: usize,
        entry: &KeyValue,
    ) -> Option<(Key, SqlValue)> {
        let documents = match &self.rows {
            RowSource::Documents(documents) => documents,
            RowSource::Entries(keys, _) => {
                return Some((entry.key.clone(), ordered_value(keys.decode(&entry.key).ok()?)?));
            }
        };
        let stored = self.indexes.get(index).filter(|_| self.aliases_at(index, place).is_none())?;
        let (key, values) = documents.decode_entry(stored, entry)?;
        let mut value = SqlValue::Null;
        // After a column of a kind whose value is not told, the entries may be in another order.
        for (at, indexed) in values.into_iter().enumerate().take(place + 1) {
            let kind = stored.kinds.get(at).copied().flatten();
            if at == place || kind.is_some() {
                value = sql_value(indexed, kind)?;
            }
        }
        (value != SqlValue::Null || !self.may_fill_null(index, place)).then_some((key, value))
    }

    /// Returns about how many rows there are, or 0 if that is unknown.
    #[doc(hidden)]
    pub fn estimated_rows(&self, read: ReadRange<'_>) -> Result<u64, SqlError> {
        match &self.rows {
            RowSource::Documents(documents) => documents.estimated_count(read),
            RowSource::Entries(..) => Ok(0),
        }
    }
}
