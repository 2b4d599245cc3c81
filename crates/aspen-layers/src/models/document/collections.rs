//! Document collections in directories, by their paths.

use std::sync::Arc;

use aspen_core::KeyRange;
use aspen_core::runtime::boxed;
use aspen_txn::{Database, RangeQuery, Transaction};

use super::field_recorder::FieldRecorder;
use super::metadata::Metadata;
use super::{Collection, CollectionOptions, DocumentError, Model};
use crate::directory::{Directory, DirectoryError, DirectoryLayer};
use crate::index::Intent;
use crate::models::document_layout::LAYER;
use crate::models::field_list::FieldList;
use crate::subspace::Subspace;
use crate::{Namespace, RemovalProgress};

/// The most keys that one transaction of a drop removes.
const DROP_KEYS: u32 = 5_000;

/// The collections of a directory layer: each has a directory of its own.
#[derive(Clone, Debug, Default)]
pub struct Collections {
    pub(super) directories: DirectoryLayer,
    progress: RemovalProgress,
    model: Option<Arc<Model>>,
}

impl Collections {
    /// The collections in a directory layer; the default is the one of [`DirectoryLayer::new`].
    pub fn new(directories: DirectoryLayer) -> Self {
        Self { directories, progress: RemovalProgress::default(), model: None }
    }

    /// Gives the collections that it creates the kinds of a model from the start.
    #[must_use]
    pub fn with_model(self, model: Option<Arc<Model>>) -> Self {
        Self { model, ..self }
    }

    /// Reports the keys that drops delete to `progress`.
    #[must_use]
    pub fn with_progress(self, progress: RemovalProgress) -> Self {
        Self { progress, ..self }
    }

    /// Returns the collections of a namespace.
    pub fn in_namespace(namespace: &Namespace) -> Self {
        Self::new(DirectoryLayer::in_namespace(namespace))
    }

    /// Creates a collection, and its missing parent directories.
    ///
    /// # Errors
    /// [`DocumentError::CollectionExists`]; otherwise as [`Collection::create`].
    pub async fn create(
        &self,
        database: &Database,
        path: impl IntoIterator<Item: AsRef<str>>,
        options: CollectionOptions,
    ) -> Result<Collection, DocumentError> {
        let path = names(path);
        let directories = self.directories.with_random_prefixes();
        let create = async |tx: Transaction| {
            let directory = match directories.create(&tx, &path, LAYER).await {
                Err(DirectoryError::Exists { path }) => {
                    let is_dropping = self.is_dropping(&tx, &path).await?;
                    let name = if is_dropping { dropping(&path) } else { path.join("/") };
                    return Err(DocumentError::CollectionExists { name });
                }
                created => created?,
            };
            Collection::create_in(&tx, directory.subspace(), &options, self.model.as_deref())
                .await?;
            FieldRecorder::create_in(&tx, directory.subspace())?;
            Ok(directory)
        };
        let directory = database.run(create).await?;
        Collection::open(database, &named_subspace(&directory)).await
    }

    /// Opens a collection.
    ///
    /// # Errors
    /// [`DocumentError::NoCollection`] when there is none; [`DirectoryError::OtherLayer`] when the
    /// directory has other contents.
    pub async fn open(
        &self,
        database: &Database,
        path: impl IntoIterator<Item: AsRef<str>>,
    ) -> Result<Collection, DocumentError> {
        let path = names(path);
        let directory = database.run(async |tx| self.directory(&tx, &path).await).await?;
        match Collection::open(database, &named_subspace(&directory)).await {
            Err(DocumentError::NoCollection { .. }) => {
                Err(DocumentError::NoCollection { name: dropping(&path) })
            }
            opened => opened,
        }
    }

    /// Returns whether opening a path would give a handle like this one. Unless the path is nested,
    /// that takes one read.
    ///
    /// # Errors
    /// If a read fails.
    #[doc(hidden)]
    #[boxed]
    pub async fn is_current(
        &self,
        path: &[String],
        handle: &Collection,
    ) -> Result<bool, DocumentError> {
        let (subspace, opened) = (handle.subspace(), handle.opened());
        let compare = async |tx: Transaction| {
            let Some(link) = self.directories.link_key(&tx, path).await? else { return Ok(false) };
            let keys = [link, Metadata::key(subspace)?, FieldList::key(subspace)?];
            let [Some(prefix), metadata @ Some(_), fields] = &tx.get_many(&keys).await?[..] else {
                return Ok(false);
            };
            Ok(prefix.as_bytes() == subspace.prefix()
                && Metadata::from_stored(subspace, metadata.clone())? == opened.metadata
                && opened.fields.knows(fields.clone()))
        };
        handle.database().run(compare).await
    }

