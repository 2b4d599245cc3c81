//! The handles of the collections that a caller has used lately.
//!
//! Checking a handle takes fewer reads than opening one. It also keeps its compiled schema, its
//! metadata and the statistics of its indexes.

use std::collections::VecDeque;

use aspen_client::txn::Database;
use aspen_layers::Namespace;
use aspen_layers::document::{Collection, Collections, DocumentError};
use parking_lot::Mutex;

const KEPT_COLLECTIONS_MAX: usize = 64;

type CollectionName = (Namespace, Vec<String>);

/// The most recent is last.
#[derive(Default)]
pub(crate) struct KeptCollections(Mutex<VecDeque<(CollectionName, Collection)>>);

impl KeptCollections {
    pub(crate) async fn open(
        &self,
        database: &Database,
        namespace: &Namespace,
        path: Vec<String>,
    ) -> Result<Collection, DocumentError> {
        let (collections, name) = (Collections::in_namespace(namespace), (namespace.clone(), path));
        if let Some(handle) = self.get(&name)
            && collections.is_current(&name.1, &handle).await?
        {
            return Ok(handle);
        }
        let path = collections.resolve(database, &name.1).await?;
        let handle = collections.open(database, path).await?;
        let mut handles = self.0.lock();
        handles.retain(|(other, _)| *other != name);
        if handles.len() == KEPT_COLLECTIONS_MAX {
            handles.pop_front();
        }
        handles.push_back((name, handle.clone()));
        Ok(handle)
    }

    fn get(&self, name: &CollectionName) -> Option<Collection> {
        let mut handles = self.0.lock();
        let place = handles.iter().rposition(|(other, _)| other == name)?;
        let used = handles.remove(place)?;
        Some(handles.push_back_mut(used).1.clone())
    }
}
