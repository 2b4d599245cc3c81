//! Range requests: limits, filters, sorting and exact counts.

use std::cmp::Ordering;

use aspen_core::etcd::Keys;
use aspen_core::{KeyRange, KeyValue, Projection, Revision, SCAN_RESULTS_MAX, ScanRequest};

use super::View;
use crate::Gateway;
use crate::error::{Code, Error, Result};
use crate::gateway::SMALL_MESSAGE_BYTES;
use crate::proto::{self, RangeRequest, RangeResponse, SortOrder, SortTarget};

/// The most memory that the results of one request may take.
const RANGE_BYTES_MAX: usize = 768 * 1024 * 1024;

/// The keys of a page. Only small pages are served from the cache, so the first is one.
const FIRST_PAGE_KEYS: usize = 1_024;
const PAGE_BYTES: usize = 1024 * 1024;

/// Reads keys at one revision, in order.
pub(crate) struct Pages {
    rest: Option<Keys>,
    pub(super) at: Revision,
    projection: Projection,
    page_keys: usize,
}

impl Pages {
    pub(crate) fn new(keys: Keys, at: Revision, with_values: bool) -> Self {
        let projection = if with_values { Projection::Full } else { Projection::KeysOnly };
        Self { rest: Some(keys), at, projection, page_keys: FIRST_PAGE_KEYS }
    }

    /// Returns up to `limit` further keys; `None` at the end, or if the limit is 0.
    pub(crate) async fn next(
        &mut self,
        gateway: &Gateway,
        limit: usize,
    ) -> Result<Option<Vec<KeyValue>>> {
        let range = match self.rest.take_if(|_| limit > 0) {
            None => return Ok(None),
            Some(Keys::Range(range)) => range,
            Some(Keys::One(key)) => {
                let found = gateway.backend.read(vec![(key, self.at)]).await?;
                return Ok(Some(found.into_iter().flatten().collect()));
            }
        };
        let (end, projection) = (range.end.clone(), self.projection);
        let (limit, bytes_max) = (limit.min(self.page_keys) as u32, PAGE_BYTES);
        let request = ScanRequest { limit, bytes_max, projection, ..ScanRequest::new(range) };
        let page = gateway.backend.scan(request, self.at).await?;
        let start = page.cursor.map(|cursor| cursor.last_key.successor());
        self.rest = start.map(|start| Keys::Range(KeyRange { start, end }));
        self.page_keys = SCAN_RESULTS_MAX as usize;
        Ok(Some(page.entries))
    }

    /// Returns the keys that have not been read.
    pub(super) fn rest(&self) -> Option<KeyRange> {
        self.rest.as_ref().map(Keys::to_range)
    }
}

impl RangeRequest {
    pub(super) fn keys(&self) -> Keys {
        Keys::new(&self.key, &self.range_end)
    }

    /// Returns the most keys that the response may have.
    pub(super) fn keys_max(&self) -> usize {
        let limit = usize::try_from(self.limit).ok().filter(|limit| *limit > 0);
        if self.count_only { 0 } else { limit.unwrap_or(usize::MAX) }
    }

    pub(super) fn has_filters(&self) -> bool {
        let of_mod = self.min_mod_revision | self.max_mod_revision;
        of_mod | self.min_create_revision | self.max_create_revision != 0
    }

    pub(super) fn is_in_key_order(&self) -> bool {
        self.sort_target == SortTarget::KEY && self.sort_order != SortOrder::DESCEND
    }

    fn admits(&self, entry: &proto::KeyValue) -> bool {
        let is_within = |revision, min, max| revision >= min && (max == 0 || revision <= max);
        is_within(entry.mod_revision, self.min_mod_revision, self.max_mod_revision)
            && is_within(entry.create_revision, self.min_create_revision, self.max_create_revision)
    }

    /// Equal entries are ordered by key.
    fn compare(&self, a: &proto::KeyValue, b: &proto::KeyValue) -> Ordering {
        let order = match self.sort_target {
            SortTarget::VERSION => a.version.cmp(&b.version),
            SortTarget::CREATE => a.create_revision.cmp(&b.create_revision),
            SortTarget::MOD => a.mod_revision.cmp(&b.mod_revision),
            SortTarget::VALUE => a.value.cmp(&b.value),
            _ => a.key.cmp(&b.key),
        };
        let order = if self.sort_order == SortOrder::DESCEND { order.reverse() } else { order };
        order.then_with(|| a.key.cmp(&b.key))
    }
}