    /// Returns whether a drop has removed the collection's metadata, but not yet its directory.
    #[boxed]
    async fn is_dropping(&self, tx: &Transaction, path: &[String]) -> Result<bool, DocumentError> {
        let directory = self.directories.open(tx, path, b"").await?;
        let metadata = Metadata::key(directory.subspace())?;
        Ok(directory.layer() == LAYER && tx.get(&metadata).await?.is_none())
    }

    /// Opens a collection without writing anything.
    #[boxed]
    pub(crate) async fn inspect(
        &self,
        database: &Database,
        path: &[String],
    ) -> Result<Collection, DocumentError> {
        let directory = database.run(async |tx| self.directory(&tx, path).await).await?;
        Collection::open_for(Intent::Inspect, database, &named_subspace(&directory)).await
    }

    /// Returns `path`, unless only its other spelling is a collection. The command line reads the
    /// name `a/b` as the path `["a", "b"]`, and `aspen-db` as `["a/b"]`.
    ///
    /// # Errors
    /// If a read fails.
    pub async fn resolve(
        &self,
        database: &Database,
        path: impl IntoIterator<Item: AsRef<str>>,
    ) -> Result<Vec<String>, DocumentError> {
        let path = names(path);
        let other = match &path[..] {
            [name] => names(name.split('/')),
            parts => vec![parts.join("/")],
        };
        let is_other = other != path
            && !self.exists(database, &path).await?
            && self.exists(database, &other).await?;
        Ok(if is_other { other } else { path })
    }

    #[boxed]
    async fn exists(&self, database: &Database, path: &[String]) -> Result<bool, DocumentError> {
        match database.run(async |tx| self.directory(&tx, path).await).await {
            Err(DocumentError::NoCollection { .. }) => Ok(false),
            Err(DocumentError::Directory(DirectoryError::OtherLayer { .. })) => Ok(false),
            Err(error) if error.kind() == aspen_core::ErrorKind::Invalid => Ok(false),
            found => found.map(|_| true),
        }
    }

    #[boxed]
    async fn directory(
        &self,
        tx: &Transaction,
        path: &[String],
    ) -> Result<Directory, DocumentError> {
        match self.directories.open(tx, path, LAYER).await {
            Err(DirectoryError::Missing { .. }) => {
                Err(DocumentError::NoCollection { name: path.join("/") })
            }
            opened => Ok(opened?),
        }
    }

    /// Opens a collection, or creates it with these options.
    ///
    /// # Errors
    /// As [`Collections::open`] and [`Collections::create`].
    pub async fn create_or_open(
        &self,
        database: &Database,
        path: impl IntoIterator<Item: AsRef<str>>,
        options: CollectionOptions,
    ) -> Result<Collection, DocumentError> {
        let path = names(path);
        match self.open(database, &path).await {
            Err(DocumentError::NoCollection { .. }) => {
                match self.create(database, &path, options).await {
                    // Another client has created it in the meantime.
                    Err(DocumentError::CollectionExists { .. }) => self.open(database, &path).await,
                    created => created,
                }
            }
            opened => opened,
        }
    }

    /// The paths of all collections below a directory, in order; an empty path stands for the root.
    ///
    /// # Errors
    /// When the directory does not exist.
    pub async fn list(
        &self,
        tx: &Transaction,
        below: impl IntoIterator<Item: AsRef<str>>,
    ) -> Result<Vec<Vec<String>>, DocumentError> {
        let mut found = self.directories.descendants(tx, names(below)).await?;
        found.retain(|directory| directory.layer() == LAYER);
        Ok(found.into_iter().map(|directory| directory.path().to_vec()).collect())
    }

