//! The indexes of a table, as the SQL engine searches them.

use aspen_core::{Key, KeyRange, KeyValue, SqlError, SqlValue};

use super::super::index_ranges::{ValueRange, key_ranges, sql_value};
use super::{ColumnSource, LayerTable, ReadRange, RowSource};

impl LayerTable {
    /// Returns the name and the leading columns of each index that the query can use.
    pub fn indexes(&self) -> Vec<(String, Vec<usize>)> {
        let stored = self.indexes.iter().filter(|index| index.field_count > 0);
        stored.map(|index| (index.name.clone(), index.columns.clone())).collect()
    }

    /// Like [`LayerTable::indexes`], with the id after all fields of an index. The last one is the
    /// collection itself, whose only column is the id.
    #[doc(hidden)]
    pub fn indexes_with_ids(&self) -> Vec<(String, Vec<usize>)> {
        let id = self.text_id_columns().first().copied();
        let indexes = self.indexes.iter().map(|index| {
            let id = id.filter(|_| index.columns.len() == index.field_count);
            (index.name.clone(), index.columns.iter().copied().chain(id).collect())
        });
        indexes.collect()
    }

    /// Returns the columns that hold a document's id as text.
    #[doc(hidden)]
    pub fn text_id_columns(&self) -> Vec<usize> {
        let is_collection = matches!(self.rows, RowSource::Documents(_));
        let is_id = |column: &usize| is_collection && self.columns[*column].1 == ColumnSource::Id;
        (0..self.columns.len()).filter(is_id).collect()
    }

    /// Returns ranges of an index that include the entry of every row whose leading columns are
    /// each within one of their `values`, or `None` if the index cannot find them.
    pub fn index_ranges(&self, index: usize, values: &[Vec<ValueRange>]) -> Option<Vec<KeyRange>> {
        key_ranges(self.indexes.get(index)?, values)
    }

    /// Returns the key of the row that an entry of an index refers to, unless it is malformed.
    pub fn indexed_key(&self, index: usize, entry: &KeyValue) -> Option<Key> {
        let RowSource::Documents(documents) = &self.rows else { return None };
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
        let RowSource::Documents(documents) = &self.rows else { return None };
        let (key, values) = documents.decode_entry(self.indexes.get(index)?, entry)?;
        Some((key, sql_value(values.into_iter().nth(place)?)?))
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
