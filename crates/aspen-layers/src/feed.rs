//! Change feeds: watches that deliver whole transactions, with positions to resume after.

mod error;
mod position;

use std::fmt;
use std::time::Duration;

use aspen_core::runtime::{self, Instant};
use aspen_core::{KeyRange, Watch, WatchError, WatchEvent, WatchRequest, WatchStream, WatchUpdate};

pub use error::FeedError;
pub use position::FeedPosition;

/// How often a quiet feed reports its position. Writes to other keys would otherwise push a saved
/// position out of the history.
const CHECKPOINT_INTERVAL: Duration = Duration::from_secs(10);

/// The changes of one or more whole transactions.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FeedBatch<T> {
    /// The changes, in order for each key. A checkpoint has none.
    pub changes: Vec<T>,
    /// The position after these changes. Save that of a checkpoint too.
    pub position: FeedPosition,
}

type Decode<T> = dyn Fn(&[WatchEvent]) -> Result<Vec<T>, FeedError> + Send;

/// An endless sequence of [`FeedBatch`]es.
pub struct Feed<T> {
    updates: WatchStream,
    decode: Box<Decode<T>>,
    position: FeedPosition,
    next_checkpoint: Instant,
    ended: Option<FeedError>,
}

impl Feed<WatchEvent> {
    /// Follows a range of keys, after a position or from now on.
    ///
    /// # Errors
    /// See [`FeedError`]. A compacted position may be reported only by [`Feed::next`].
    pub async fn open(
        store: &dyn Watch,
        range: KeyRange,
        after: Option<&FeedPosition>,
    ) -> Result<Self, FeedError> {
        Self::decoding(store, range, after, Box::new(|events| Ok(events.to_vec()))).await
    }
}

impl<T> Feed<T> {
    pub(crate) async fn decoding(
        store: &dyn Watch,
        range: KeyRange,
        after: Option<&FeedPosition>,
        decode: Box<Decode<T>>,
    ) -> Result<Self, FeedError> {
        let request = WatchRequest::new(range.clone()).with_progress();
        let (updates, position) = match after {
            Some(after) if !after.is_of(store, &range) => return Err(FeedError::ForeignPosition),
            Some(after) => (store.watch_after(request, &after.reached).await?, after.clone()),
            None => {
                let updates = store.watch(request).await?;
                let unknown = || WatchError::Bug("the store reports no positions".to_owned());
                let start = updates.position().ok_or_else(unknown)?;
                (updates, FeedPosition::new(store, &range, start))
            }
        };
        let next_checkpoint = runtime::now() + CHECKPOINT_INTERVAL;
        Ok(Self { updates, decode, position, next_checkpoint, ended: None })
    }

    /// Returns the position of the last batch, or that of the start.
    pub fn position(&self) -> &FeedPosition {
        &self.position
    }

    /// Waits for the next batch. After ten seconds without changes, that is a checkpoint if the
    /// position has moved. This method is cancel safe.
    ///
    /// # Errors
    /// Returns the reason why the feed ended. Later calls return the same error.
    pub async fn next(&mut self) -> Result<FeedBatch<T>, FeedError> {
        if let Some(error) = &self.ended {
            return Err(error.clone());
        }
        let batch = self.receive().await;
        self.ended = batch.as_ref().err().cloned();
        batch
    }

    async fn receive(&mut self) -> Result<FeedBatch<T>, FeedError> {
        loop {
            let wait = self.next_checkpoint.saturating_duration_since(runtime::now());
            let changes =
                match runtime::timeout(wait, self.updates.next()).await.ok().transpose()? {
                    Some(WatchUpdate::Events { events, .. }) => (self.decode)(&events)?,
                    _ => Vec::new(),
                };
            let now = runtime::now();
            if changes.is_empty() && now < self.next_checkpoint {
                continue;
            }
            self.next_checkpoint = now + CHECKPOINT_INTERVAL;
            match self.updates.position() {
                Some(reached) if reached != self.position.reached => {
                    self.position.reached = reached
                }
                _ if changes.is_empty() => continue,
                _ => {}
            }
            return Ok(FeedBatch { changes, position: self.position.clone() });
        }
    }
}

impl<T> fmt::Debug for Feed<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Feed").field("position", &self.position).finish_non_exhaustive()
    }
}

#[cfg(all(test, not(madsim)))]
mod tests {
    use aspen_core::{Key, KeyValueStore, MemoryStore, Revision, Value};

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_quiet_feed_reports_its_position_only_when_it_has_moved() {
        let store = MemoryStore::new();
        let mut feed = Feed::open(&store, KeyRange::prefix("a"), None).await.unwrap();
        store.set(Key::try_from("b").unwrap(), Value::default()).await.unwrap();
        let batch = runtime::timeout(3 * CHECKPOINT_INTERVAL, feed.next()).await.unwrap().unwrap();
        assert_eq!((batch.changes.len(), batch.position.reached), (0, Revision::new(1).into()));
        assert!(runtime::timeout(3 * CHECKPOINT_INTERVAL, feed.next()).await.is_err());
    }
}
