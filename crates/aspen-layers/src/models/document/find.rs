//! Queries of document collections.

use futures_util::stream::BoxStream;
use futures_util::{StreamExt, TryStreamExt};
use serde_json::Value;

use super::field::json_path;
use super::{Collection, Document, DocumentError, DocumentId, JsonPath, Located};
use crate::index::Reader;
use crate::query::{Cursor, Explanation, Query};
use crate::tuple::Element;

type Records = crate::index::Collection<super::codec::DocumentCodec>;

/// A page of the documents that a query finds.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DocumentPage {
    /// In the order of the query.
    pub documents: Vec<Document>,
    /// The cursor for the next page; `None` after the last one. It can be stored as a string.
    pub cursor: Option<Cursor>,
}

/// A stream of results.
pub type Found<T> = BoxStream<'static, Result<T, DocumentError>>;

impl Collection {
    /// Finds documents, by indexes where that is faster than reading all documents. The reads of a
    /// transaction are checked for conflicts at its commit; long queries should read a snapshot.
    ///
    /// A query is a [`crate::query::Predicate`], made by [`super::filter`] or
    /// [`crate::query::field`], with an order and a limit. Numbers are compared by their value,
    /// whatever their type.
    ///
    /// # Errors
    /// [`DocumentError::InvalidField`]; [`DocumentError::Query`] when the query cannot be planned
    /// or read.
    pub async fn find(
        &self,
        reader: impl Into<Reader>,
        query: impl Into<Query>,
    ) -> Result<Found<Document>, DocumentError> {
        let find =
            |records: Records, reader, query| async move { records.find(reader, query).await };
        let found = self.query(reader.into(), query.into(), find).await?;
        let found = found.map_err(DocumentError::from);
        Ok(found.and_then(|((id,), body)| async move { Document::read(id, body) }).boxed())
    }

    /// Returns selected fields ([`super::FieldPath`]) of the matching documents, in the order
    /// given. A missing field is null, and a path with `[*]` is an array. If an index covers all
    /// fields that the query names ([`super::DocumentIndex::covering`]), no documents are read.
    ///
    /// # Errors
    /// As [`Collection::find`].
    pub async fn select(
        &self,
        reader: impl Into<Reader>,
        query: impl Into<Query>,
        fields: impl IntoIterator<Item: AsRef<str>>,
    ) -> Result<Found<(DocumentId, Vec<Value>)>, DocumentError> {
        let (reader, fields) = (reader.into(), json_paths(fields)?);
        let select = |records: Records, reader, query| {
            let fields = fields.clone();
            async move { records.select(reader, query, fields).await }
        };
        let found = self.query(reader, query.into(), select).await?;
        let found = found.map_err(DocumentError::from);
        Ok(found.and_then(|((id,), fields)| async move { selected(id, fields) }).boxed())
    }

    /// Explains how [`Collection::select`] executes a query.
    ///
    /// # Errors
    /// As [`Collection::find`].
    pub async fn explain_select(
        &self,
        reader: impl Into<Reader>,
        query: impl Into<Query>,
        fields: impl IntoIterator<Item: AsRef<str>>,
    ) -> Result<Explanation, DocumentError> {
        let (reader, fields) = (reader.into(), json_paths(fields)?);
        let (records, query) = self.queried(&reader, query.into()).await?;
        Ok(records.explain_select(reader, query, fields).await?)
    }

    /// Finds a page of up to `size` documents: the first page, or the one after a cursor. All pages
    /// are read at the revision of the first, so no document is skipped or repeated, whatever is
    /// written between them. A [live](Cursor::live) cursor reads the current state instead.
    ///
    /// # Errors
    /// As [`Collection::find`]; [`crate::query::QueryError::Compacted`] when that revision is
    /// compacted.
    pub async fn find_page(
        &self,
        query: impl Into<Query>,
        size: usize,
        cursor: Option<&Cursor>,
    ) -> Result<DocumentPage, DocumentError> {
        let page = |records: Records, reader, query| async move {
            records.page_of(reader, query, size, cursor).await
        };
        let page =
            self.query(self.opened().records.page_reader(cursor), query.into(), page).await?;
        let documents = page.records.into_iter().map(|((id,), body)| Document::read(id, body));
        Ok(DocumentPage { documents: documents.collect::<Result<_, _>>()?, cursor: page.cursor })
    }

    /// The number of documents that match.
    ///
    /// # Errors
    /// As [`Collection::find`].
    pub async fn count(
        &self,
        reader: impl Into<Reader>,
        query: impl Into<Query>,
    ) -> Result<u64, DocumentError> {
        let query = Query { order: Vec::new(), ..query.into() };
        let count =
            |records: Records, reader, query| async move { records.count(reader, query).await };
        self.query(reader.into(), query, count).await
    }

    /// Explains how [`Collection::find`] executes a query.
    ///
    /// # Errors
    /// As [`Collection::find`].
    pub async fn explain(
        &self,
        reader: impl Into<Reader>,
        query: impl Into<Query>,
    ) -> Result<Explanation, DocumentError> {
        let reader = reader.into();
        let (records, query) = self.queried(&reader, query.into()).await?;
        Ok(records.explain(reader, query).await?)
    }

    /// Runs a JSONPath query on the documents that a query finds; documents without a match are
    /// left out.
    ///
    /// # Errors
    /// As [`Collection::find`].
    pub async fn find_paths(
        &self,
        reader: impl Into<Reader>,
        query: impl Into<Query>,
        path: &JsonPath,
    ) -> Result<Found<(DocumentId, Vec<Located>)>, DocumentError> {
        let path = path.clone();
        let found = self.find(reader, query).await?;
        let located = found.try_filter_map(move |document| {
            let located = document.value().map(|value| path.locate(&value));
            let found = located.map(|located| match located.is_empty() {
                true => None,
                false => Some((document.id().clone(), located)),
            });
            std::future::ready(found)
        });
        Ok(located.boxed())
    }
}

fn json_paths(fields: impl IntoIterator<Item: AsRef<str>>) -> Result<Vec<String>, DocumentError> {
    fields.into_iter().map(|path| json_path(path.as_ref())).collect()
}

/// Parses the selected fields of a document, which the index layer returns as JSON texts.
fn selected(id: String, fields: Vec<Element>) -> Result<(DocumentId, Vec<Value>), DocumentError> {
    let damaged = |problem: &dyn std::fmt::Display| {
        DocumentError::corrupt(format!("a selected field of document {id:?}"), problem)
    };
    let values = fields.iter().map(|field| match field {
        Element::String(text) => serde_json::from_str(text).map_err(|error| damaged(&error)),
        _ => Err(damaged(&"it is not JSON")),
    });
    let values = values.collect::<Result<_, _>>()?;
    let known = DocumentId::new(id.as_str()).map_err(|error| damaged(&error))?;
    Ok((known, values))
}
