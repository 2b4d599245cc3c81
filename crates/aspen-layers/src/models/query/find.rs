//! Query operations of collections: find, select, count, explain and pages.

use aspen_core::Position;
use aspen_core::{InvalidRequest, runtime};
use aspen_txn::Snapshot;
use futures_util::stream::{self, BoxStream};
use futures_util::{StreamExt, TryStreamExt};

use super::execution::{Execution, Row};
use super::plan::{Choice, Plan};
use super::planner::plan;
use super::slow_log::QueryWork;
use super::{Cursor, Explanation, Query, QueryError, QueryHints};
use crate::index::{Codec, Collection, Reader};
use crate::tuple::Element;

/// The maximum number of records in a page.
pub const QUERY_PAGE_MAX: usize = 10_000;

/// How many new snapshots a scan takes for one record before it reports their compaction.
#[cfg(feature = "documents")]
const SCAN_RESTARTS_MAX: u32 = 10;

/// A stream of results, read on demand: only a few pages of them are in memory.
pub type Results<T> = BoxStream<'static, Result<T, QueryError>>;

/// A page of matching records.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct QueryPage<T> {
    /// In the order of the query.
    pub records: Vec<T>,
    /// The cursor for the next page; `None` after the last one.
    pub cursor: Option<Cursor>,
    /// The revision at which the page was read, or that of each shard.
    pub revision: Position,
}

impl<C: Codec> Collection<C> {
    /// Returns a handle whose queries use this index, whatever the statistics say. A query fails if
    /// the index is missing or not built, may lack matching records, or matches neither the filter
    /// nor the order.
    #[must_use]
    #[doc(alias = "hint")]
    pub fn using_index(&self, name: impl Into<String>) -> Self {
        let hints = QueryHints { index: Some(name.into()), ..self.hints.clone() };
        Self { hints, ..self.clone() }
    }

    /// Finds the records that match.
    ///
    /// # Errors
    /// When the query cannot be planned. The stream yields [`QueryError::SortTooLarge`],
    /// [`QueryError::Compacted`] and read errors.
    pub async fn find(
        &self,
        reader: impl Into<Reader>,
        query: impl Into<Query>,
    ) -> Result<Results<(C::Key, C::Record)>, QueryError> {
        let rows = self.rows(reader.into(), query.into(), None).await?;
        Ok(rows.try_filter_map(|row| std::future::ready(Ok(record(row)))).boxed())
    }

    /// Returns selected fields of the matching records, in the order given. A missing field is
    /// null, and a field with several values is a tuple. If an index contains all fields that the
    /// query names, no records are read.
    ///
    /// # Errors
    /// As [`Collection::find`].
    pub async fn select(
        &self,
        reader: impl Into<Reader>,
        query: impl Into<Query>,
        fields: impl IntoIterator<Item: Into<String>>,
    ) -> Result<Results<(C::Key, Vec<Element>)>, QueryError> {
        let rows = self.rows(reader.into(), query.into(), Some(names(fields))).await?;
        Ok(rows.map_ok(|row| (row.key, row.fields)).boxed())
    }

    /// The number of records that match, up to the query's limit.
    ///
    /// # Errors
    /// As [`Collection::find`].
    pub async fn count(
        &self,
        reader: impl Into<Reader>,
        query: impl Into<Query>,
    ) -> Result<u64, QueryError> {
        let query = Query { order: Vec::new(), ..query.into() };
        let rows = self.rows(reader.into(), query, Some(Vec::new())).await?;
        rows.try_fold(0, |count, _| std::future::ready(Ok(count + 1))).await
    }

    async fn rows(
        &self,
        reader: Reader,
        query: Query,
        fields: Option<Vec<String>>,
    ) -> Result<Results<Row<C>>, QueryError> {
        let (query, fields) = (&query, &fields);
        let start = |reader: Reader| async move {
            let reader = reader.frozen().await;
            let plan = plan(self, &reader, query.clone(), fields.as_deref(), None).await?;
            let (limit, is_guessing) = (plan.query.limit, matches!(reader, Reader::Guessing(_)));
            let mut rows =
                self.execution(reader, plan.query, plan.choice, fields.clone()).rows(None, limit);
            if !is_guessing {
                return Ok(rows);
            }
            // This read checks the guesses.
            Ok(match rows.next().await {
                Some(Ok(first)) => stream::iter([Ok(first)]).chain(rows).boxed(),
                end => stream::iter(end).boxed(),
            })
        };
        self.inner.with_guesses(reader, start).await
    }

