//! Read requests for keys and for pages of a range.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::codec::bounded::bounded_by;
use crate::{InvalidRequest, Key, KeyRange, KeyValue, Revision, ShardId};

/// How many keys one batch read may name.
pub const READ_KEYS_MAX: usize = 10_000;

/// How many results a scan page holds when the caller names no limit.
pub const SCAN_RESULTS_DEFAULT: u32 = 1_000;

/// How many results a scan page may hold at most.
pub const SCAN_RESULTS_MAX: u32 = 10_000;

/// The maximum size of the keys and values in the reply to one read, in bytes. A read never returns
/// a partial result, so it fails if it finds more; read fewer keys at a time.
pub const READ_BYTES_MAX: usize = 8 * 1024 * 1024;

/// An upper bound of what a result adds to a message beside its key and value: their lengths, its
/// counters and its lease.
const RESULT_OVERHEAD_BYTES: usize = 64;

/// How many bytes of keys and values a scan page may hold at most. A page always holds at
/// least one result, so it may exceed this by one key and value.
pub const SCAN_BYTES_MAX: usize = 4 * 1024 * 1024;

const _: () = assert!(SCAN_RESULTS_DEFAULT <= SCAN_RESULTS_MAX);
const _: () = assert!(2 * SCAN_BYTES_MAX < crate::MESSAGE_BYTES_MAX);
const _: () = assert!(
    READ_BYTES_MAX + READ_KEYS_MAX * RESULT_OVERHEAD_BYTES + 64 * 1024 < crate::MESSAGE_BYTES_MAX
);
const _: () = assert!(crate::KEY_BYTES_MAX + crate::VALUE_BYTES_MAX < READ_BYTES_MAX);

bounded_by!(keys_bound, READ_KEYS_MAX);
bounded_by!(entries_bound, SCAN_RESULTS_MAX as usize);

/// The consistency of a read.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum Consistency {
    /// Sees every write acknowledged before the read began. One round trip to a quorum, shared by
    /// all reads that wait.
    #[default]
    Linearizable,
    /// As [`Consistency::Linearizable`] while clocks run within 10 % of each other; saves the
    /// round trip by trusting the leader's lease.
    Lease,
    /// Reads this replica's applied state, which may be arbitrarily old.
    Stale,
    /// The state at a revision, from history; waits for nothing. Reading at a revision that the
    /// caller learnt from a reply gives the state of that reply.
    AtRevision(Revision),
}

/// Reads keys, all at one revision.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReadRequest {
    /// The keys, at most [`READ_KEYS_MAX`].
    #[serde(with = "keys_bound")]
    pub keys: Vec<Key>,
    /// The consistency.
    pub consistency: Consistency,
}

impl ReadRequest {
    /// A linearizable read of one key.
    pub fn one(key: Key) -> Self {
        Self { keys: vec![key], consistency: Consistency::Linearizable }
    }

    /// Checks the limits.
    ///
    /// # Errors
    /// Returns an error that names the exceeded limit.
    pub fn validate(&self) -> Result<(), InvalidRequest> {
        InvalidRequest::check_limit("READ_KEYS_MAX", READ_KEYS_MAX, self.keys.len())
    }
}

/// Counts the results of a read against [`READ_BYTES_MAX`]. Charge each result before looking up
/// the next, so that memory use never exceeds the limit by more than one result.
#[derive(Clone, Debug, Default)]
pub struct ReadBytes {
    bytes: usize,
}

impl ReadBytes {
    /// Counts one result.
    ///
    /// # Errors
    /// Fails, naming the limit, if this result exceeds it.
    pub fn charge(&mut self, found: &KeyValue) -> Result<(), InvalidRequest> {
        self.bytes += found.len_bytes();
        InvalidRequest::check_limit("READ_BYTES_MAX", READ_BYTES_MAX, self.bytes)
    }
}

/// The answer to a [`ReadRequest`]; at most [`READ_BYTES_MAX`] bytes of keys and values.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReadReply {
    /// The revision at which everything was read.
    pub revision: Revision,
    /// One per key asked for, in the same order.
    #[serde(with = "keys_bound")]
    pub values: Vec<Option<KeyValue>>,
}

