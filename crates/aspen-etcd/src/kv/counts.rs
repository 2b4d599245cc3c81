//! Exact counts for paginated lists.
//!
//! Every page reports how many keys remain. Counting them each time would make a list quadratic,
//! so a page leaves the count for the next one.

use std::collections::VecDeque;

use aspen_core::{KEY_BYTES_MAX, KeyRange, Projection, Revision, ScanRequest};
use parking_lot::Mutex;

use super::Pages;
use crate::Gateway;
use crate::error::Result;
use crate::proto::RangeRequest;

/// How many lists can be under way before their pages are counted again.
const COUNTS_MAX: usize = 1_024;

/// The number of keys in recently listed ranges, the newest first.
#[derive(Default)]
pub(crate) struct CountCache(Mutex<VecDeque<(Revision, KeyRange, i64)>>);

impl CountCache {
    fn get(&self, at: Revision, range: &KeyRange) -> Option<i64> {
        self.0.lock().iter().find(|it| it.0 == at && it.1 == *range).map(|it| it.2)
    }

    fn insert(&self, at: Revision, range: &KeyRange, count: i64) {
        if range.end.iter().chain([&range.start]).any(|bound| bound.len() > KEY_BYTES_MAX + 1) {
            return;
        }
        // The bounds may be slices of a large request.
        let copy = |bound: &[u8]| bound.to_vec().into();
        let range = KeyRange { start: copy(&range.start), end: range.end.as_deref().map(copy) };
        let mut counts = self.0.lock();
        counts.truncate(COUNTS_MAX - 1);
        counts.push_front((at, range, count));
    }
}

impl Gateway {
    /// Counts the keys of a request that follow the first `read` ones.
    pub(super) async fn count_rest(
        &self,
        request: &RangeRequest,
        pages: &Pages,
        read: usize,
    ) -> Result<i64> {
        let (Some(rest), at) = (pages.rest(), pages.at) else { return Ok(0) };
        let whole = self.counts.get(at, &request.keys().to_range());
        let count = match whole.map(|it| it - read as i64).or_else(|| self.counts.get(at, &rest)) {
            Some(count) => count,
            None => {
                let projection = Projection::CountOnly;
                let request = ScanRequest { projection, ..ScanRequest::new(rest.clone()) };
                self.backend.scan(request, at).await?.count.cast_signed()
            }
        };
        self.counts.insert(at, &rest, count);
        Ok(count)
    }
}