    /// Explains how [`Collection::find`] executes a query.
    ///
    /// # Errors
    /// As [`Collection::find`].
    pub async fn explain(
        &self,
        reader: impl Into<Reader>,
        query: impl Into<Query>,
    ) -> Result<Explanation, QueryError> {
        Ok(plan(self, &reader.into(), query.into(), None, None).await?.explanation())
    }

    /// Explains how [`Collection::select`] executes a query.
    ///
    /// # Errors
    /// As [`Collection::find`].
    pub async fn explain_select(
        &self,
        reader: impl Into<Reader>,
        query: impl Into<Query>,
        fields: impl IntoIterator<Item: Into<String>>,
    ) -> Result<Explanation, QueryError> {
        let fields = names(fields);
        let plan = plan(self, &reader.into(), query.into(), Some(&fields), None).await?;
        Ok(plan.explanation())
    }

    /// A page of up to [`QUERY_PAGE_MAX`] matching records: the first page, or the one after a
    /// cursor. All pages are read at the revision of the first, so together they are the result of
    /// [`Collection::find`] at that revision, whatever is written in the meantime. A
    /// [live](Cursor::live) cursor reads the current state instead.
    ///
    /// # Errors
    /// [`QueryError::Compacted`] when that revision is compacted; [`QueryError::Cursor`] when the
    /// cursor belongs to another query; otherwise as [`Collection::find`].
    pub async fn page(
        &self,
        query: impl Into<Query>,
        size: usize,
        cursor: Option<&Cursor>,
    ) -> Result<QueryPage<(C::Key, C::Record)>, QueryError> {
        let query = &query.into();
        let page = |reader| self.page_of(reader, query.clone(), size, cursor);
        self.inner.with_guesses(self.page_reader(cursor), page).await
    }

    /// Returns the state in which the page after a cursor is read.
    pub(crate) fn page_reader(&self, cursor: Option<&Cursor>) -> Reader {
        match cursor.filter(|cursor| !cursor.is_live) {
            Some(cursor) => Reader::Snapshot(self.resume_snapshot(cursor.revision.clone())),
            None => self.latest(),
        }
    }

    /// Reads a page as [`Collection::page`] does, from a snapshot. Its revision can be pinned, so
    /// that it stays readable.
    ///
    /// # Errors
    /// As [`Collection::page`].
    pub async fn page_at(
        &self,
        snapshot: &Snapshot,
        query: impl Into<Query>,
        size: usize,
        cursor: Option<&Cursor>,
    ) -> Result<QueryPage<(C::Key, C::Record)>, QueryError> {
        let revision = snapshot.position().clone();
        if let Some(cursor) = cursor.filter(|cursor| !cursor.is_live && cursor.revision != revision)
        {
            let (one, other) = (cursor.revision.revision(), revision.revision());
            let detail = format!("it is for revision {one}, not {other}, or for different shards");
            return Err(QueryError::Cursor { detail });
        }
        self.page_of(snapshot.into(), query.into(), size, cursor).await
    }

