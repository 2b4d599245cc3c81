//! Pages of one shard, which a task reads ahead of the query's thread.

use std::future::Future;
use std::sync::Arc;

use aspen_core::{
    Consistency, KeyRange, KeyValue, Revision, SCAN_RESULTS_MAX, ScanRequest, ShardId, SqlError,
};
use tokio::sync::mpsc;

use super::QueriedShards;
use super::plan::TablePlan;
use super::session::{Failure, QuerySession};
use super::shard_sql::in_shard;

/// How many bytes all pages of a table may have that wait or are read, over all shards. More lets a
/// shard answer larger pages, in fewer requests.
pub(super) const READ_AHEAD_BYTES: usize = 32 * 1024 * 1024;

/// How many bytes a page may have at most, and at least: a shard always answers one entry.
const PAGE_BYTES_MAX: usize = 1024 * 1024;
const PAGE_BYTES_MIN: usize = 64 * 1024;

/// How many rows the first page has. Many queries need no more; each further page has four times as
/// many.
const FIRST_PAGE_ROWS: u32 = 100;

/// A state that a key has or had.
#[derive(Clone, Debug)]
pub(super) struct KeyVersion {
    /// The state. KeyVersion 0: the key was deleted.
    pub(super) entry: KeyValue,
    /// When the next state came.
    pub(super) superseded_at: Option<Revision>,
}

/// Some versions, and whether there are more.
pub(super) struct Page {
    pub(super) versions: Vec<KeyVersion>,
    pub(super) is_last: bool,
}

/// A source of pages.
pub(super) trait Pages: Send + 'static {
    /// Reads the next page.
    fn next_page(&mut self) -> impl Future<Output = Result<Page, SqlError>> + Send;
}

/// The versions of a shard's keys at one revision, in the order of their keys.
pub(super) struct LivePages {
    shards: Arc<dyn QueriedShards>,
    shard: ShardId,
    request: ScanRequest,
}

impl LivePages {
    /// Pages of one of so many shards.
    pub(super) fn new(
        shards: Arc<dyn QueriedShards>,
        (shard, at): (ShardId, Revision),
        range: KeyRange,
        plan: TablePlan,
        among: usize,
    ) -> Self {
        // One page waits while the next is read.
        let share = READ_AHEAD_BYTES / (2 * among.max(1));
        let request = ScanRequest {
            order: plan.order,
            projection: plan.projection,
            consistency: Consistency::AtRevision(at),
            limit: FIRST_PAGE_ROWS,
            bytes_max: share.clamp(PAGE_BYTES_MIN, PAGE_BYTES_MAX),
            ..ScanRequest::new(range)
        };
        Self { shards, shard, request }
    }

    /// The number of keys; the plan must say that nothing else is needed.
    pub(super) async fn count(self) -> Result<u64, SqlError> {
        let page = self.shards.scan(self.shard, self.request).await;
        Ok(page.map_err(|error| in_shard(self.shard, error))?.count)
    }
}

impl Pages for LivePages {
    async fn next_page(&mut self) -> Result<Page, SqlError> {
        let page = self.shards.scan(self.shard, self.request.clone()).await;
        let page = page.map_err(|error| in_shard(self.shard, error))?;
        let is_last = page.cursor.is_none();
        self.request.cursor = page.cursor;
        self.request.limit = (4 * self.request.limit).min(SCAN_RESULTS_MAX);
        let version = |entry| KeyVersion { entry, superseded_at: None };
        Ok(Page { versions: page.entries.into_iter().map(version).collect(), is_last })
    }
}

/// The versions of one shard, for the query's thread.
pub(super) struct ShardVersions {
    pub(super) shard: ShardId,
    pages: mpsc::Receiver<Result<Page, SqlError>>,
    versions: std::vec::IntoIter<KeyVersion>,
    is_last: bool,
}

impl ShardVersions {
    /// Begins to read. The task ends with the query, or when this is dropped.
    pub(super) fn read(session: &QuerySession, shard: ShardId, pages: impl Pages) -> Self {
        let (sender, receiver) = mpsc::channel(1);
        session.start(send_all(pages, sender));
        Self { shard, pages: receiver, versions: Vec::new().into_iter(), is_last: false }
    }

    /// The next version; blocks until there is one.
    pub(super) fn next(&mut self, session: &QuerySession) -> Result<Option<KeyVersion>, Failure> {
        loop {
            if let Some(version) = self.versions.next() {
                return Ok(Some(version));
            }
            if self.is_last {
                return Ok(None);
            }
            let page = match session.stop.is_inline {
                true => self.pages.try_recv().ok(),
                false => self.pages.blocking_recv(),
            };
            let page = page.ok_or_else(|| session.unanswered())??;
            self.versions = page.versions.into_iter();
            self.is_last = page.is_last;
        }
    }
}

/// Sends every page, up to an error. A page is read only when there is room for it.
async fn send_all(mut pages: impl Pages, sender: mpsc::Sender<Result<Page, SqlError>>) {
    while let Ok(room) = sender.reserve().await {
        let page = pages.next_page().await;
        let is_last = page.as_ref().map_or(true, |page| page.is_last);
        room.send(page);
        if is_last {
            return;
        }
    }
}