    /// Drops a collection and all its documents, a few thousand keys at a time. If interrupted,
    /// call it again to resume. After the first step, no handle can open the collection or write to
    /// it.
    ///
    /// # Errors
    /// [`DocumentError::NotAlone`] when there are collections below it, or other directories that
    /// are not empty; [`DocumentError::NoCollection`]; [`DirectoryError::OtherLayer`] when the
    /// directory has other contents.
    pub async fn drop(
        &self,
        database: &Database,
        path: impl IntoIterator<Item: AsRef<str>>,
    ) -> Result<(), DocumentError> {
        let path = names(path);
        let close = async |tx: Transaction| {
            let directory = self.directory(&tx, &path).await?;
            self.check_alone(&tx, &path).await?;
            Collection::close_in(&tx, directory.subspace()).await?;
            Ok::<_, DocumentError>(directory)
        };
        let directory = database.run(close).await?;
        let mut rest = Some(directory.subspace().all());
        while let Some(range) = rest {
            let step = async |tx: Transaction| self.drop_step(&tx, &directory, &range).await;
            let (deleted, next) = database.run(step).await?;
            self.progress.add(deleted);
            rest = next;
        }
        Ok(())
    }

    /// Drops a collection and all collections below it, the deepest first, as [`Collections::drop`]
    /// does.
    ///
    /// # Errors
    /// As [`Collections::drop`]: directories with other contents are not dropped.
    pub async fn drop_recursive(
        &self,
        database: &Database,
        path: impl IntoIterator<Item: AsRef<str>>,
    ) -> Result<(), DocumentError> {
        let path = names(path);
        let below = async |tx: Transaction| {
            self.directory(&tx, &path).await?;
            self.list(&tx, &path).await
        };
        for below in database.run(below).await?.iter().rev() {
            self.drop(database, below).await?;
        }
        self.drop(database, path).await
    }

    /// Makes sure that all directories below a collection are empty, since they are removed with
    /// the collection's own.
    async fn check_alone(&self, tx: &Transaction, path: &[String]) -> Result<(), DocumentError> {
        for directory in self.directories.descendants(tx, path.to_vec()).await? {
            let first = RangeQuery::new(directory.subspace().all()).limit(1);
            if !tx.get_range(first).await?.entries.is_empty() {
                let (name, below) = (path.join("/"), directory.path().join("/"));
                return Err(DocumentError::NotAlone { name, below });
            }
        }
        Ok(())
    }

    /// Removes the first keys of `range`, and finally the directory. Returns their number and the
    /// rest of the range: deleted keys stay in the history, so rescanning them would be quadratic.
    #[boxed]
    async fn drop_step(
        &self,
        tx: &Transaction,
        directory: &Directory,
        range: &KeyRange,
    ) -> Result<(usize, Option<KeyRange>), DocumentError> {
        let path = directory.path();
        // Another client may have finished the drop and reused the name.
        if self.directory(tx, path).await?.subspace() != directory.subspace() {
            return Ok((0, None));
        }
        // A page is also limited to some megabytes.
        let page = tx.snapshot().get_range(RangeQuery::new(range.clone()).page(DROP_KEYS)).await?;
        let start = page.entries.last().map_or(range.start.clone(), |(key, _)| key.successor());
        // Removing the directory deletes the last page.
        if page.next.is_some() {
            // A node deletes a range with one scan, but single keys with one lookup each.
            tx.delete_range(KeyRange::half_open(range.start.clone(), start.clone()))?;
            return Ok((page.entries.len(), Some(KeyRange { start, end: range.end.clone() })));
        }
        // Another client may have created a collection below it since the first step.
        self.check_alone(tx, path).await?;
        self.directories.remove(tx, path).await?;
        Ok((page.entries.len(), None))
    }
}

fn named_subspace(directory: &Directory) -> Subspace {
    directory.subspace().named(&directory.path().join("/"))
}

/// Names a collection whose drop is running or was interrupted, for an error.
fn dropping(path: &[String]) -> String {
    format!("{} (its drop is unfinished; drop it again to finish)", path.join("/"))
}

fn names(path: impl IntoIterator<Item: AsRef<str>>) -> Vec<String> {
    path.into_iter().map(|name| name.as_ref().to_owned()).collect()
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use aspen_core::MemoryStore;

    use super::*;

    #[tokio::test]
    async fn errors_name_an_interrupted_drop() {
        let database = Database::new(Arc::new(MemoryStore::new()));
        let collections = Collections::default();
        let create = || collections.create(&database, ["c"], CollectionOptions::default());
        let created = create().await.unwrap();
        assert_eq!(create().await.unwrap_err().to_string(), "collection c already exists");
        database.run(async |tx| Collection::close_in(&tx, created.subspace()).await).await.unwrap();
        for refused in [create().await, collections.open(&database, ["c"]).await] {
            assert!(refused.unwrap_err().to_string().contains("drop it again"));
        }
        collections.drop(&database, ["c"]).await.unwrap();
        create().await.unwrap();
    }
}
