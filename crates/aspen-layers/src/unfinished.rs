//! Long operations on documents and time series that are running or were interrupted.

use aspen_txn::Database;
use futures_util::future::try_join_all;

use crate::document::{Collections, DocumentError};
use crate::index::{IndexError, IndexState};
use crate::time_series::{TimeSeriesError, TimeSeriesLayer};

/// The time series that are inspected at once, so that their requests share round trips.
const INSPECTED_AT_ONCE: usize = 128;

/// An operation that has started and not finished. Running it again finishes it.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Unfinished {
    /// The kind of operation.
    pub kind: UnfinishedKind,
    /// The collection's name. It is empty for a time series removal started before 0.1.3.
    pub collection: String,
    /// The index, if the operation has one.
    pub index: Option<String>,
}

/// The kind of an [`Unfinished`] operation.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum UnfinishedKind {
    /// [`Collections::drop`].
    DropCollection,
    /// [`crate::document::Collection::build_index`].
    BuildIndex,
    /// [`crate::document::Collection::drop_index`].
    DropIndex,
    /// [`TimeSeriesLayer::remove`].
    RemoveTimeSeries,
    /// [`crate::time_series::TimeSeries::drop_series`].
    DropSeries,
    /// [`crate::time_series::TimeSeries::expire`].
    Expire,
    /// [`crate::document::Collection::rebuild_columns`].
    RebuildColumns,
}

impl UnfinishedKind {
    fn of(self, collection: impl Into<String>) -> Unfinished {
        Unfinished { kind: self, collection: collection.into(), index: None }
    }
}

impl Collections {
    /// Lists the unfinished drops, index builds and column rebuilds.
    ///
    /// # Errors
    /// If a read fails.
    pub async fn unfinished(&self, database: &Database) -> Result<Vec<Unfinished>, DocumentError> {
        let mut found = Vec::new();
        let listed = self.describe_all(database, Vec::new()).await?.into_iter();
        for path in listed.filter(|listed| !listed.is_settled).map(|listed| listed.path) {
            let collection = match self.inspect(database, &path).await {
                Err(DocumentError::NoCollection { .. }) => {
                    found.push(UnfinishedKind::DropCollection.of(path.join("/")));
                    continue;
                }
                opened => opened?,
            };
            let states = match collection.index_states().await {
                // It is still being created, or its drop has only just begun.
                Err(IndexError::NoCollection { .. }) => continue,
                states => states?,
            };
            if collection.is_rebuilding_columns().await? {
                found.push(UnfinishedKind::RebuildColumns.of(path.join("/")));
            }
            for (name, state) in &states {
                // The build of a replacement removes the old entries. A drop would remove both.
                let is_defined = states
                    .iter()
                    .any(|(other, state)| other == name && *state != IndexState::Dropping);
                let kind =
                    if is_defined { UnfinishedKind::BuildIndex } else { UnfinishedKind::DropIndex };
                let operation = Unfinished { index: Some(name.clone()), ..kind.of(path.join("/")) };
                if *state != IndexState::Readable && !found.contains(&operation) {
                    found.push(operation);
                }
            }
        }
        Ok(found)
    }
}

impl TimeSeriesLayer {
    /// Lists the unfinished removals, drops and retention runs.
    ///
    /// # Errors
    /// If a read fails.
    pub async fn unfinished(&self) -> Result<Vec<Unfinished>, TimeSeriesError> {
        let mut found = Vec::new();
        for (_, name) in self.removals().await? {
            found.push(
                UnfinishedKind::RemoveTimeSeries.of(String::from_utf8_lossy(name.as_bytes())),
            );
        }
        for names in self.list().await?.chunks(INSPECTED_AT_ONCE) {
            let inspected = names.iter().map(|name| self.unfinished_of(name));
            found.extend(try_join_all(inspected).await?.concat());
        }
        Ok(found)
    }

    async fn unfinished_of(&self, name: &str) -> Result<Vec<Unfinished>, TimeSeriesError> {
        let mut found = Vec::new();
        let registry = match self.open(name).await {
            Err(TimeSeriesError::Missing { .. }) => return Ok(found),
            opened => opened?.registry,
        };
        if !registry.dropped(None).await?.is_empty() {
            found.push(UnfinishedKind::DropSeries.of(name));
        }
        if registry.is_expiring().await? {
            found.push(UnfinishedKind::Expire.of(name));
        }
        Ok(found)
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use aspen_core::{KeyValueStore, MemoryStore};

    use super::*;
    use crate::document::CollectionOptions;
    use crate::index::{Keys, Placement};

    #[tokio::test]
    async fn listing_does_not_write_a_missing_catalog() {
        let store = Arc::new(MemoryStore::new());
        let (database, collections) = (Database::new(store.clone()), Collections::default());
        let options = CollectionOptions::default().placement(Placement::Global);
        let collection = collections.create(&database, ["c"], options).await.unwrap();
        store.delete(Keys::root(collection.subspace()).unwrap()).await.unwrap();
        let revision = store.revision();
        assert_eq!(collections.unfinished(&database).await.unwrap(), []);
        assert_eq!(store.revision(), revision);
    }
}
