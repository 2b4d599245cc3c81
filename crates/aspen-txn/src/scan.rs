//! Scans of the latest state, outside a transaction.

use aspen_core::{KeyValue, Position, Projection, SCAN_RESULTS_MAX, ScanPage, ScanRequest};
use futures_util::stream::{self, BoxStream, StreamExt, TryStreamExt};

use crate::range_read::through;
use crate::{Database, RangeQuery, TransactionError};

type Entries = BoxStream<'static, Result<KeyValue, TransactionError>>;

impl Database {
    /// Reads a range from one state, page by page as the stream is polled.
    ///
    /// With a limit of at most [`SCAN_RESULTS_MAX`], it delays no writer because of keys beyond its
    /// results. Otherwise it reads a [snapshot](Database::snapshot_of) of the whole range.
    pub fn scan(
        &self,
        query: impl Into<RangeQuery>,
    ) -> BoxStream<'static, Result<KeyValue, TransactionError>> {
        self.scan_query(query.into())
    }

    /// Not generic, so that the future is compiled only in this crate.
    fn scan_query(&self, query: RangeQuery) -> Entries {
        stream::once(self.clone().start_scan(query)).try_flatten().boxed()
    }

    async fn start_scan(self, query: RangeQuery) -> Result<Entries, TransactionError> {
        query.validate()?;
        let limit = query.limit.and_then(|limit| u32::try_from(limit).ok());
        if limit == Some(0) || query.range.is_empty() {
            return Ok(stream::empty().boxed());
        }
        if let Some(limit) = limit.filter(|limit| *limit <= SCAN_RESULTS_MAX) {
            let is_full = |page: &ScanPage| page.entries.len() >= limit as usize;
            let page = self.first_page(&query, limit, Projection::Full).await?;
            if page.cursor.is_none() || is_full(&page) {
                return Ok(stream::iter(page.entries).map(Ok).boxed());
            }
            // The values do not fit into a page, but the keys may.
            let keys = self.first_page(&query, limit, Projection::KeysOnly).await?;
            if is_full(&keys)
                && let Some(cursor) = keys.cursor
            {
                let position = if cursor.shards.is_empty() {
                    Position::Sole(cursor.revision)
                } else {
                    Position::OfShards(cursor.shards.into())
                };
                // The position is a state only up to the last key.
                let range = through(&query.range, &cursor.last_key, query.order);
                let snapshot = self.resume_snapshot(position, range.clone());
                return Ok(snapshot.stream(RangeQuery { range, ..query }));
            }
        }
        Ok(self.snapshot_of(&query.range).await?.stream(query))
    }

    async fn first_page(
        &self,
        query: &RangeQuery,
        limit: u32,
        projection: Projection,
    ) -> Result<ScanPage, TransactionError> {
        let all = ScanRequest::new(query.range.clone());
        let request = ScanRequest { order: query.order, limit, projection, ..all };
        self.store().scan_first(request).await.map_err(TransactionError::of_read)
    }
}
