//! The handle of a document collection: creating, opening, changing its options.

use std::sync::Arc;

use aspen_core::runtime::boxed;
use aspen_txn::{Database, Snapshot, Transaction};
use parking_lot::Mutex;

use super::metadata::Metadata;
use super::model::Model;
use super::opened::OpenedCollection;
use super::place::Vocabulary;
use super::{CollectionOptions, DocumentError};
use crate::index::{Intent, Keys};
use crate::models::declared::Declared;
use crate::models::removal_mark::set_removal_mark;
use crate::subspace::Subspace;

/// A collection of JSON documents. Cheap to clone; clones share one handle.
///
/// A handle can be long-lived: if the options change, its next write uses the new ones. Once
/// the collection is dropped, the handle fails with [`DocumentError::NoCollection`], even if
/// another collection gets its name.
#[derive(Clone)]
pub struct Collection {
    inner: Arc<Inner>,
    /// The index that queries must use.
    pub(super) named_index: Option<String>,
    pub(super) model: Option<Arc<Model>>,
}

struct Inner {
    database: Database,
    subspace: Subspace,
    opened: Mutex<Arc<OpenedCollection>>,
}

impl Collection {
    /// Creates a collection that stores its keys in a subspace, which should hold nothing else.
    ///
    /// # Errors
    /// [`DocumentError::CollectionExists`]; [`DocumentError::InvalidSchema`]; others when the
    /// definition of an index is invalid.
    pub async fn create(
        database: &Database,
        subspace: &Subspace,
        options: CollectionOptions,
    ) -> Result<Self, DocumentError> {
        database.run(async |tx| Self::create_in(&tx, subspace, &options, None).await).await?;
        Self::open(database, subspace).await
    }

    /// The transactional part of [`Collection::create`]; opening does the rest.
    #[boxed]
    pub(crate) async fn create_in(
        tx: &Transaction,
        subspace: &Subspace,
        options: &CollectionOptions,
        model: Option<&Model>,
    ) -> Result<(), DocumentError> {
        let (mut options, mut declared) = (options.clone(), Declared::default());
        if let Some(model) = model {
            options.indexes = model.stored_indexes(&options.indexes)?;
            model.teach(&mut declared, &options.indexes)?;
        }
        let metadata = Metadata::new(options, Vocabulary { model, declared: &declared })?;
        let key = Metadata::key(subspace)?;
        if tx.get(&key).await?.is_some() {
            return Err(DocumentError::CollectionExists { name: subspace.described() });
        }
        if declared != Declared::default() || !metadata.options.indexes.is_empty() {
            declared.write(tx, subspace)?;
        }
        Ok(tx.set(key, metadata.encode()?)?)
    }

    /// Removes a collection's metadata, after which no handle can open it or write to it. Does
    /// nothing if it is removed already.
    #[boxed]
    pub(crate) async fn close_in(
        tx: &Transaction,
        subspace: &Subspace,
    ) -> Result<(), DocumentError> {
        let metadata = match Metadata::read(tx, subspace).await {
            Err(DocumentError::NoCollection { .. }) => return Ok(()),
            metadata => metadata?,
        };
        for keys in Keys::of(subspace, metadata.options.placement)?.iter() {
            tx.delete(keys.catalog_key()?)?;
        }
        Ok(tx.delete(Metadata::key(subspace)?)?)
    }

    /// Opens the collection of a subspace.
    ///
    /// # Errors
    /// [`DocumentError::NoCollection`] when there is none.
    pub async fn open(database: &Database, subspace: &Subspace) -> Result<Self, DocumentError> {
        Self::open_for(Intent::Read, database, subspace).await
    }

    pub(super) async fn open_for(
        intent: Intent,
        database: &Database,
        subspace: &Subspace,
    ) -> Result<Self, DocumentError> {
        let opened = Box::pin(OpenedCollection::newest(intent, database, subspace)).await?;
        let (database, subspace) = (database.clone(), subspace.clone());
        let inner = Inner { database, subspace, opened: Mutex::new(Arc::new(opened)) };
        Ok(Self { inner: Arc::new(inner), named_index: None, model: None })
    }

    /// The database that it is part of.
    pub fn database(&self) -> &Database {
        &self.inner.database
    }

    /// The subspace of its keys.
    pub fn subspace(&self) -> &Subspace {
        &self.inner.subspace
    }

