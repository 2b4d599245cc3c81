//! Presents collections and typed tables to the SQL engine, which does not know the layers.

use std::collections::BTreeSet;
use std::ops::Bound;

use aspen_core::{Key, KeyRange, KeyValue, SqlError, SqlValue};
use aspen_layers::Namespace;
use aspen_layers::sql::LayerTable;
use aspen_sql::{Collation, NamedTable, ReadSnapshot};

pub(crate) fn open(
    namespace: &Namespace,
    name: &str,
    query_names: &BTreeSet<String>,
    read: ReadSnapshot<'_>,
) -> Result<Option<Box<dyn NamedTable>>, SqlError> {
    let table = LayerTable::open_for_query(namespace, name, query_names, read)?;
    Ok(table.map(|table| Box::new(NamedLayerTable(table)) as _))
}

struct NamedLayerTable(LayerTable);

impl NamedTable for NamedLayerTable {
    fn columns(&self) -> Vec<(String, &'static str)> {
        self.0.columns()
    }

    fn is_id(&self, column: usize) -> bool {
        self.0.is_id(column)
    }

    fn ranges(&self) -> Vec<KeyRange> {
        self.0.ranges()
    }

    fn key(&self, id: &SqlValue) -> Option<Key> {
        self.0.key(id)
    }

    fn row(&self, entry: &KeyValue, read: ReadSnapshot<'_>) -> Result<Vec<SqlValue>, SqlError> {
        self.0.row(entry, read)
    }

    fn row_with_unlisted(
        &self,
        entry: &KeyValue,
        read: ReadSnapshot<'_>,
        unlisted: &mut Vec<(String, SqlValue)>,
    ) -> Result<Vec<SqlValue>, SqlError> {
        self.0.row_with_unlisted(entry, read, unlisted)
    }

    fn is_sampled(&self) -> bool {
        self.0.is_sampled()
    }

    fn ambiguity(&self) -> Option<String> {
        self.0.ambiguity()
    }

    fn column_ambiguity(&self, column: usize) -> Option<String> {
        self.0.column_ambiguity(column)
    }

    fn collation(&self, column: usize) -> Option<Collation> {
        self.0.collation(column)
    }

    fn has_kind_at(&self, path: &str) -> bool {
        self.0.has_kind_at(path)
    }

    fn indexes(&self) -> Vec<(String, Vec<usize>)> {
        self.0.indexes_with_ids()
    }

    fn stored_id_columns(&self) -> Vec<usize> {
        self.0.stored_id_columns()
    }

    fn indexed_value(
        &self,
        index: usize,
        place: usize,
        entry: &KeyValue,
    ) -> Option<(Key, SqlValue)> {
        self.0.indexed_value(index, place, entry)
    }

    fn estimated_rows(&self, read: ReadSnapshot<'_>) -> Result<u64, SqlError> {
        self.0.estimated_rows(read)
    }

    fn index_ranges(
        &self,
        index: usize,
        values: &[Vec<(Bound<SqlValue>, Bound<SqlValue>)>],
    ) -> Option<Vec<KeyRange>> {
        self.0.index_ranges(index, values)
    }

    fn indexed_key(&self, index: usize, entry: &KeyValue) -> Option<Key> {
        self.0.indexed_key(index, entry)
    }
}

#[cfg(all(test, not(madsim)))]
mod tests;