    /// Reads a page from a snapshot that suits the cursor.
    pub(crate) async fn page_of(
        &self,
        reader: Reader,
        query: Query,
        size: usize,
        cursor: Option<&Cursor>,
    ) -> Result<QueryPage<(C::Key, C::Record)>, QueryError> {
        if !(1..=QUERY_PAGE_MAX).contains(&size) {
            return Err(InvalidRequest::limit("QUERY_PAGE_MAX", QUERY_PAGE_MAX, size).into());
        }
        let before = cursor.map_or(0, |cursor| cursor.count);
        let left = query.limit.map_or(u64::MAX, |limit| limit.saturating_sub(before));
        // One more record than the page holds shows whether there is another page.
        let wanted = left.min(size as u64 + 1);
        let hinted = Query { limit: Some(wanted), ..query };
        let route = cursor.map(|cursor| &cursor.route);
        let Plan { query, hash, choice, .. } = plan(self, &reader, hinted, None, route).await?;
        let (route, definitions) = (choice.route(), self.hash_of_definitions(&choice));
        if cursor.and_then(|cursor| cursor.definitions).is_some_and(|hash| hash != definitions) {
            return Err(QueryError::Cursor { detail: "its index has been redefined".to_owned() });
        }
        if cursor.is_some_and(|cursor| cursor.query != hash) {
            let detail = "it is for a different filter or order".to_owned();
            return Err(QueryError::Cursor { detail });
        }
        let after = cursor.map(|cursor| cursor.position.clone());
        let rows = self.execution(reader.clone(), query, choice, None).rows(after, Some(wanted));
        let mut rows: Vec<Row<C>> = rows.try_collect().await?;
        let revision = reader.position().await?.cloned();
        let revision = revision.ok_or_else(|| InvalidRequest::new("a page needs a snapshot"))?;
        let is_last = rows.len() <= size;
        let beyond = rows.get(size).map(|row| row.position.clone());
        rows.truncate(size);
        let last = match runtime::planted("page-boundary-lost") {
            true => beyond,
            false => rows.last().map(|row| row.position.clone()),
        };
        let cursor = last.filter(|_| !is_last).map(|position| Cursor {
            revision: revision.clone(),
            query: hash,
            route,
            position,
            count: before + rows.len() as u64,
            is_live: cursor.is_some_and(Cursor::is_live),
            definitions: Some(definitions),
        });
        Ok(QueryPage { records: rows.into_iter().filter_map(record).collect(), cursor, revision })
    }

    /// Streams every record, and continues at the latest revision when its own is compacted.
    /// Records that are written meanwhile may be left out.
    #[cfg(feature = "documents")]
    pub(crate) fn scan_across_revisions(&self) -> Results<(C::Key, C::Record)> {
        let next = async |(this, mut rows, after): (Self, Option<Results<Row<C>>>, _)| {
            let mut restarts = 0;
            loop {
                if let Some(current) = &mut rows {
                    match current.try_next().await {
                        Err(QueryError::Compacted { .. }) if restarts < SCAN_RESTARTS_MAX => {
                            restarts += 1
                        }
                        row => {
                            let Some(row) = row? else { return Ok(None) };
                            let after = Some(row.position.clone());
                            return Ok(record(row).map(|record| (record, (this, rows, after))));
                        }
                    }
                }
                let reader = Reader::from(&this.snapshot().await?);
                let access = super::plan::PlannedAccess::Scan { records: 0.0 };
                let scan = Choice { access, sorts: false, cost: 0.0 };
                rows = Some(
                    this.execution(reader, Query::default(), scan, None)
                        .rows(Option::clone(&after), None),
                );
            }
        };
        futures_util::stream::try_unfold((self.clone(), None, None), next).boxed()
    }

    fn execution(
        &self,
        reader: Reader,
        query: Query,
        choice: Choice,
        select: Option<Vec<String>>,
    ) -> Execution<C> {
        let (work, view) = (QueryWork::default(), self.view.clone());
        Execution { inner: self.inner.clone(), view, reader, query, select, choice, work }
    }

    fn hash_of_definitions(&self, choice: &Choice) -> u64 {
        let stored = choice.access.indexes().into_iter().filter_map(|access| access.definition);
        let definitions: String = stored.map(|at| self.inner.indexes[at].to_string()).collect();
        seahash::hash(definitions.as_bytes())
    }
}

fn record<C: Codec>(row: Row<C>) -> Option<(C::Key, C::Record)> {
    Some((row.key, row.record?))
}

fn names(fields: impl IntoIterator<Item: Into<String>>) -> Vec<String> {
    fields.into_iter().map(Into::into).collect()
}