    /// Returns a snapshot of the collection at its latest revision, for reads that may take several
    /// minutes. Contacts only the shards that may hold its documents, whereas
    /// [`Database::snapshot`] contacts all shards.
    ///
    /// # Errors
    /// As [`Database::snapshot_of`].
    pub async fn snapshot(&self) -> Result<Snapshot, DocumentError> {
        Ok(self.opened().records.snapshot().await?)
    }

    /// Like [`Collection::snapshot`], but the first read takes it. That saves a query a request.
    pub fn latest(&self) -> crate::index::Reader {
        self.opened().records.latest()
    }

    /// Returns the options as last seen by this handle.
    pub fn options(&self) -> CollectionOptions {
        self.opened().metadata.options.clone()
    }

    /// Changes the options. Existing documents are not checked: one that violates a new schema
    /// stays until it is written again, and a new index has to be built
    /// ([`Collection::build_index`]).
    ///
    /// # Errors
    /// [`DocumentError::InvalidSchema`]; others when the definition of an index is invalid, or the
    /// placement is changed.
    pub async fn change_options(
        &self,
        change: impl Fn(&mut CollectionOptions) -> Result<(), DocumentError>,
    ) -> Result<(), DocumentError> {
        self.change_metadata(|metadata, declared| {
            let mut options = metadata.options.clone();
            change(&mut options)?;
            metadata.change(options, self.vocabulary(declared))
        })
        .await
    }

    /// Begins the next generation.
    pub(super) async fn change_metadata(
        &self,
        change: impl Fn(&mut Metadata, &mut Declared) -> Result<(), DocumentError>,
    ) -> Result<(), DocumentError> {
        let Inner { database, subspace, .. } = &*self.inner;
        let keys = [Metadata::key(subspace)?, Declared::key(subspace)?];
        let changed = async |tx: Transaction| {
            let mut stored = tx.get_many(&keys).await?.into_iter();
            let before = Metadata::from_stored(subspace, stored.next().flatten())?;
            let stored = Declared::decode(stored.next().flatten())?;
            let (mut metadata, mut declared) = (before.clone(), stored.clone().unwrap_or_default());
            change(&mut metadata, &mut declared)?;
            metadata.generation += 1;
            declared.spoiled.retain(|name| metadata.agrees_on(&before, name));
            if stored.as_ref() != Some(&declared) {
                declared.write(&tx, subspace)?;
            }
            let (key, value) = (keys[0].clone(), metadata.encode()?);
            match metadata.options.indexes.len() < before.options.indexes.len() {
                true => set_removal_mark(&tx, key, value)?,
                false => tx.set(key, value)?,
            }
            Ok::<_, DocumentError>(())
        };
        database.run(changed).await?;
        self.refresh().await?;
        Ok(())
    }

    /// Sets or removes the schema. Existing documents are checked only when they are written again.
    ///
    /// # Errors
    /// As [`Collection::change_options`].
    pub async fn set_schema(&self, schema: Option<serde_json::Value>) -> Result<(), DocumentError> {
        self.change_options(|options| {
            options.schema.clone_from(&schema);
            Ok(())
        })
        .await
    }

    /// Returns a handle whose queries use this index or fail; see
    /// [`crate::index::Collection::using_index`].
    #[must_use]
    #[doc(alias = "hint")]
    pub fn using_index(&self, name: impl Into<String>) -> Self {
        Self { named_index: Some(name.into()), ..self.clone() }
    }

    pub(crate) fn opened(&self) -> Arc<OpenedCollection> {
        self.inner.opened.lock().clone()
    }

    /// Loads the newest options.
    pub(crate) async fn refresh(&self) -> Result<Arc<OpenedCollection>, DocumentError> {
        self.refresh_for(Intent::Write).await
    }

    #[boxed]
    pub(super) async fn refresh_for(
        &self,
        intent: Intent,
    ) -> Result<Arc<OpenedCollection>, DocumentError> {
        // Boxed, since it is rare and its future is large.
        let newest =
            Box::pin(OpenedCollection::newest(intent, &self.inner.database, &self.inner.subspace))
                .await?;
        let newest = Arc::new(newest);
        *self.inner.opened.lock() = newest.clone();
        Ok(newest)
    }
}

impl std::fmt::Debug for Collection {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Collection").field("subspace", &self.inner.subspace).finish_non_exhaustive()
    }
}
