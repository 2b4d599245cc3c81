//! Names the stored keys of collections, for operators.

use aspen_core::Key;
use aspen_txn::{Database, Transaction};

use super::metadata::Metadata;
use super::{Collections, DocumentError};
use crate::directory::Directory;
use crate::index::{Catalog, Keys, unpacked};
use crate::models::document_layout::LAYER;

impl Collections {
    /// Returns a description such as `users: document 17`, if the key is in a collection.
    ///
    /// # Errors
    /// If a read fails.
    #[doc(hidden)]
    pub async fn describe_key(
        &self,
        database: &Database,
        key: &Key,
    ) -> Result<Option<String>, DocumentError> {
        let describe = async |tx: Transaction| {
            let directories = self.directories.descendants(&tx, Vec::new()).await?;
            let has_key = |it: &&Directory| it.layer() == LAYER && it.subspace().contains(key);
            let Some(directory) = directories.iter().find(has_key) else { return Ok(None) };
            let part = describe_part(&tx, directory, key).await?;
            Ok(Some(format!("{}: {part}", directory.path().join("/"))))
        };
        database.run(describe).await
    }
}

async fn describe_part(
    tx: &Transaction,
    directory: &Directory,
    key: &Key,
) -> Result<String, DocumentError> {
    let placement = Metadata::read(tx, directory.subspace()).await?.options.placement;
    for keys in Keys::of(directory.subspace(), placement)?.iter() {
        if keys.records.contains(key) {
            return Ok(format!("document {}", unpacked::<(String,)>(key, &keys.records)?.0));
        }
        if keys.parts.contains(key) {
            return Ok(format!("document {}", unpacked::<(String, u32)>(key, &keys.parts)?.0));
        }
        let catalog = Catalog::decode(tx.get(&keys.catalog_key()?).await?.as_ref())?;
        for index in catalog.iter().flat_map(|catalog| &catalog.indexes) {
            if keys.entries(index.number)?.contains(key) {
                return Ok(format!("index {}", index.name));
            }
        }
    }
    Ok("its definition and progress".to_owned())
}
