//! A read of keys, of ranges, and of the keys that those point to, in one request.

use std::collections::BTreeMap;

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use crate::codec::bounded::bounded_by;
use crate::{
    Consistency, InvalidRequest, Key, KeyRange, KeyValue, Projection, READ_KEYS_MAX, Revision,
    ScanOrder, ScanPage, ScanRequest,
};

/// The most scans in a [`GatherRequest`].
pub const GATHER_SCANS_MAX: usize = 32;

/// A [`Gathered`] forgets what it holds before it grows beyond this size and one more reply.
const GATHERED_BYTES_MAX: usize = 1024 * 1024;

bounded_by!(keys_bound, READ_KEYS_MAX);
bounded_by!(scans_bound, GATHER_SCANS_MAX);

/// Reads keys and the first pages of ranges at one revision, with the keys that the pages point to.
///
/// It only saves requests: a store may leave out any part, which the caller then reads as usual.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct GatherRequest {
    /// A range in one shard that holds everything to be read. The revision is a state of all of it.
    pub within: KeyRange,
    /// At most [`READ_KEYS_MAX`] keys.
    #[serde(with = "keys_bound")]
    pub keys: Vec<Key>,
    /// At most [`GATHER_SCANS_MAX`] scans.
    #[serde(with = "scans_bound")]
    pub scans: Vec<GatherScan>,
}

/// The first page of a range.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct GatherScan {
    /// The range.
    pub range: KeyRange,
    /// The direction.
    pub order: ScanOrder,
    /// The most entries.
    pub limit: u32,
    /// The keys that its entries point to, if those are wanted too.
    pub targets: Option<Targets>,
}

/// The keys that the entries of a range point to.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Targets {
    /// The start of each key.
    pub prefix: Bytes,
    /// Where an entry has the rest.
    pub pointer: Pointer,
    /// How many entries to follow.
    pub limit: u32,
}

/// The part of an entry that names another key.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Pointer {
    /// The end of its key.
    InKey {
        /// The bytes to skip.
        after_bytes: u32,
        /// The tuple elements to skip after those.
        after_elements: u32,
    },
    /// Its value.
    Value,
    /// The elements of the nested tuple that its value begins with.
    NestedInValue,
}

/// The answer to a [`GatherRequest`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct GatherReply {
    /// The revision at which everything was read.
    pub revision: Revision,
    /// The keys that were read and exist.
    #[serde(with = "keys_bound")]
    pub found: Vec<KeyValue>,
    /// Those that do not exist.
    #[serde(with = "keys_bound")]
    pub absent: Vec<Key>,
    /// The pages of the first scans.
    #[serde(with = "scans_bound")]
    pub pages: Vec<ScanPage>,
}

impl GatherRequest {
    /// Checks the limits, and that everything is within the range.
    ///
    /// # Errors
    /// Returns an error that names the limit.
    pub fn validate(&self) -> Result<(), InvalidRequest> {
        InvalidRequest::check_limit("READ_KEYS_MAX", READ_KEYS_MAX, self.keys.len())?;
        InvalidRequest::check_limit("GATHER_SCANS_MAX", GATHER_SCANS_MAX, self.scans.len())?;
        let is_within = |scan: &GatherScan| scan.range.intersection(&self.within) == scan.range;
        (self.keys.iter().all(|key| self.within.contains(key.as_bytes()))
            && self.scans.iter().all(is_within))
        .ok_or_else(|| InvalidRequest::new("a key or a range to gather is outside `within`"))
    }
}

impl GatherScan {
    /// Returns a forward scan that follows nothing.
    pub fn new(range: KeyRange, limit: u32) -> Self {
        Self { range, order: ScanOrder::Forward, limit, targets: None }
    }

    /// Returns the same scan as a request of its own.
    pub fn at(&self, revision: Revision) -> ScanRequest {
        let (order, limit, consistency) =
            (self.order, self.limit, Consistency::AtRevision(revision));
        ScanRequest { order, limit, consistency, ..ScanRequest::new(self.range.clone()) }
    }
}

/// What was read ahead. Its owner must ask it only for the revisions that it was read at.
#[derive(Debug, Default)]
pub struct Gathered {
    values: BTreeMap<Key, Option<KeyValue>>,
    pages: Vec<(GatherScan, ScanPage)>,
    bytes: usize,
}

impl Gathered {
    /// Adds the reply to some scans.
    pub fn add(&mut self, scans: Vec<GatherScan>, reply: GatherReply) {
        let found = reply.found.into_iter().map(|entry| (entry.key.clone(), Some(entry)));
        self.add_values(found.chain(reply.absent.into_iter().map(|key| (key, None))));
        let entries = reply.pages.iter().flat_map(|page| &page.entries);
        self.bytes += entries.map(KeyValue::len_bytes).sum::<usize>();
        self.bytes += scans.iter().map(|scan| scan.range.len_bytes()).sum::<usize>();
        self.pages.extend(scans.into_iter().zip(reply.pages));
    }

    /// Adds keys.
    pub fn add_values(&mut self, values: impl IntoIterator<Item = (Key, Option<KeyValue>)>) {
        if self.bytes > GATHERED_BYTES_MAX {
            *self = Self::default();
        }
        for (key, entry) in values {
            self.bytes += key.as_bytes().len() + entry.as_ref().map_or(0, KeyValue::len_bytes);
            self.values.insert(key, entry);
        }
    }

    /// Returns a key's entry or its absence, if it is known.
    pub fn value(&self, key: &Key) -> Option<&Option<KeyValue>> {
        self.values.get(key)
    }

    /// Removes and returns a page that answers a scan without a cursor.
    pub fn take_page(&mut self, request: &ScanRequest) -> Option<ScanPage> {
        let answers = |(scan, page): &(GatherScan, ScanPage)| {
            (&scan.range, scan.order) == (&request.range, request.order)
                && request.projection == Projection::Full
                && page.entries.len() <= request.limit as usize
        };
        Some(self.pages.swap_remove(self.pages.iter().position(answers)?).1)
    }
}
