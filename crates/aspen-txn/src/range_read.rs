//! Range reads: the stored keys, overlaid with the transaction's pending writes.

use aspen_core::{
    Key, KeyRange, KeyValue, Revision, SCAN_BYTES_MAX, SCAN_RESULTS_MAX, ScanOrder, ScanPage,
    ScanRequest, Value,
};
use futures_util::future::BoxFuture;
use futures_util::stream::{self, BoxStream, TryStreamExt};

use crate::inner::Isolation;
use crate::range_query::{RangePage, RangeQuery};
use crate::range_set::RangeSet;
use crate::write_set::{PendingWrite, WriteSet};
use crate::{Transaction, TransactionError};

/// How many parts the observed range is split into around the transaction's own writes. If there
/// would be more, these stay in: the transaction can conflict with more then, never with less.
const OBSERVED_PARTS_MAX: usize = 64;

/// A page that is being read. `rest` is the part of the range that is not read yet.
struct PageRead {
    order: ScanOrder,
    rest: KeyRange,
    wanted: usize,
    entries: Vec<(Key, Value)>,
    bytes: usize,
}

impl Transaction {
    pub(crate) fn read_page(
        &self,
        query: RangeQuery,
        isolation: Isolation,
    ) -> BoxFuture<'_, Result<RangePage, TransactionError>> {
        Box::pin(async move { self.inner.note_failed_read(self.page(query, isolation).await) })
    }

    /// The results of a query as a stream that reads page by page, and sees no later write.
    pub(crate) fn read_pages(
        &self,
        query: RangeQuery,
        isolation: Isolation,
    ) -> BoxStream<'static, Result<(Key, Value), TransactionError>> {
        let pages =
            stream::try_unfold((self.freeze(), Some(query)), move |(tx, query)| async move {
                let Some(query) = query else { return Ok::<_, TransactionError>(None) };
                let page = tx.read_page(query, isolation).await?;
                let entries = page.entries.into_iter().map(Ok::<_, TransactionError>);
                // The next write would have to copy the frozen ones if the last page kept them.
                let tx = if page.next.is_some() { tx } else { Self { frozen: None, ..tx } };
                Ok(Some((stream::iter(entries), (tx, page.next))))
            });
        Box::pin(pages.try_flatten())
    }

    async fn page(
        &self,
        query: RangeQuery,
        isolation: Isolation,
    ) -> Result<RangePage, TransactionError> {
        query.validate()?;
        self.prefix.check_range(&query.range)?;
        self.call.iter().for_each(|call| call.note_range(&query.range));
        let (store, writes) = (self.inner.stored(), self.visible_writes()?);
        let mut page = PageRead::new(&query);
        while !page.is_full() {
            let Some(mut segment) = self.next_segment(&writes, &page).await? else { break };
            if let (Some(range), Some(_)) = (&segment.unknown, query.limit) {
                segment.unknown = Some(store.narrowed(page.request(range, &segment)).await?);
            }
            let stored = match &segment.unknown {
                Some(range) => Some(store.scan(page.request(range, &segment), isolation).await?),
                None => None,
            };
            let observed = page.observed(&segment, stored.as_ref());
            let stored = stored.map_or_else(Vec::new, |page| page.entries);
            let observed = page.merge(&writes, observed, stored);
            let mut state = self.inner.open()?;
            if isolation == Isolation::Serializable {
                for part in dependent_parts(&writes, &observed) {
                    state.reads.add_range(part);
                }
            }
        }
        let next = query.rest(page.rest, page.entries.len());
        Ok(RangePage { entries: page.entries, next })
    }

    /// The next part to read; `None` when the page must end before an unreadable key.
    async fn next_segment(
        &self,
        writes: &WriteSet,
        page: &PageRead,
    ) -> Result<Option<Segment>, TransactionError> {
        let revision = match writes.has_stamped_keys() {
            true => self.inner.stored().revision_of(&page.rest).await?,
            false => Revision::ZERO,
        };
        let unreadable = writes.first_unreadable(&page.rest, page.order, revision);
        let readable = match unreadable {
            None => page.rest.clone(),
            Some(part) => match before(&page.rest, &part, page.order) {
                readable if !readable.is_empty() => readable,
                _ if page.entries.is_empty() => {
                    return Err(TransactionError::Unreadable { range: part });
                }
                _ => return Ok(None),
            },
        };
        let mut gaps = writes.uncleared(&readable);
        let unknown = match page.order {
            ScanOrder::Forward => (!gaps.is_empty()).then(|| gaps.swap_remove(0)),
            ScanOrder::Reverse => gaps.pop(),
        };
        let hidden = unknown
            .as_ref()
            .map_or(0, |range| writes.points_in(range).take(SCAN_RESULTS_MAX as usize).count());
        Ok(Some(Segment { readable, unknown, hidden }))
    }
}

/// The next part of a range to read.
struct Segment {
    /// The part that can be read before the commit. The rest of the range begins with it.
    readable: KeyRange,
    /// The first part of it that depends on what is stored.
    unknown: Option<KeyRange>,
    /// How many stored keys of that part pending writes may hide.
    hidden: usize,
}

impl PageRead {
    fn new(query: &RangeQuery) -> Self {
        Self {
            order: query.order,
            rest: query.range.clone(),
            wanted: query.wanted(),
            entries: Vec::new(),
            bytes: 0,
        }
    }

    fn is_full(&self) -> bool {
        self.rest.is_empty() || self.entries.len() >= self.wanted || self.bytes >= SCAN_BYTES_MAX
    }

