//! Cache of decoded catalogs, for writes.

use std::sync::Arc;

use aspen_core::Value;
use parking_lot::Mutex;

use super::catalog::Catalog;
use super::keys::Keys;
use super::{Codec, IndexDefinition, IndexError};
use crate::subspace::Subspace;

/// An index that writes update, resolved to its definition and keys.
#[derive(Clone, Debug)]
pub(crate) struct MaintainedIndex {
    /// The position of its definition in the collection's.
    pub(crate) definition: usize,
    pub(crate) entries: Subspace,
}

/// A stored catalog, and the indexes that it tells writers to update.
pub(crate) struct DecodedCatalog {
    pub(crate) stored: Value,
    pub(crate) maintained: Vec<MaintainedIndex>,
}

/// The last catalog of each partition, decoded again only when it changes.
pub(crate) struct CatalogCache {
    /// The generation of this handle's definition.
    generation: u64,
    last: Mutex<Vec<Option<Arc<DecodedCatalog>>>>,
}

impl CatalogCache {
    pub(crate) fn new(generation: u64) -> Self {
        Self { generation, last: Mutex::default() }
    }

    /// The catalog that the last write in a partition has found.
    pub(crate) fn last(&self, partition: usize) -> Option<Arc<DecodedCatalog>> {
        self.last.lock().get(partition).cloned().flatten()
    }

    /// The decoded catalog of a partition, given its stored value.
    ///
    /// # Errors
    /// [`IndexError::UnknownIndex`] when writes would leave an index out of date;
    /// [`IndexError::OtherGeneration`].
    pub(crate) fn get_or_decode<C: Codec>(
        &self,
        partition: usize,
        stored: &Value,
        keys: &Keys,
        definitions: &[IndexDefinition<C>],
    ) -> Result<Arc<DecodedCatalog>, IndexError> {
        let mut catalogs = self.last.lock();
        if catalogs.len() <= partition {
            catalogs.resize(partition + 1, None);
        }
        match &catalogs[partition] {
            Some(catalog) if catalog.stored == *stored => Ok(catalog.clone()),
            _ => {
                let catalog =
                    Arc::new(DecodedCatalog::new(stored, keys, definitions, self.generation)?);
                catalogs[partition] = Some(catalog.clone());
                Ok(catalog)
            }
        }
    }
}

impl DecodedCatalog {
    fn new<C: Codec>(
        stored: &Value,
        keys: &Keys,
        definitions: &[IndexDefinition<C>],
        generation: u64,
    ) -> Result<Self, IndexError> {
        let missing = || IndexError::corrupt("the list of indexes", "it is missing");
        let catalog = Catalog::decode(Some(stored))?.ok_or_else(missing)?;
        if catalog.generation != generation {
            let stored = catalog.generation;
            return Err(IndexError::OtherGeneration { stored, known: generation });
        }
        let maintained = catalog.maintained(definitions)?.into_iter().map(|(index, of)| {
            let definition = definitions.iter().position(|it| std::ptr::eq(it, of));
            let entries = keys.entries(index.number)?;
            Ok(MaintainedIndex { definition: definition.unwrap_or_default(), entries })
        });
        let maintained = maintained.collect::<Result<Vec<_>, IndexError>>()?;
        Ok(Self { stored: stored.clone(), maintained })
    }
}
