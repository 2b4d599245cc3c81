//! The keys that a feed follows, and the count of their changes.

use std::cmp::Ordering;
use std::sync::Arc;
use std::time::Duration;

use aspen_core::runtime::{self, boxed};
use aspen_core::{Key, KeyRange, KeyValue, Position, Watch, WatchError, WatchEvent, WatchUpdate};

use super::{FeedError, FeedOptions, FeedPosition, start};

/// The count of a feed's lag stops at this many changes.
pub const FEED_LAG_MAX: u64 = 100_000;

const LAG_TIMEOUT: Duration = Duration::from_secs(30);

type PartKeys = dyn Fn(&KeyValue) -> Result<Vec<Key>, FeedError> + Send + Sync;

/// The keys of a feed.
#[derive(Clone)]
pub struct FeedSource {
    pub(crate) range: KeyRange,
    /// The keys that each stand for one change, in order. Index entries do not, for example.
    pub(crate) records: Arc<[KeyRange]>,
    /// Returns the other keys that hold parts of a record.
    pub(crate) part_keys: Arc<PartKeys>,
}

impl FeedSource {
    pub(super) fn of_keys(range: KeyRange) -> Self {
        Self { records: [range.clone()].into(), range, part_keys: Arc::new(|_| Ok(Vec::new())) }
    }

    pub(super) fn is_record(&self, key: &Key) -> bool {
        self.records.iter().any(|records| records.contains(key.as_bytes()))
    }

    /// Without this, a change whose previous value is compacted would look like a creation.
    pub(super) fn require_previous(&self, events: &[WatchEvent]) -> Result<(), WatchError> {
        let lacks_it = |event: &&WatchEvent| {
            event.previous.is_none() && !event.is_create() && self.is_record(event.key())
        };
        events.iter().find(lacks_it).map(WatchEvent::revision).map_or(Ok(()), |requested| {
            Err(WatchError::Compacted { requested, oldest: requested.next() })
        })
    }

    /// Counts the changes after a position; see [`super::Feed::lag`].
    ///
    /// # Errors
    /// As [`super::Feed::lag`].
    pub async fn lag(&self, store: &dyn Watch, position: &FeedPosition) -> Result<u64, FeedError> {
        let late = |_| WatchError::Unavailable("the changes could not be counted in time".into());
        runtime::timeout(LAG_TIMEOUT, self.count_after(store, position)).await.map_err(late)?
    }

    #[boxed]
    async fn count_after(&self, store: &dyn Watch, from: &FeedPosition) -> Result<u64, FeedError> {
        let from_now = FeedOptions::new();
        let mut newest = start(store, self, &from_now).await?.1.reached;
        let (mut updates, _) = start(store, self, &FeedOptions::new().after(Some(from))).await?;
        let (mut reached, mut count) = (from.reached.clone(), 0);
        while count < FEED_LAG_MAX && !is_at_least(&reached, &newest) {
            if let WatchUpdate::Events { events, .. } = updates.next().await? {
                count += events.iter().filter(|event| self.is_record(event.key())).count() as u64;
            }
            let before = shards_of(&reached);
            reached = updates.position().unwrap_or(reached);
            // Positions from different sides of a resize cannot be compared.
            if shards_of(&reached) != before {
                newest = start(store, self, &from_now).await?.1.reached;
            }
        }
        Ok(count.min(FEED_LAG_MAX))
    }
}

/// A snapshot's position may have another form than that of a watch of the same keys.
fn is_at_least(reached: &Position, newest: &Position) -> bool {
    match (reached, newest) {
        (Position::OfShards(reached), Position::OfShards(newest)) => {
            newest.iter().all(|(shard, revision)| reached.get(shard) >= Some(revision))
        }
        _ => reached.partial_cmp(newest).is_some_and(Ordering::is_ge),
    }
}

fn shards_of(position: &Position) -> Vec<aspen_core::ShardId> {
    match position {
        Position::Sole(_) => Vec::new(),
        Position::OfShards(revisions) => revisions.iter().map(|(shard, _)| shard).collect(),
    }
}
