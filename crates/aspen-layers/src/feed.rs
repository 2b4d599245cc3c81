//! Change feeds: watches that deliver whole transactions, with positions to resume after.

mod copy;
mod error;
mod options;
mod position;
mod source;

use std::collections::VecDeque;
use std::fmt;
use std::time::Duration;

use aspen_core::runtime::{self, Instant, boxed};
use aspen_core::{KeyRange, Watch, WatchError, WatchEvent, WatchRequest, WatchStream, WatchUpdate};
use aspen_txn::Database;
use futures_util::future::poll_immediate;
use futures_util::{Stream, TryStreamExt, stream};

use self::copy::InitialCopy;
pub use error::FeedError;
pub use options::FeedOptions;
pub use position::FeedPosition;
pub use source::FEED_LAG_MAX;
#[doc(hidden)]
pub use source::FeedSource;

/// The most changes in a batch of several transactions. A consumer can apply that many, with their
/// index entries, in one transaction of its own.
pub const FEED_BATCH_CHANGES_MAX: usize = 256;

/// The most bytes of keys and values in a batch of several transactions.
pub const FEED_BATCH_BYTES_MAX: usize = 512 * 1024;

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

/// A change or a checkpoint, for a consumer that can read either single changes or batches.
#[doc(hidden)]
#[derive(Clone, Debug)]
pub struct FeedStep<T> {
    pub change: Option<T>,
    /// The position after it, if it ends a transaction.
    pub position: Option<FeedPosition>,
    pub ends_batch: bool,
}

type Decode<T> = dyn Fn(&[WatchEvent]) -> Result<Vec<T>, FeedError> + Send;

/// A transaction, a page of the initial copy or a checkpoint that has not been delivered yet.
struct Received<T> {
    batch: FeedBatch<T>,
    bytes: usize,
}

/// An endless sequence of [`FeedBatch`]es.
pub struct Feed<T> {
    source: FeedSource,
    updates: WatchStream,
    decode: Box<Decode<T>>,
    has_previous: bool,
    copy: Option<InitialCopy>,
    waiting: VecDeque<Received<T>>,
    /// The position of the last update or page, which may be ahead of all that is waiting.
    received: FeedPosition,
    delivered: FeedPosition,
    next_checkpoint: Instant,
    /// Reported after all that is waiting.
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
        let (source, options) = (FeedSource::of_keys(range), FeedOptions::new().after(after));
        Self::decoding(None, store, source, &options, Box::new(|events| Ok(events.to_vec()))).await
    }

    /// Follows a range of keys with options. `store` is that of the database.
    ///
    /// # Errors
    /// As [`Feed::open`].
    pub async fn open_with(
        database: &Database,
        store: &dyn Watch,
        range: KeyRange,
        options: &FeedOptions,
    ) -> Result<Self, FeedError> {
        let decode = Box::new(|events: &[WatchEvent]| Ok(events.to_vec()));
        Self::decoding(Some(database), store, FeedSource::of_keys(range), options, decode).await
    }
}

impl<T> Feed<T> {
    pub(crate) async fn decoding(
        database: Option<&Database>,
        store: &dyn Watch,
        source: FeedSource,
        options: &FeedOptions,
        decode: Box<Decode<T>>,
    ) -> Result<Self, FeedError> {
        let mut options = options.clone();
        if let Some(database) = database.filter(|_| options.initial && options.after.is_none()) {
            options.after = Some(InitialCopy::start(database, store, &source).await?);
        }
        let (updates, position) = start(store, &source, &options).await?;
        let copy = position.is_copying().then(|| InitialCopy::new(database)).transpose()?;
        Ok(Self {
            source,
            updates,
            decode,
            has_previous: options.previous,
            copy,
            waiting: VecDeque::new(),
            received: position.clone(),
            delivered: position,
            next_checkpoint: runtime::now() + CHECKPOINT_INTERVAL,
            ended: None,
        })
    }

    /// Returns the position of the last batch, or that of the start.
    pub fn position(&self) -> &FeedPosition {
        &self.delivered
    }