    fn request(&self, range: &KeyRange, segment: &Segment) -> ScanRequest {
        let wanted = self.wanted - self.entries.len() + segment.hidden;
        let limit = u32::try_from(wanted).unwrap_or(u32::MAX).min(SCAN_RESULTS_MAX);
        ScanRequest { order: self.order, limit, ..ScanRequest::new(range.clone()) }
    }

    /// The part of the segment that the page covers: up to the page's last key if there are more,
    /// otherwise up to the end of the range that was requested.
    fn observed(&self, segment: &Segment, page: Option<&ScanPage>) -> KeyRange {
        let (Some(unknown), Some(page)) = (&segment.unknown, page) else {
            return segment.readable.clone();
        };
        let last = page.entries.last().filter(|_| page.cursor.is_some());
        match last {
            Some(last) => through(&segment.readable, &last.key, self.order),
            None => match self.order {
                ScanOrder::Forward => {
                    KeyRange { end: unknown.end.clone(), ..segment.readable.clone() }
                }
                ScanOrder::Reverse => {
                    KeyRange { start: unknown.start.clone(), ..segment.readable.clone() }
                }
            },
        }
    }

    /// Adds the results of an observed range; returns the part that was needed: all of it, or up to
    /// the last result if the page is full.
    fn merge(&mut self, writes: &WriteSet, observed: KeyRange, stored: Vec<KeyValue>) -> KeyRange {
        for (key, value) in merged(writes, &observed, stored, self.order) {
            self.bytes += key.as_bytes().len() + value.len();
            self.entries.push((key, value));
            if self.is_full() {
                break;
            }
        }
        let needed = match self.entries.last().filter(|_| self.is_full()) {
            Some((last, _)) => through(&observed, last, self.order),
            None => observed,
        };
        self.rest = after(&self.rest, &needed, self.order);
        needed
    }
}

/// Merges the stored keys of a range with the pending writes, in order. `stored` must hold all of
/// them.
fn merged(
    writes: &WriteSet,
    range: &KeyRange,
    stored: Vec<KeyValue>,
    order: ScanOrder,
) -> impl Iterator<Item = (Key, Value)> {
    let mut stored = stored.into_iter().peekable();
    let points = writes.points_in(range);
    let mut points: Box<dyn Iterator<Item = (&Key, &PendingWrite)>> = match order {
        ScanOrder::Forward => Box::new(points),
        ScanOrder::Reverse => Box::new(points.rev()),
    };
    let mut point = points.next();
    std::iter::from_fn(move || {
        loop {
            let first_stored = stored.peek().map(|entry| &entry.key);
            let stored_first = match (first_stored, point) {
                (None, None) => return None,
                (Some(_), None) => true,
                (None, Some(_)) => false,
                (Some(stored), Some((written, _))) => match order {
                    ScanOrder::Forward => stored < written,
                    ScanOrder::Reverse => stored > written,
                },
            };
            if stored_first {
                let entry = stored.next()?;
                if range.contains(entry.key.as_bytes()) && !writes.is_cleared(&entry.key) {
                    return Some((entry.key, entry.value));
                }
                continue;
            }
            let (key, pending) = point?;
            point = points.next();
            let below = stored.next_if(|entry| entry.key == *key).map(|entry| entry.value);
            if let Some(value) = pending.value_over(below) {
                return Some((key.clone(), value));
            }
        }
    })
}

/// The parts of an observed range whose content depends on what is stored.
fn dependent_parts(writes: &WriteSet, observed: &KeyRange) -> Vec<KeyRange> {
    let parts = writes.uncleared(observed);
    let mut own = RangeSet::default();
    for (key, pending) in writes.points_in(observed).take(OBSERVED_PARTS_MAX) {
        if pending.is_independent() {
            own.insert(KeyRange::single(key));
        }
    }
    let precise: Vec<KeyRange> = parts.iter().flat_map(|part| own.gaps(part)).collect();
    match (precise.len(), parts.len()) {
        (0..=OBSERVED_PARTS_MAX, _) => precise,
        (_, 0..=OBSERVED_PARTS_MAX) => parts,
        _ => vec![observed.clone()],
    }
}

/// The part of `range` before `part`, in the order of the scan.
fn before(range: &KeyRange, part: &KeyRange, order: ScanOrder) -> KeyRange {
    match order {
        ScanOrder::Forward => KeyRange { end: Some(part.start.clone()), ..range.clone() },
        ScanOrder::Reverse => match &part.end {
            Some(end) => KeyRange { start: end.clone(), ..range.clone() },
            None => KeyRange::half_open(range.start.clone(), range.start.clone()),
        },
    }
}

/// Returns the part of a scan's range that its first page covers.
pub(crate) fn extent(request: &ScanRequest, page: &ScanPage) -> KeyRange {
    match &page.cursor {
        Some(cursor) => through(&request.range, &cursor.last_key, request.order),
        None => request.range.clone(),
    }
}

/// The part of `range` up to and including `key`, in the order of the scan.
pub(crate) fn through(range: &KeyRange, key: &Key, order: ScanOrder) -> KeyRange {
    match order {
        ScanOrder::Forward => KeyRange { end: Some(key.successor()), ..range.clone() },
        ScanOrder::Reverse => KeyRange { start: key.clone().into_bytes(), ..range.clone() },
    }
}

/// The part of `range` after `part`, in the order of the scan.
fn after(range: &KeyRange, part: &KeyRange, order: ScanOrder) -> KeyRange {
    match order {
        ScanOrder::Forward => match &part.end {
            Some(end) => KeyRange { start: end.clone(), ..range.clone() },
            None => KeyRange::half_open(range.start.clone(), range.start.clone()),
        },
        ScanOrder::Reverse => KeyRange { end: Some(part.start.clone()), ..range.clone() },
    }
}
