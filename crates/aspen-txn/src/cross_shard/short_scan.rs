//! Scans of a single page, which concern no writer beyond their last key.
//!
//! A linearizable scan waits for locks in its whole range. This one reads without regard to locks,
//! and then validates only the part of the range that its page covers.

use aspen_core::access::KeySet;
use aspen_core::{
    Consistency, Participant, Projection, ReadError, SCAN_RESULTS_MAX, ScanPage, ScanRequest,
    Shards, WriteError,
};

use super::CrossShardStore;
use super::read::{needs_one_state, retry_compacted};
use crate::range_read::extent;

/// How many pages each further snapshot covers, while deletes keep moving the end of the page.
const PAGES_AHEAD: [u32; 3] = [1, 8, 512];

impl<S: Participant + ?Sized + 'static> CrossShardStore<S> {
    pub(super) async fn short_scan(&self, request: ScanRequest) -> Result<ScanPage, ReadError> {
        if self.is_one_shard()
            || request.projection == Projection::CountOnly
            || !needs_one_state(request.effective_consistency())
        {
            return self.scan_one_state(request).await;
        }
        retry_compacted(|| self.scan_and_validate(&request)).await
    }

    async fn scan_and_validate(&self, request: &ScanRequest) -> Result<ScanPage, ReadError> {
        // The validation shows that the page is current, so it needs no round of its own.
        let stale = ScanRequest { consistency: Consistency::Stale, ..request.clone() };
        let read = self.routed.scan_shards(stale).await?;
        if self.is_valid(&extent(request, &read.page).into(), &read.revisions.into()).await? {
            return Ok(read.page);
        }
        Box::pin(self.scan_at_snapshot(request)).await
    }

    async fn scan_at_snapshot(&self, request: &ScanRequest) -> Result<ScanPage, ReadError> {
        let newest = self.newest_revisions(&self.owners(&request.range)).await;
        let mut at = newest.map_err(WriteError::into_read_error)?;
        for pages in PAGES_AHEAD {
            let limit = request.limit.saturating_mul(pages).min(SCAN_RESULTS_MAX);
            let probe = ScanRequest { limit, projection: Projection::KeysOnly, ..request.clone() };
            let keys = KeySet::from(extent(request, &self.scan_at(probe, &at).await?.found));
            let snapshot = self.snapshot_to_read(&keys).await?;
            if snapshot.is_empty() {
                break;
            }
            at.extend(snapshot);
            let page = self.scan_at(request.clone(), &at).await?.found;
            if keys.covers(&extent(request, &page)) {
                return Ok(page);
            }
        }
        self.scan_one_state(request.clone()).await
    }
}
