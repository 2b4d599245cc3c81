//! Range queries and the pages that they return.

use aspen_core::{
    InvalidRequest, Key, KeyRange, SCAN_RESULTS_DEFAULT, SCAN_RESULTS_MAX, ScanOrder, Value,
};

/// A query for a range: its order, limit and page size.
///
/// ```
/// use aspen_core::KeyRange;
/// use aspen_txn::RangeQuery;
///
/// let newest_ten = RangeQuery::new(KeyRange::prefix("log/")).reverse().limit(10);
/// ```
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RangeQuery {
    pub(crate) range: KeyRange,
    pub(crate) order: ScanOrder,
    pub(crate) limit: Option<u64>,
    pub(crate) page: u32,
}

impl RangeQuery {
    /// Creates a query for all keys in `range`, in key order, with a page size of
    /// [`SCAN_RESULTS_DEFAULT`].
    pub fn new(range: KeyRange) -> Self {
        Self { range, order: ScanOrder::Forward, limit: None, page: SCAN_RESULTS_DEFAULT }
    }

    /// Reads from the last key to the first.
    pub fn reverse(self) -> Self {
        Self { order: ScanOrder::Reverse, ..self }
    }

    /// Sets the maximum number of results across all pages.
    pub fn limit(self, limit: u64) -> Self {
        Self { limit: Some(limit), ..self }
    }

    /// Sets the maximum number of results per page, in `1..=SCAN_RESULTS_MAX`. Larger pages need
    /// fewer round trips; smaller ones cause fewer conflicts if the reader stops early.
    pub fn page(self, page: u32) -> Self {
        Self { page, ..self }
    }

    /// How many results the next page may hold.
    pub(crate) fn wanted(&self) -> usize {
        let limit = self.limit.unwrap_or(u64::MAX);
        usize::try_from(limit.min(u64::from(self.page))).unwrap_or(usize::MAX)
    }

    pub(crate) fn validate(&self) -> Result<(), InvalidRequest> {
        match self.page {
            0 => Err(InvalidRequest::new("a page must hold at least 1 result")),
            page => InvalidRequest::check_limit("SCAN_RESULTS_MAX", SCAN_RESULTS_MAX, page),
        }
    }

    /// The query for the rest of the range after `read` results; `None` when nothing is left.
    pub(crate) fn rest(&self, range: KeyRange, read: usize) -> Option<Self> {
        let limit = self.limit.map(|limit| limit.saturating_sub(read as u64));
        let done = range.is_empty() || limit == Some(0);
        (!done).then(|| Self { range, limit, ..self.clone() })
    }
}

impl From<KeyRange> for RangeQuery {
    fn from(range: KeyRange) -> Self {
        Self::new(range)
    }
}

/// One page of a range. A short or empty page is not necessarily the last.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RangePage<T = (Key, Value)> {
    /// The results in the query's order: keys and values in a transaction, with their counters in a
    /// [`crate::Snapshot`].
    pub entries: Vec<T>,
    /// The query for the next page, or `None` if the range or the query's limit is exhausted.
    pub next: Option<RangeQuery>,
}
