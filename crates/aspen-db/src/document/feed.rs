//! Watches of collections.

use aspen_layers::document::{Document, DocumentChange};
use futures_util::{TryStreamExt, future};

use super::{Collection, DocumentId, DocumentType, Query};
use crate::{Change, FeedPosition, Items, Result, Watch};

impl<T: DocumentType + 'static> Collection<T> {
    /// Watches the documents. It delivers every change after this call returns, and fails when the
    /// collection is dropped.
    #[doc(alias = "change_feed")]
    pub async fn watch(&self) -> Result<Watch<DocumentId, T>> {
        let feed = self.raw().watch(self.db.if_open()?.client(), None).await?;
        Ok(Watch::new(&self.db, feed, decode))
    }

    /// Resumes a watch of this collection; see [`crate::Aspen::watch_after`].
    pub async fn watch_after(&self, position: &FeedPosition) -> Result<Watch<DocumentId, T>> {
        let feed = self.raw().watch(self.db.if_open()?.client(), Some(position)).await?;
        Ok(Watch::new(&self.db, feed, decode))
    }

    /// Returns the current documents with their ids, and every change after that state, with no gap
    /// or overlap.
    pub async fn snapshot_and_watch(
        &self,
    ) -> Result<(Items<(DocumentId, T)>, Watch<DocumentId, T>)> {
        let (snapshot, feed) = self.raw().snapshot_and_watch(self.db.if_open()?.client()).await?;
        let current = self.raw().find(&snapshot, Query::all()).await?.and_then(|document| {
            future::ready(document.to().map(|typed| (document.id().clone(), typed)))
        });
        Ok((Items::new(&self.db, current.err_into()), Watch::new(&self.db, feed, decode)))
    }
}

fn decode<T: DocumentType>(change: DocumentChange) -> Result<Change<DocumentId, T>> {
    let value = change.document.as_ref().map(Document::to).transpose()?;
    Ok(Change { key: change.id, value })
}