    /// Counts the changes after [`Feed::position`], up to [`FEED_LAG_MAX`]. It reads them to do so,
    /// and leaves out the rest of an initial copy. `store` is the feed's own.
    ///
    /// # Errors
    /// As [`Feed::open`], or if the count takes more than 30 seconds.
    pub fn lag<'a>(
        &self,
        store: &'a dyn Watch,
    ) -> impl Future<Output = Result<u64, FeedError>> + Send + use<'a, T> {
        let (source, position) = (self.source.clone(), self.delivered.clone());
        async move { source.lag(store, &position).await }
    }

    #[doc(hidden)]
    pub fn source(&self) -> &FeedSource {
        &self.source
    }

    /// Waits for the next batch: the whole transactions that are waiting, up to
    /// [`FEED_BATCH_CHANGES_MAX`] and [`FEED_BATCH_BYTES_MAX`]. A larger transaction comes alone.
    /// After ten seconds without changes, the batch is a checkpoint if the position has moved. This
    /// method is cancel safe.
    ///
    /// # Errors
    /// Returns the reason why the feed ended. Later calls return the same error.
    pub async fn next(&mut self) -> Result<FeedBatch<T>, FeedError> {
        self.next_up_to(FEED_BATCH_CHANGES_MAX).await
    }

    /// Like [`Feed::next`], with a lower limit of changes.
    #[doc(hidden)]
    pub async fn next_up_to(&mut self, changes_max: usize) -> Result<FeedBatch<T>, FeedError> {
        let parts = self.next_parts(changes_max.min(FEED_BATCH_CHANGES_MAX)).await?;
        let changes = parts.into_iter().flat_map(|part| part.changes).collect();
        Ok(FeedBatch { changes, position: self.delivered.clone() })
    }

    /// Returns the changes of the batches one by one.
    #[doc(hidden)]
    pub fn into_steps(self) -> impl Stream<Item = Result<FeedStep<T>, FeedError>> {
        let batches = stream::try_unfold(self, |mut feed| async move {
            let steps = steps_of(feed.next_parts(FEED_BATCH_CHANGES_MAX).await?);
            Ok::<_, FeedError>(Some((stream::iter(steps.into_iter().map(Ok)), feed)))
        });
        batches.try_flatten()
    }

    /// Returns the transactions of the next batch.
    async fn next_parts(&mut self, changes_max: usize) -> Result<Vec<FeedBatch<T>>, FeedError> {
        if self.ended.is_none() {
            self.ended = self.receive().await.err();
        }
        if let Some(error) = self.ended.as_ref().filter(|_| self.waiting.is_empty()) {
            return Err(error.clone());
        }
        let (mut changes, mut bytes) = (0, 0);
        let fitting = self.waiting.iter().take_while(|part| {
            (changes, bytes) = (changes + part.batch.changes.len(), bytes + part.bytes);
            changes <= changes_max && bytes <= FEED_BATCH_BYTES_MAX
        });
        let count = fitting.count().max(1);
        let parts: Vec<_> = self.waiting.drain(..count).map(|part| part.batch).collect();
        self.delivered = parts[count - 1].position.clone();
        Ok(parts)
    }

    /// Waits until something can be delivered, and adds what has arrived with it.
    async fn receive(&mut self) -> Result<(), FeedError> {
        if !self.waiting.is_empty() {
            return self.gather().await.map(drop);
        }
        // During a copy, most changes are dropped. Delivering the others in small batches would
        // leave a slow consumer behind the watch.
        let is_collecting = |feed: &Self| feed.copy.as_ref().is_some_and(|copy| !copy.has_turn());
        while self.waiting.is_empty() || is_collecting(self) && !self.is_full() {
            let wait = match &mut self.copy {
                Some(copy) if copy.has_turn() => {
                    self.copy_page().await?;
                    continue;
                }
                Some(copy) => copy.patience(),
                None => self.next_checkpoint.saturating_duration_since(runtime::now()),
            };
            let update = runtime::timeout(wait, self.updates.next()).await.ok().transpose()?;
            let is_quiet = update.is_none();
            self.note(update)?;
            let is_drained = is_quiet || self.gather().await?;
            if let Some(copy) = self.copy.as_mut().filter(|_| is_drained) {
                copy.changes_drained(is_quiet);
            }
            if self.waiting.is_empty() && runtime::now() >= self.next_checkpoint {
                self.next_checkpoint = runtime::now() + CHECKPOINT_INTERVAL;
                if self.received != self.delivered {
                    self.push(Vec::new(), 0);
                }
            }
        }
        Ok(())
    }

    /// Takes the updates that have arrived, until a batch is full. Returns whether those were all.
    async fn gather(&mut self) -> Result<bool, FeedError> {
        for _ in 0..FEED_BATCH_CHANGES_MAX {
            if self.is_full() {
                break;
            }
            let Some(update) = poll_immediate(self.updates.next()).await else { return Ok(true) };
            self.note(Some(update?))?;
        }
        Ok(false)
    }

    fn is_full(&self) -> bool {
        let changes: usize = self.waiting.iter().map(|part| part.batch.changes.len()).sum();
        let bytes: usize = self.waiting.iter().map(|part| part.bytes).sum();
        changes >= FEED_BATCH_CHANGES_MAX || bytes >= FEED_BATCH_BYTES_MAX
    }

    /// Follows the watch's position, and keeps the changes of an update.
    fn note(&mut self, update: Option<WatchUpdate>) -> Result<(), FeedError> {
        if let Some(reached) = self.updates.position() {
            self.received.reached = reached;
        }
        let Some(WatchUpdate::Events { events, .. }) = update else { return Ok(()) };
        // The copy will read the other records with their changes.
        let is_copied = |event: &&WatchEvent| {
            self.received.has_copied(event.key()) || !self.source.is_record(event.key())
        };
        let events: Vec<_> = events.iter().filter(is_copied).cloned().collect();
        if self.has_previous {
            self.source.require_previous(&events)?;
        }
        let changes = (self.decode)(&events)?;
        if !changes.is_empty() {
            self.push(changes, events.iter().map(WatchEvent::len_bytes).sum());
        }
        Ok(())
    }

    async fn copy_page(&mut self) -> Result<(), FeedError> {
        let Some(copy) = &mut self.copy else { return Ok(()) };
        let Some(page) = copy.read(&self.source, &self.received).await? else { return Ok(()) };
        let changes = (self.decode)(&page.events)?;
        self.received.uncopied = page.rest;
        if !self.received.is_copying() {
            self.copy = None;
        }
        if !changes.is_empty() || self.copy.is_none() {
            self.push(changes, page.events.iter().map(WatchEvent::len_bytes).sum());
        }
        Ok(())
    }

    fn push(&mut self, changes: Vec<T>, bytes: usize) {
        self.next_checkpoint = runtime::now() + CHECKPOINT_INTERVAL;
        let batch = FeedBatch { changes, position: self.received.clone() };
        self.waiting.push_back(Received { batch, bytes });
    }
}

