//! Single results, pages and plans of document queries.

use super::{
    Collection, Cursor, DocumentType, Explanation, Query, SnapshotCollection, TransactionCollection,
};
use crate::Result;

/// A page of documents; see [`Collection::find_page`].
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Page<T> {
    /// The documents, in the order of the query.
    pub documents: Vec<T>,
    /// The cursor of the next page, or `None` after the last one.
    pub cursor: Option<Cursor>,
}

impl<T: DocumentType + 'static> Collection<T> {
    /// Returns a handle whose queries use this index, also in transactions and snapshots. A query
    /// fails if the index is missing or not built, may lack matching documents, or matches neither
    /// the filter nor the order.
    #[must_use]
    #[doc(alias = "hint")]
    pub fn using_index(&self, name: &str) -> Self {
        Self { documents: self.documents.using_index(name), db: self.db.clone() }
    }

    /// Returns the first document that matches, or `None`.
    pub async fn find_one(&self, query: impl Into<Query>) -> Result<Option<T>> {
        self.find(query.into().limit(1)).try_next().await
    }

    /// Returns the first `size` matching documents, or those after a cursor of the same query.
    ///
    /// All pages show the state of the first one. A cursor works in any process for as long as
    /// history is kept, five minutes by default. [`Cursor::live`] makes one that does not expire.
    pub async fn find_page(
        &self,
        query: impl Into<Query>,
        size: usize,
        cursor: Option<&Cursor>,
    ) -> Result<Page<T>> {
        self.db.if_open()?;
        let page = self.documents.modelled().find_page(query, size, cursor).await?;
        let documents = page.documents.iter().map(|document| Ok(document.to()?));
        Ok(Page { documents: documents.collect::<Result<_>>()?, cursor: page.cursor })
    }

    /// Describes how [`Collection::find`] would run a query.
    pub async fn explain(&self, query: impl Into<Query>) -> Result<Explanation> {
        self.db.if_open()?;
        Ok(self.documents.modelled().explain(&self.raw().snapshot().await?, query).await?)
    }
}

impl<T: DocumentType + 'static> TransactionCollection<T> {
    /// Returns the first document that matches, or `None`.
    pub async fn find_one(&self, query: impl Into<Query>) -> Result<Option<T>> {
        self.find(query.into().limit(1)).try_next().await
    }

    /// Counts the documents that match.
    pub async fn count(&self, query: impl Into<Query>) -> Result<u64> {
        Ok(self.documents.modelled().count(self.tx.raw(), query).await?)
    }

    /// Describes how [`TransactionCollection::find`] would run a query.
    pub async fn explain(&self, query: impl Into<Query>) -> Result<Explanation> {
        Ok(self.documents.modelled().explain(self.tx.raw(), query).await?)
    }
}

impl<T: DocumentType + 'static> SnapshotCollection<T> {
    /// Describes how [`SnapshotCollection::find`] would run a query.
    pub async fn explain(&self, query: impl Into<Query>) -> Result<Explanation> {
        Ok(self.documents.modelled().explain(self.snapshot.if_open()?, query).await?)
    }

    /// Returns the first document that matches, or `None`.
    pub async fn find_one(&self, query: impl Into<Query>) -> Result<Option<T>> {
        self.find(query.into().limit(1)).try_next().await
    }
}
