//! Reads the options and the state of all collections with a few requests.

use aspen_core::{Key, Value};
use aspen_txn::{Database, Transaction};

use super::metadata::Metadata;
use super::{CollectionOptions, Collections, DocumentError};
use crate::index::{Catalog, IndexState, Keys, Reader};
use crate::models::document_layout::{LAYER, rebuild_key};

/// The keys that one request reads.
const BATCH_KEYS: usize = 1_000;

/// A collection in a listing.
#[doc(hidden)]
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct ListedCollection {
    pub path: Vec<String>,
    /// `None` while it is being dropped.
    pub options: Option<CollectionOptions>,
    /// Whether no operation on it is unfinished.
    pub is_settled: bool,
}

impl Collections {
    /// Like [`Collections::list`], with each collection's options.
    #[doc(hidden)]
    pub async fn describe_all(
        &self,
        database: &Database,
        below: Vec<String>,
    ) -> Result<Vec<ListedCollection>, DocumentError> {
        let list = async |tx: Transaction| self.directories.descendants(&tx, below.clone()).await;
        let mut directories = database.run(list).await?;
        directories.retain(|directory| directory.layer() == LAYER);
        let keys = directories.iter().map(|directory| Metadata::key(directory.subspace()));
        let stored = read(database, &keys.collect::<Result<Vec<_>, _>>()?).await?;
        let (mut all, mut keys) = (Vec::new(), Vec::new());
        for (directory, stored) in directories.iter().zip(stored) {
            let subspace = directory.subspace();
            let metadata = stored.map(|stored| Metadata::from_stored(subspace, Some(stored)));
            let (metadata, first) = (metadata.transpose()?, keys.len());
            if let Some(metadata) = &metadata {
                keys.push(rebuild_key(subspace)?);
                for partition in Keys::of(subspace, metadata.options.placement)?.iter() {
                    keys.push(partition.catalog_key()?);
                }
            }
            all.push((directory, metadata, first..keys.len()));
        }
        let stored = read(database, &keys).await?;
        let listed = all.into_iter().map(|(directory, metadata, places)| ListedCollection {
            path: directory.path().to_vec(),
            is_settled: metadata.as_ref().is_some_and(|it| is_settled(it, &stored[places])),
            options: metadata.map(|metadata| metadata.options),
        });
        Ok(listed.collect())
    }
}

/// `stored` has the mark of a column rebuild, and then the catalogs.
fn is_settled(metadata: &Metadata, stored: &[Option<Value>]) -> bool {
    let is_built = |stored: &Option<Value>| {
        Catalog::decode(stored.as_ref()).ok().flatten().is_some_and(|catalog| {
            catalog.generation == metadata.generation
                && catalog.indexes.iter().all(|index| index.state == IndexState::Readable)
        })
    };
    matches!(stored, [None, catalogs @ ..] if catalogs.iter().all(is_built))
}

async fn read(database: &Database, keys: &[Key]) -> Result<Vec<Option<Value>>, DocumentError> {
    let mut values = Vec::with_capacity(keys.len());
    for batch in keys.chunks(BATCH_KEYS) {
        let read = async |tx: Transaction| Reader::from(&tx.snapshot()).get_in_batches(batch).await;
        values.extend(database.run(read).await?);
    }
    Ok(values)
}
