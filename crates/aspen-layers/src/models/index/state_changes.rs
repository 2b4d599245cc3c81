//! Disabling and dropping indexes.

use aspen_core::runtime;
use aspen_txn::Transaction;

use super::build_step::{clear, find_index};
use super::catalog::Catalog;
use super::keys::Keys;
use super::pace::Pace;
use super::{Codec, Collection, IndexError, IndexState, Reader};
use crate::RemovalProgress;
use crate::models::removal_mark::set_removal_mark;

impl<C: Codec> Collection<C> {
    /// Disables an index: writes do not update it and queries do not use it until it is rebuilt.
    ///
    /// # Errors
    /// [`IndexError::NoSuchIndex`]; transaction errors.
    pub async fn disable(&self, name: &str) -> Result<(), IndexError> {
        self.set_state(name, IndexState::Disabled).await
    }

    /// Drops an index and removes its entries, one step at a time. If the definition still has the
    /// index, the next [`Collection::open`] adds it again. After an interruption call this again,
    /// or leave the rest to [`Collection::build_all`].
    ///
    /// # Errors
    /// [`IndexError::NoSuchIndex`]; transaction errors.
    pub async fn drop_index(&self, name: &str) -> Result<(), IndexError> {
        self.set_state(name, IndexState::Dropping).await?;
        self.clear_dropped(&RemovalProgress::default()).await
    }

    async fn set_state(&self, name: &str, state: IndexState) -> Result<(), IndexError> {
        let missing = || IndexError::NoSuchIndex { name: name.to_owned() };
        let mut is_found = false;
        for keys in self.inner.keys.iter() {
            let change = async |tx: Transaction| {
                let key = keys.catalog_key()?;
                let catalog = Catalog::decode(tx.get(&key).await?.as_ref())?;
                let mut catalog = catalog.ok_or_else(missing)?;
                let number = match find_index(&catalog, name) {
                    // An interrupted drop may already have removed it from this partition.
                    Err(_) if state == IndexState::Dropping => {
                        return Ok(catalog.indexes.iter().any(|it| it.name == name));
                    }
                    index => index?.number,
                };
                if let Some(index) = catalog.index_mut(number) {
                    index.state = state;
                }
                set_removal_mark(&tx, key, catalog.encode()?)?;
                Ok::<_, IndexError>(true)
            };
            is_found |= self.inner.database.run(change).await?;
        }
        if is_found { Ok(()) } else { Err(missing()) }
    }

    /// Removes the remaining entries of dropped indexes.
    pub(crate) async fn clear_dropped(&self, progress: &RemovalProgress) -> Result<(), IndexError> {
        let reader = Reader::from(&self.inner.database.begin());
        let catalogs = self.inner.catalogs(&reader).await?;
        for (catalog, keys) in catalogs.iter().zip(self.inner.keys.iter()) {
            let dropping = catalog.indexes.iter().filter(|it| it.state == IndexState::Dropping);
            for index in dropping {
                self.clear_all(keys, index.number, progress).await?;
                self.inner
                    .database
                    .run(async |tx| remove_from_catalog(&tx, keys, index.number).await)
                    .await?;
            }
        }
        Ok(())
    }

    async fn clear_all(
        &self,
        keys: &Keys,
        index: u32,
        progress: &RemovalProgress,
    ) -> Result<(), IndexError> {
        let (mut pace, mut after) = (Pace::default(), None);
        loop {
            let began = runtime::now();
            let size = pace.size();
            let step = async |tx: Transaction| clear(&tx, keys, index, after.as_ref(), size).await;
            let Some((cleared, last)) = self.inner.database.run(step).await? else { return Ok(()) };
            after = Some(last);
            progress.add(cleared);
            pace.done(cleared, runtime::elapsed(began));
            pace.yield_to_clients(&self.inner.database, cleared).await;
        }
    }
}

/// Removes a dropped index from the catalog.
async fn remove_from_catalog(tx: &Transaction, keys: &Keys, index: u32) -> Result<(), IndexError> {
    let key = keys.catalog_key()?;
    let Some(mut catalog) = Catalog::decode(tx.get(&key).await?.as_ref())? else { return Ok(()) };
    catalog.indexes.retain(|it| it.number != index);
    tx.delete(keys.statistics(index)?)?;
    tx.delete(keys.analysis(index)?)?;
    Ok(set_removal_mark(tx, key, catalog.encode()?)?)
}