fn memory_of(entry: &proto::KeyValue) -> usize {
    size_of::<proto::KeyValue>() + entry.key.len() + entry.value.len()
}

impl View<'_> {
    pub(super) async fn range(&mut self, request: &RangeRequest) -> Result<RangeResponse> {
        let needs_values = !request.keys_only || request.sort_target == SortTarget::VALUE;
        let pages = Pages::new(request.keys(), self.resolve(request.revision)?, needs_values);
        let sees_writes = request.revision <= 0
            && !self.written.is_empty()
            && self.written.range::<[u8], _>(request.keys().to_range().bounds()).next().is_some();
        let is_plain = request.count_only || request.is_in_key_order() && !request.has_filters();
        let mut response = match is_plain && !sees_writes {
            true => self.first_keys(request, pages).await?,
            false => self.selected_keys(request, pages, sees_writes).await?,
        };
        response.more &= !request.count_only;
        if request.keys_only {
            response.kvs.iter_mut().for_each(|entry| entry.value.clear());
        }
        Ok(RangeResponse { header: self.header(), ..response })
    }

    /// Reads only the keys that are returned, and counts the others.
    async fn first_keys(
        &mut self,
        request: &RangeRequest,
        mut pages: Pages,
    ) -> Result<RangeResponse> {
        let mut kvs = Vec::new();
        while let Some(page) = pages.next(self.gateway, request.keys_max() - kvs.len()).await? {
            self.extend(&mut kvs, page.into_iter().map(Into::into))?;
        }
        let left = self.gateway.count_rest(request, &pages, kvs.len()).await?;
        Ok(RangeResponse { header: None, count: kvs.len() as i64 + left, more: left > 0, kvs })
    }

    /// Visits the whole range, and keeps only the best candidates in memory.
    async fn selected_keys(
        &mut self,
        request: &RangeRequest,
        mut pages: Pages,
        sees_writes: bool,
    ) -> Result<RangeResponse> {
        let (range, wanted) = (request.keys().to_range(), request.keys_max().saturating_add(1));
        // Without an explicit order or a filter, etcd applies the limit first and sorts afterwards.
        let is_cut_by_key = request.sort_order == SortOrder::NONE && !request.has_filters();
        let selection = if is_cut_by_key { &RangeRequest::default() } else { request };
        let own = self.written.range::<[u8], _>(range.bounds()).filter(|_| sees_writes);
        let mut next: Option<Vec<_>> = Some(own.filter_map(|(_, entry)| entry.clone()).collect());
        let (mut kvs, mut count) = (Vec::new(), 0);
        while let Some(page) = next {
            count += page.len() as i64;
            let entries = page.into_iter().map(Into::into);
            self.extend(&mut kvs, entries.filter(|entry| request.admits(entry)))?;
            next = pages.next(self.gateway, usize::MAX).await?;
            if let Some(page) = next.as_mut().filter(|_| sees_writes) {
                page.retain(|entry| !self.written.contains_key(&entry.key));
            }
            if kvs.len() > wanted.saturating_mul(if next.is_some() { 2 } else { 1 }) {
                kvs.select_nth_unstable_by(wanted, |a, b| selection.compare(a, b));
                drop(self.memory.split(kvs.drain(wanted..).map(|entry| memory_of(&entry)).sum()));
            }
        }
        kvs.sort_unstable_by(|a, b| request.compare(a, b));
        let more = kvs.len() > request.keys_max();
        kvs.truncate(request.keys_max());
        Ok(RangeResponse { header: None, kvs, more, count })
    }

    fn extend(
        &mut self,
        kvs: &mut Vec<proto::KeyValue>,
        entries: impl Iterator<Item = proto::KeyValue>,
    ) -> Result<()> {
        let before = kvs.len();
        kvs.extend(entries);
        self.hold(kvs[before..].iter().map(memory_of).sum())
    }

    pub(super) fn hold(&mut self, bytes: usize) -> Result<()> {
        let bytes_max = RANGE_BYTES_MAX.min(self.gateway.memory.max() / 4 * 3);
        if self.memory.amount() + bytes > bytes_max {
            let limit =
                if bytes_max < RANGE_BYTES_MAX { "memory_bytes_max" } else { "RANGE_BYTES_MAX" };
            let detail = format!("the response exceeds {bytes_max} bytes ({limit}); set a limit");
            return Err(Error::new(Code::ResourceExhausted, detail));
        }
        Ok(self.memory.try_grow(bytes, SMALL_MESSAGE_BYTES)?)
    }
}
