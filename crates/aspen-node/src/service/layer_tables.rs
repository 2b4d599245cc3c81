//! Presents collections and typed tables to the SQL engine, which does not know the layers.

use aspen_core::{Key, KeyRange, KeyValue, SqlError, SqlValue};
use aspen_layers::Namespace;
use aspen_layers::sql::LayerTable;
use aspen_storage::{NamedTable, ReadSnapshot};

pub(super) fn open(
    namespace: &Namespace,
    name: &str,
    read: ReadSnapshot<'_>,
) -> Result<Option<Box<dyn NamedTable>>, SqlError> {
    Ok(LayerTable::open(namespace, name, read)?.map(|table| Box::new(NamedLayerTable(table)) as _))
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
}
