//! Reads and inserts of several documents at once.

use std::fmt::Display;

use aspen_layers::document as layer;
use aspen_layers::index::Reader;

use super::{
    Collection, DocumentId, DocumentType, SnapshotCollection, TransactionCollection, readable,
    to_id,
};
use crate::{Error, Result};

impl<T: DocumentType + 'static> Collection<T> {
    /// Returns the documents with these ids, in the same order and from one consistent state.
    pub async fn get_many(&self, ids: impl IntoIterator<Item: Display>) -> Result<Vec<Option<T>>> {
        let ids = to_ids(ids)?;
        self.db.transact(async |tx| get_many(self.raw(), tx.raw().into(), &ids).await).await
    }

    /// Inserts all documents or none, within the limits of one transaction. Returns their ids.
    pub async fn insert_many(&self, documents: &[T]) -> Result<Vec<DocumentId>> {
        self.db.write_alone(async |tx| tx.collection(self).insert_many(documents).await).await
    }
}

impl<T: DocumentType + 'static> TransactionCollection<T> {
    /// Returns the documents with these ids, in the same order.
    pub async fn get_many(&self, ids: impl IntoIterator<Item: Display>) -> Result<Vec<Option<T>>> {
        let ids = to_ids(ids)?;
        get_many(self.documents.collection(), self.tx.raw().into(), &ids).await
    }

    /// Inserts all documents or none, with no more requests than for one. Returns their ids.
    pub async fn insert_many(&self, documents: &[T]) -> Result<Vec<DocumentId>> {
        let mut batch = Vec::with_capacity(documents.len());
        for document in documents {
            let json = serde_json::to_value(readable(document)?).map_err(Error::custom)?;
            batch.push((document.id()?.unwrap_or_else(DocumentId::generate), json));
        }
        self.documents.collection().insert_many(self.tx.raw(), &batch).await?;
        Ok(batch.into_iter().map(|(id, _)| id).collect())
    }
}

impl<T: DocumentType + 'static> SnapshotCollection<T> {
    /// Returns the documents with these ids, in the same order.
    pub async fn get_many(&self, ids: impl IntoIterator<Item: Display>) -> Result<Vec<Option<T>>> {
        let ids = to_ids(ids)?;
        get_many(self.documents.collection(), self.snapshot.if_open()?.into(), &ids).await
    }
}

fn to_ids(ids: impl IntoIterator<Item: Display>) -> Result<Vec<DocumentId>> {
    ids.into_iter().map(to_id).collect()
}

async fn get_many<T: DocumentType>(
    documents: &layer::Collection,
    reader: Reader,
    ids: &[DocumentId],
) -> Result<Vec<Option<T>>> {
    let found = documents.get_many(reader, ids).await?.into_iter();
    found.map(|found| found.map(|document| Ok(document.to()?)).transpose()).collect()
}
