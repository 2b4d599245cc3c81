//! The initial copy of a feed.
//!
//! Each page is read at the position that the watch has reached, and the feed drops the changes of
//! records that are not copied yet. So the consumer always has the state at its position, up to
//! some key, and nothing needs an old snapshot.

use std::time::Duration;

use aspen_core::runtime::{self, Instant, boxed};
use aspen_core::{InvalidRequest, KeyRange, KeyValue, Watch, WatchChange, WatchError, WatchEvent};
use aspen_txn::{Database, RangeQuery};
use bytes::Bytes;

use super::{FEED_BATCH_BYTES_MAX, FEED_BATCH_CHANGES_MAX, FeedError, FeedPosition, FeedSource};

/// Pages and changes take turns of this length. It is far below any useful `history_ms`.
const TURN: Duration = Duration::from_secs(1);

/// The shortest wait after which a watch counts as quiet.
const PATIENCE_MIN: Duration = Duration::from_millis(50);

pub(super) struct InitialCopy {
    database: Database,
    /// The end of the pages' turn, and the start of the changes'. It is set by the turn's first
    /// page, so that a slow consumer cannot use the turn up before.
    turn_ends: Option<Instant>,
    page_records: usize,
    /// How long the last read took.
    read_time: Duration,
}

pub(super) struct CopiedPage {
    pub(super) events: Vec<WatchEvent>,
    /// The first key that is left to copy, unless this page is the last.
    pub(super) rest: Option<Bytes>,
}

impl InitialCopy {
    /// Returns the position before the first page. It must be a snapshot's: a watch from now on
    /// skips the rest of a half-applied transaction, which a page at its position would lack too.
    #[boxed]
    pub(super) async fn start(
        database: &Database,
        store: &dyn Watch,
        source: &FeedSource,
    ) -> Result<FeedPosition, FeedError> {
        let snapshot = database.snapshot_of(&source.range).await?;
        let mut position = FeedPosition::new(store, &source.range, snapshot.position().clone());
        position.uncopied = Some(Bytes::new());
        Ok(position)
    }

    pub(super) fn new(database: Option<&Database>) -> Result<Self, WatchError> {
        let unsupported =
            || InvalidRequest::new("the position is within an initial copy; use `Feed::open_with`");
        Ok(Self {
            database: database.ok_or_else(unsupported)?.clone(),
            turn_ends: None,
            page_records: FEED_BATCH_CHANGES_MAX,
            read_time: Duration::ZERO,
        })
    }

    pub(super) fn has_turn(&self) -> bool {
        self.turn_ends.is_none_or(|end| runtime::now() < end)
    }

    /// Returns how long to wait for a change. One of several shards takes a few round trips.
    pub(super) fn patience(&self) -> Duration {
        (4 * self.read_time).max(PATIENCE_MIN)
    }

    /// Ends the turn of the changes if it is over, or if none has come for a while.
    pub(super) fn changes_drained(&mut self, is_quiet: bool) {
        if is_quiet || self.turn_ends.is_some_and(|start| runtime::now() >= start + TURN) {
            self.turn_ends = None;
        }
    }

    /// Reads the next page. Like a watch, the copy outlasts an outage: it returns `None` then.
    #[boxed]
    pub(super) async fn read(
        &mut self,
        source: &FeedSource,
        at: &FeedPosition,
    ) -> Result<Option<CopiedPage>, FeedError> {
        let began = runtime::now();
        self.turn_ends.get_or_insert(began + TURN);
        match self.try_read(source, at).await {
            Ok(page) => {
                self.read_time = runtime::elapsed(began).min(TURN);
                Ok(Some(page))
            }
            // The watch moves on to a readable position, or reports that its changes are gone.
            Err(FeedError::Read(error)) if error.is_retryable() => {
                (self.turn_ends, self.read_time) = (Some(runtime::now()), TURN);
                Ok(None)
            }
            Err(error) => Err(error),
        }
    }

    async fn try_read(
        &mut self,
        source: &FeedSource,
        at: &FeedPosition,
    ) -> Result<CopiedPage, FeedError> {
        let from = at.uncopied.clone().unwrap_or_default();
        let is_left = |range: &&KeyRange| range.end.as_ref().is_none_or(|end| *end > from);
        let mut left = source.records.iter().filter(is_left);
        let Some(records) = left.next() else {
            return Ok(CopiedPage { events: Vec::new(), rest: None });
        };
        let range = KeyRange { start: records.start.clone().max(from.clone()), ..records.clone() };
        let snapshot = self.database.resume_snapshot(at.reached.clone(), source.range.clone());
        let page =
            snapshot.get_range(RangeQuery::new(range).page(self.page_records as u32)).await?;
        let last = page.entries.last().map_or(from.clone(), |last| last.key.successor());
        let after_page = page.next.map(|_| last);
        let mut rest = after_page.or_else(|| left.next().map(|next| next.start.clone()));
        let (mut entries, mut records, mut bytes) = (Vec::new(), 0, 0);
        for record in page.entries {
            if records > 0 && bytes + record.len_bytes() > FEED_BATCH_BYTES_MAX {
                rest = Some(record.key.into_bytes());
                break;
            }
            let first = entries.len();
            for key in (source.part_keys)(&record)? {
                entries.extend(snapshot.get(&key).await?);
            }
            entries.push(record);
            bytes += entries[first..].iter().map(KeyValue::len_bytes).sum::<usize>();
            records += 1;
        }
        if records > 0 {
            self.page_records = (records * 2).min(FEED_BATCH_CHANGES_MAX);
        }
        let created = |entry| WatchEvent { change: WatchChange::Put(entry), previous: None };
        Ok(CopiedPage { events: entries.into_iter().map(created).collect(), rest })
    }
}