/// The direction of a scan.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum ScanOrder {
    /// From the first key to the last.
    #[default]
    Forward,
    /// From the last key to the first.
    Reverse,
}

/// What a scan returns of each key.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum Projection {
    /// Key, value and counters.
    #[default]
    Full,
    /// Everything but the value, which is left empty.
    KeysOnly,
    /// Only the number of keys in the whole range (from the cursor on); limits do not apply.
    CountOnly,
}

/// Reads a page of a range.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ScanRequest {
    /// The range.
    pub range: KeyRange,
    /// The direction.
    pub order: ScanOrder,
    /// At most this many results, `1..=SCAN_RESULTS_MAX`.
    pub limit: u32,
    /// The page ends with the result that brings the total size of its keys and values to this many
    /// bytes. At most [`SCAN_BYTES_MAX`].
    pub bytes_max: usize,
    /// What to return of each key.
    pub projection: Projection,
    /// The consistency. Ignored with a cursor, which carries its own revision.
    pub consistency: Consistency,
    /// The end of the previous page. Every page is read at the first page's revision, so concurrent
    /// writes cannot cause keys to be skipped or repeated.
    pub cursor: Option<Cursor>,
}

impl ScanRequest {
    /// A linearizable forward scan with the default limits.
    pub fn new(range: KeyRange) -> Self {
        Self {
            range,
            order: ScanOrder::Forward,
            limit: SCAN_RESULTS_DEFAULT,
            bytes_max: SCAN_BYTES_MAX,
            projection: Projection::Full,
            consistency: Consistency::Linearizable,
            cursor: None,
        }
    }

    /// Checks the limits.
    ///
    /// # Errors
    /// Returns an error that names the exceeded limit.
    pub fn validate(&self) -> Result<(), InvalidRequest> {
        InvalidRequest::check_limit("SCAN_RESULTS_MAX", SCAN_RESULTS_MAX, self.limit)?;
        InvalidRequest::check_limit("SCAN_BYTES_MAX", SCAN_BYTES_MAX, self.bytes_max)?;
        if self.limit == 0 || self.bytes_max == 0 {
            return Err(InvalidRequest::new("scan limit and bytes_max must be at least 1"));
        }
        Ok(())
    }

    /// Returns the part of the range that remains after the cursor.
    pub fn remaining_range(&self) -> KeyRange {
        let mut range = self.range.clone();
        match (&self.cursor, self.order) {
            (None, _) => {}
            (Some(cursor), ScanOrder::Forward) => {
                range.start = range.start.max(cursor.last_key.successor());
            }
            (Some(cursor), ScanOrder::Reverse) => {
                let last = cursor.last_key.clone().into_bytes();
                range.end = Some(range.end.map_or(last.clone(), |end| end.min(last)));
            }
        }
        range
    }

    /// The consistency in force: a cursor reads at its own revision.
    pub fn effective_consistency(&self) -> Consistency {
        match &self.cursor {
            Some(cursor) => Consistency::AtRevision(cursor.revision),
            None => self.consistency,
        }
    }
}

/// The end of a page; pass it in the next request to continue.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Cursor {
    /// The revision that every page of the scan reads; [`Revision::OF_SEVERAL_SHARDS`] when
    /// `shards` names one for each.
    pub revision: Revision,
    /// The last key of the page.
    pub last_key: Key,
    /// For a cross-shard scan, the revision at which every page reads each shard; otherwise empty.
    /// It is never sent, because each request to a node addresses one shard.
    #[serde(skip)]
    pub shards: BTreeMap<ShardId, Revision>,
}

impl Cursor {
    /// The end of a page of one shard.
    pub const fn new(revision: Revision, last_key: Key) -> Self {
        Self { revision, last_key, shards: BTreeMap::new() }
    }
}

/// A page of a scan.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ScanPage {
    /// The revision at which the page was read.
    pub revision: Revision,
    /// The results in the scan's order; empty for a count.
    #[serde(with = "entries_bound")]
    pub entries: Vec<KeyValue>,
    /// The number of results, or of keys in the range for a count.
    pub count: u64,
    /// Where the next page begins; `None` when the range is exhausted.
    pub cursor: Option<Cursor>,
}
