//! Keeps writes of single plain keys away from the keys of layers. A table's entries are open to
//! them.

use std::collections::BTreeMap;

use aspen_core::{InvalidRequest, Key, KeyValueStore, ReadError};

use super::existing;
use super::layer_key::{possible_owners, private_layer_of};
use crate::table::is_entry_key;

/// The keys of plain writes. Most layers' keys show by their form. A document or an index entry
/// looks like an application's own tuple, so it takes a read to tell whether its collection exists.
#[derive(Clone, Debug, Default)]
pub struct PlainWrites {
    /// The catalog of each possible collection, and a key that would be in it.
    doubts: BTreeMap<Key, Key>,
}

impl PlainWrites {
    /// Adds the key of a write.
    ///
    /// # Errors
    /// If the key has the form of a layer's own keys.
    pub fn add(&mut self, key: &Key) -> Result<(), InvalidRequest> {
        if let Some(layer) = private_layer_of(key.as_bytes()) {
            return is_entry_key(key).ok_or_else(|| refusal(key, layer));
        }
        let owners = possible_owners(key.as_bytes()).filter(|_| !is_entry_key(key));
        self.doubts.extend(owners.map(|catalog| (catalog, key.clone())));
        Ok(())
    }

    /// Checks that no key lies in a collection. This seldom needs a read.
    ///
    /// # Errors
    /// [`ReadError::Invalid`] if one does; otherwise the error of a read.
    pub async fn check(mut self, store: &dyn KeyValueStore) -> Result<(), ReadError> {
        if self.doubts.is_empty() {
            return Ok(());
        }
        let found = existing(store, self.doubts.keys().cloned().collect()).await?;
        match found.first().and_then(|catalog| self.doubts.remove(catalog)) {
            Some(key) => Err(refusal(&key, "a collection").into()),
            None => Ok(()),
        }
    }

    /// Adds keys and checks them.
    ///
    /// # Errors
    /// As [`Self::add`] and [`Self::check`].
    pub async fn check_keys(
        store: &dyn KeyValueStore,
        keys: impl IntoIterator<Item = &Key>,
    ) -> Result<(), ReadError> {
        let mut writes = Self::default();
        keys.into_iter().try_for_each(|key| writes.add(key))?;
        writes.check(store).await
    }
}

fn refusal(key: &Key, layer: &str) -> InvalidRequest {
    InvalidRequest::new(format!(
        "nothing was written, because the key \"{}\" belongs to {layer}; use that layer's own \
         calls, or another key",
        key.as_bytes().escape_ascii()
    ))
}
