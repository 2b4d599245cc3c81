//! Watches of collections.

use aspen_layers::document::{Document, DocumentChange};
use futures_util::{TryStreamExt, future};

use super::{Collection, DocumentId, DocumentType, Query};
use crate::watch::resuming;
use crate::{Change, FeedOptions, FeedPosition, Items, Result, Watch};

impl<T: DocumentType + 'static> Collection<T> {
    /// Watches the documents. It delivers every change after this call returns, and fails when the
    /// collection is dropped.
    #[doc(alias = "change_feed")]
    pub async fn watch(&self) -> Result<Watch<DocumentId, T>> {
        self.watch_with(&FeedOptions::new()).await
    }

    /// Resumes a watch of this collection; see [`crate::Aspen::watch_after`].
    pub async fn watch_after(&self, position: &FeedPosition) -> Result<Watch<DocumentId, T>> {
        self.watch_with(&resuming(position)).await
    }

    /// Watches the documents with options; see [`crate::Aspen::watch_with`].
    pub async fn watch_with(&self, options: &FeedOptions) -> Result<Watch<DocumentId, T>> {
        let feed = self.raw().watch_with(self.db.if_open()?.client(), options).await?;
        Ok(Watch::new(&self.db, feed, |event| decode(event.change, event.previous)))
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
        let changes = Watch::new(&self.db, feed, |change| decode(change, None));
        Ok((Items::new(&self.db, current.err_into()), changes))
    }
}

fn decode<T: DocumentType>(
    change: DocumentChange,
    previous: Option<Document>,
) -> Result<Change<DocumentId, T>> {
    let value = change.document.as_ref().map(Document::to).transpose()?;
    let previous = previous.as_ref().map(Document::to).transpose();
    Ok(Change { key: change.id, value, previous: previous.map_err(|error| error.to_string()) })
}