#[boxed]
async fn start(
    store: &dyn Watch,
    source: &FeedSource,
    options: &FeedOptions,
) -> Result<(WatchStream, FeedPosition), FeedError> {
    let request = WatchRequest::new(source.range.clone()).with_progress();
    let request = WatchRequest { previous: options.previous, ..request };
    match &options.after {
        Some(after) if !after.is_of(store, &source.range) => Err(FeedError::ForeignPosition),
        Some(after) => Ok((store.watch_after(request, &after.reached).await?, after.clone())),
        None => {
            let updates = store.watch(request).await?;
            let unknown = || WatchError::Bug("the store reports no positions".to_owned());
            let reached = updates.position().ok_or_else(unknown)?;
            Ok((updates, FeedPosition::new(store, &source.range, reached)))
        }
    }
}

fn steps_of<T>(parts: Vec<FeedBatch<T>>) -> Vec<FeedStep<T>> {
    let step = |change, position| FeedStep { change, position, ends_batch: false };
    let mut steps = Vec::new();
    for FeedBatch { mut changes, position } in parts {
        let last = step(changes.pop(), Some(position));
        steps.extend(changes.into_iter().map(|change| step(Some(change), None)).chain([last]));
    }
    if let Some(last) = steps.last_mut() {
        last.ends_batch = true;
    }
    steps
}

impl<T> fmt::Debug for Feed<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Feed").field("position", &self.delivered).finish_non_exhaustive()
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

    #[tokio::test(start_paused = true)]
    #[ignore = "slow; `cargo xtask test --full` runs it"]
    async fn a_slow_consumer_completes_its_copy_beside_a_writer() {
        let store = std::sync::Arc::new(MemoryStore::new());
        let set = |n: usize| store.set(Key::new(format!("{n:04}")).unwrap(), Value::default());
        for n in 0..4 * FEED_BATCH_CHANGES_MAX {
            set(n).await.unwrap();
        }
        let (database, options) = (Database::new(store.clone()), FeedOptions::new().initial(true));
        let mut feed =
            Feed::open_with(&database, &*store, KeyRange::all(), &options).await.unwrap();
        for _ in 0..10 {
            feed.next().await.unwrap();
            runtime::sleep(Duration::from_secs(3)).await;
            for n in std::iter::once(0).chain([9_999; 600]) {
                set(n).await.unwrap();
            }
        }
        assert!(!feed.position().is_copying());
    }
}
