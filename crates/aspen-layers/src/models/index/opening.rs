//! Creates or updates the catalogs of a collection that is being opened.

use aspen_core::{ErrorKind, Key};
use aspen_txn::{Database, RangeQuery, Transaction};

use super::catalog::Catalog;
use super::keys::Keys;
use super::{Codec, CollectionDefinition, IndexError, IndexState, Placement};
use crate::models::removal_mark::set_removal_mark;
use crate::subspace::Subspace;

/// Why a collection is opened.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Intent {
    /// Nothing is written, so a collection that is still being created has no catalogs to read.
    Inspect,
    /// A client that may not write leaves outdated catalogs to the next writer.
    Read,
    /// Every catalog must be updated to match the definition.
    Write,
}

pub(crate) struct Opening {
    pub(crate) intent: Intent,
    /// Catalogs are created only while this key exists. Otherwise an open could undo the first step
    /// of a drop, and let writers in again.
    pub(crate) owner: Option<Key>,
}

impl Opening {
    /// Returns whether an update was left to a writer.
    pub(super) async fn update_catalogs<C: Codec>(
        &self,
        database: &Database,
        subspace: &Subspace,
        partitions: &[Keys],
        definition: &CollectionDefinition<C>,
    ) -> Result<bool, IndexError> {
        if self.intent == Intent::Inspect {
            return Ok(true);
        }
        database.run(async |tx| self.agree(&tx, subspace, definition.placement).await).await?;
        for keys in partitions {
            match database.run(async |tx| self.adopt(&tx, subspace, keys, definition).await).await {
                Err(error) if self.intent == Intent::Read && error.kind() == ErrorKind::Denied => {
                    // Without its catalogs, a new collection would look like a dropped one.
                    let stored = database.begin().get(&keys.catalog_key()?).await?;
                    return stored.map(|_| true).ok_or(error);
                }
                adopted => adopted?,
            }
        }
        Ok(false)
    }

    /// Makes sure that every opener uses the same placement. It is stored in a catalog at the
    /// collection's root, which is also the partition's own catalog when there is only one.
    async fn agree(
        &self,
        tx: &Transaction,
        subspace: &Subspace,
        placement: Placement,
    ) -> Result<(), IndexError> {
        let root = Keys::root(subspace)?;
        match Catalog::decode(tx.get(&root).await?.as_ref())? {
            None => {
                self.check_owner(tx, subspace).await?;
                Ok(tx.set(root, Catalog::new(placement).encode()?)?)
            }
            Some(stored) if stored.placement == placement => Ok(()),
            Some(stored) => Err(IndexError::OtherPlacement {
                stored: stored.placement.to_string(),
                asked: placement.to_string(),
            }),
        }
    }

    /// Updates a partition's catalog to match a definition.
    async fn adopt<C: Codec>(
        &self,
        tx: &Transaction,
        subspace: &Subspace,
        keys: &Keys,
        definition: &CollectionDefinition<C>,
    ) -> Result<(), IndexError> {
        let stored = Catalog::decode(tx.get(&keys.catalog_key()?).await?.as_ref())?;
        let is_new = stored.is_none();
        if is_new {
            self.check_owner(tx, subspace).await?;
        }
        let mut catalog = stored.unwrap_or_else(|| Catalog::new(definition.placement));
        let state =
            if is_empty(tx, keys).await? { IndexState::Readable } else { IndexState::Building };
        let (stored, known) = (catalog.generation, definition.generation);
        if stored > known {
            return Err(IndexError::OtherGeneration { stored, known });
        }
        let changed = catalog.adopt(known, &definition.indexes, state);
        catalog.maintained(&definition.indexes)?;
        if is_new || changed {
            // The change may drop an index.
            set_removal_mark(tx, keys.catalog_key()?, catalog.encode()?)?;
        }
        Ok(())
    }

    async fn check_owner(&self, tx: &Transaction, subspace: &Subspace) -> Result<(), IndexError> {
        if let Some(owner) = &self.owner
            && tx.get(owner).await?.is_none()
        {
            return Err(IndexError::NoCollection { name: subspace.described() });
        }
        Ok(())
    }
}

/// Whether there is no record; the read conflict keeps this true until the commit.
async fn is_empty(tx: &Transaction, keys: &Keys) -> Result<bool, IndexError> {
    let first = RangeQuery::new(keys.records.range()).limit(1).page(1);
    Ok(tx.get_range(first).await?.entries.is_empty())
}
