//! A collection in a backup: finding its keys, and recreating its directory for a restore.

use std::sync::Arc;

use aspen_core::runtime::boxed;
use aspen_core::{
    InvalidRequest, Key, KeyRange, KeyValueStore, MemoryStore, Operation,
    TRANSACTION_OPERATIONS_MAX, Value, WriteCommand,
};
use aspen_txn::{Database, RangeQuery, Transaction, TransactionError};

use super::{Collections, DocumentError};
use crate::Namespace;
use crate::directory::{Directory, DirectoryError, DirectoryLayer};

/// The directory of a collection, as a backup has it.
#[derive(Debug)]
pub struct SavedCollection {
    directories: DirectoryLayer,
    directory: Directory,
}

impl SavedCollection {
    /// Returns the keys that [`Self::find`] needs: the nodes of a namespace's directories.
    pub fn directory_keys(namespace: &Namespace) -> KeyRange {
        KeyRange::prefix(namespace.join(b"\xfe\x01"))
    }

    /// Finds a collection in a backup's [`Self::directory_keys`].
    ///
    /// # Errors
    /// `Invalid` if the backup does not contain it.
    #[boxed]
    pub async fn find(
        keys: Vec<(Key, Value)>,
        namespace: &Namespace,
        name: &str,
    ) -> Result<Self, DocumentError> {
        let store = MemoryStore::new();
        for pairs in keys.chunks(TRANSACTION_OPERATIONS_MAX) {
            let operations =
                pairs.iter().cloned().map(|(key, value)| Operation::put(key, value)).collect();
            let written = store.write(WriteCommand::Batch { operations }).await;
            written.map_err(|error| TransactionError::Commit(Box::new(error)))?;
        }
        let directory = directory(&Database::new(Arc::new(store)), namespace, name).await?;
        Ok(Self { directories: DirectoryLayer::in_namespace(namespace), directory })
    }

    /// Returns the keys of its documents, schema and indexes.
    pub fn range(&self) -> KeyRange {
        KeyRange::prefix(self.directory.subspace().prefix().clone())
    }

    /// Returns whether it is a plain directory, which unlike a collection may have no keys.
    pub fn may_be_empty(&self) -> bool {
        self.directory.layer().is_empty()
    }

    /// Creates its directory in the database that it is restored into. This can be repeated.
    ///
    /// # Errors
    /// If its name or its prefix is in use.
    #[boxed]
    pub async fn adopt(&self, database: &Database) -> Result<(), DocumentError> {
        adopt(database, &self.directories, &self.directory).await
    }
}

fn path_segments(name: &str) -> Vec<String> {
    name.split('/').filter(|segment| !segment.is_empty()).map(str::to_owned).collect()
}

async fn directory(
    database: &Database,
    namespace: &Namespace,
    name: &str,
) -> Result<Directory, DocumentError> {
    let path = Collections::in_namespace(namespace).resolve(database, path_segments(name)).await?;
    let layer = DirectoryLayer::in_namespace(namespace);
    let open = async |tx: Transaction| layer.open(&tx, &path, b"").await;
    database.run(open).await.map_err(|error| match error {
        DirectoryError::Missing { .. } => {
            InvalidRequest::new(format!("the backup does not contain collection {name}")).into()
        }
        error => error.into(),
    })
}

/// Creates the directory in the cluster, with the prefix that it had; a repeated restore finds it.
async fn adopt(
    database: &Database,
    directories: &DirectoryLayer,
    directory: &Directory,
) -> Result<(), DocumentError> {
    let (path, layer) = (directory.path(), directory.layer());
    let existing = Collections::new(directories.clone()).resolve(database, path).await?;
    if existing != path {
        return Err(DirectoryError::Exists { path: existing }.into());
    }
    let adopt = async |tx: Transaction| {
        let prefix = directory.subspace().prefix();
        match directories.open(&tx, path, layer).await {
            Ok(found) if found.subspace().prefix() == prefix => Ok(()),
            Ok(_) => Err(DirectoryError::Exists { path: path.to_vec() }),
            Err(DirectoryError::Missing { .. }) => {
                directories.adopt(&tx, path, layer, prefix.clone()).await.map(drop)
            }
            Err(DirectoryError::OtherLayer { found, .. }) if found.is_empty() => {
                replace_parent(&tx, directories, directory).await
            }
            Err(error) => Err(error),
        }
    };
    Ok(database.run(adopt).await?)
}

/// Replaces the plain directory that was created as the parent of a nested collection, and keeps
/// its subdirectories.
async fn replace_parent(
    tx: &Transaction,
    directories: &DirectoryLayer,
    directory: &Directory,
) -> Result<(), DirectoryError> {
    let path = directory.path();
    let plain = directories.open(tx, path, b"").await?;
    let keys = RangeQuery::new(KeyRange::prefix(plain.subspace().prefix().clone())).limit(1);
    if !tx.get_range(keys).await?.entries.is_empty() {
        return Err(DirectoryError::Exists { path: path.to_vec() });
    }
    // The plain directory may have the very prefix that is needed, so it goes first. The names
    // that hold its children meanwhile exist only within this transaction.
    let aside = |child: &str| [format!("restoring {}/{child}", path.join("/"))];
    let inside = |child: &str| [path, &[child.to_owned()]].concat();
    let children = directories.list(tx, path).await?;
    for child in &children {
        directories.move_to(tx, inside(child), aside(child)).await?;
    }
    directories.remove(tx, path).await?;
    directories.adopt(tx, path, directory.layer(), directory.subspace().prefix().clone()).await?;
    for child in &children {
        directories.move_to(tx, aside(child), inside(child)).await?;
    }
    Ok(())
}

#[cfg(test)]
#[cfg(not(madsim))]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_collection_is_restored_after_one_that_is_nested_in_it() {
        // Prefixes are drawn from 64, so some rounds give the plain parent the one that is needed.
        for _ in 0..300 {
            restore_nested_first().await;
        }
    }

    #[tokio::test]
    async fn a_collection_is_found_if_its_name_has_a_slash() {
        let database = Database::new(Arc::new(MemoryStore::new()));
        Collections::default().create(&database, ["a/b"], Default::default()).await.unwrap();
        let found = directory(&database, &Namespace::default(), "a/b").await.unwrap();
        assert_eq!(found.path(), ["a/b"]);

        let to = Database::new(Arc::new(MemoryStore::new()));
        Collections::default().create(&to, ["a", "b"], Default::default()).await.unwrap();
        let refused = adopt(&to, &DirectoryLayer::new(), &found).await.unwrap_err();
        assert!(refused.to_string().contains("exists"), "{refused}");
    }

    async fn restore_nested_first() {
        let [from, to] = [(); 2].map(|()| Database::new(Arc::new(MemoryStore::new())));
        let open = async |database: &Database, name: &str| {
            let open = async |tx| DirectoryLayer::new().open(&tx, path_segments(name), b"").await;
            database.run(open).await.unwrap()
        };
        for name in ["shop", "shop/sub"] {
            Collections::default()
                .create(&from, path_segments(name), Default::default())
                .await
                .unwrap();
        }
        for name in ["shop/sub", "shop"] {
            adopt(&to, &DirectoryLayer::new(), &open(&from, name).await).await.unwrap();
        }
        for name in ["shop", "shop/sub"] {
            let (restored, original) = (open(&to, name).await, open(&from, name).await);
            assert_eq!(restored.subspace().prefix(), original.subspace().prefix());
            assert_eq!(restored.layer(), original.layer());
        }
    }
}
