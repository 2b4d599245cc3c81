//! One shard's part of a merged scan.

use std::collections::VecDeque;

use aspen_core::{
    Consistency, Cursor, KeyValue, KeyValueStore, ReadError, Revision, ScanPage, ScanRequest,
    ShardId,
};

use super::ShardedStore;
use super::page_share::PageShare;

/// A shard while its entries are merged with those of others.
pub(super) struct Source {
    shard: ShardId,
    consistency: Consistency,
    /// Where the next request goes on; `None` at the beginning of the range.
    cursor: Option<Cursor>,
    share: PageShare,
    /// What was answered and is not merged yet.
    pub(super) entries: VecDeque<KeyValue>,
    /// Whether the shard has more than that.
    pub(super) more: bool,
    /// The revision at which it is read, once it was asked.
    pub(super) revision: Option<(ShardId, Revision)>,
    /// How many keys it counts.
    pub(super) count: u64,
}

impl Source {
    /// A shard that was not asked yet.
    pub(super) fn new(shard: ShardId, consistency: Consistency, share: PageShare) -> Self {
        let entries = VecDeque::new();
        let (cursor, revision) = (None, None);
        Self { shard, consistency, cursor, share, entries, more: true, revision, count: 0 }
    }

    /// Asks for the shard's next entries.
    pub(super) async fn fill<S: KeyValueStore + ?Sized>(
        mut self,
        store: &ShardedStore<S>,
        request: &ScanRequest,
    ) -> Result<Self, ReadError> {
        let page = store.ask_scan(self.shard, self.next_request(request)).await?;
        self.take(page)?;
        self.share = self.share.doubled(request);
        Ok(self)
    }

    fn next_request(&self, request: &ScanRequest) -> ScanRequest {
        let begins_after = request.cursor.as_ref().map(|cursor| &cursor.last_key);
        let cursor = self.cursor.clone().or(match (self.consistency, begins_after) {
            (Consistency::AtRevision(at), Some(key)) => Some(Cursor::new(at, key.clone())),
            _ => None,
        });
        ScanRequest {
            limit: self.share.limit,
            bytes_max: self.share.bytes_max,
            consistency: self.consistency,
            cursor,
            ..request.clone()
        }
    }

    fn take(&mut self, page: ScanPage) -> Result<(), ReadError> {
        if page.cursor.is_some() && page.entries.is_empty() {
            let detail = format!("shard {} returned an empty page with a cursor", self.shard);
            return Err(ReadError::Bug(detail));
        }
        self.revision = Some((self.shard, page.revision));
        self.count = page.count;
        self.more = page.cursor.is_some();
        self.cursor = page.cursor;
        self.entries.extend(page.entries);
        Ok(())
    }
}
