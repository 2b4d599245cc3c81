//! Streams of changes.

use std::collections::VecDeque;
use std::fmt;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};

use aspen_core::{ErrorKind, KeyRange, WatchChange, WatchEvent};
use aspen_layers::feed::{Feed, FeedBatch, FeedOptions, FeedPosition, FeedSource, FeedStep};
use bytes::Bytes;
use futures_util::{Stream, StreamExt, TryStreamExt};

use crate::bounds::prefix_range;
use crate::keys::to_key;
use crate::scan::{AsBytes, Decoder};
use crate::{Aspen, Error, Items, Result, Scan, Snapshot};

/// A change of one key.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Change<K, V> {
    pub(crate) key: K,
    pub(crate) value: Option<V>,
    pub(crate) previous: Result<Option<V>, String>,
}

impl<K, V> Change<K, V> {
    /// Returns the key.
    pub fn key(&self) -> &K {
        &self.key
    }

    /// Returns the new value, or `None` if the key was deleted or has expired.
    pub fn value(&self) -> Option<&V> {
        self.value.as_ref()
    }

    /// Returns the value before the change, if [`FeedOptions::previous`] asked for it and the key
    /// existed, and if it can be decoded; see [`Change::previous_error`].
    pub fn previous(&self) -> Option<&V> {
        self.previous.as_ref().ok()?.as_ref()
    }

    /// Returns why the previous value cannot be decoded, as after a migration to another type. The
    /// watch reports that as an error first, and then delivers this change.
    pub fn previous_error(&self) -> Option<&str> {
        self.previous.as_ref().err().map(String::as_str)
    }

    /// Returns the key and the new value.
    pub fn into_parts(self) -> (K, Option<V>) {
        (self.key, self.value)
    }
}

type Step<K, V> = FeedStep<Result<Change<K, V>>>;

/// An endless stream of changes.
///
/// Each change arrives exactly once, and the changes of a key arrive in order, also across
/// reconnects, failovers and resizes. The watch fails if it falls further behind than history is
/// kept, five minutes by default; start again with [`Aspen::snapshot_and_watch`] then.
#[must_use = "changes are only delivered while the stream is polled"]
pub struct Watch<K, V> {
    steps: Items<Step<K, V>>,
    /// The rest of a batch after an undecodable change.
    kept: VecDeque<Step<K, V>>,
    position: FeedPosition,
    source: FeedSource,
    db: Aspen,
}

/// Nothing in it is pinned.
impl<K, V> Unpin for Watch<K, V> {}

impl<K: 'static, V: 'static> Watch<K, V> {
    pub(crate) async fn start(
        db: &Aspen,
        range: KeyRange,
        options: &FeedOptions,
        decoder: Arc<dyn Decoder<K, V>>,
    ) -> Result<Self> {
        let range = db.clamp(range)?;
        let feed = Feed::open_with(db.if_open()?.database(), db.client(), range, options).await?;
        Ok(Self::new(db, feed, move |event| decode(&*decoder, event)))
    }

    pub(crate) async fn after_snapshot(
        db: &Aspen,
        range: KeyRange,
        decoder: Arc<dyn Decoder<K, V>>,
    ) -> Result<(Scan<K, V>, Self)> {
        let range = db.clamp(range)?;
        let snapshot = db.if_open()?.database().snapshot_of(&range).await?;
        let after = FeedPosition::new(db.client(), &range, snapshot.position().clone());
        let changes = Self::start(db, range.clone(), &resuming(&after), decoder.clone()).await?;
        let snapshot = Snapshot { state: snapshot, db: db.clone() };
        Ok((Scan::new(snapshot.source(), Ok(range), decoder), changes))
    }

    pub(crate) fn new<T: Send + 'static>(
        db: &Aspen,
        feed: Feed<T>,
        decode: impl Fn(T) -> Result<Change<K, V>> + Send + 'static,
    ) -> Self {
        let (position, source) = (feed.position().clone(), feed.source().clone());
        let steps = feed.into_steps().err_into().map_ok(move |step| {
            let FeedStep { change, position, ends_batch } = step;
            FeedStep { change: change.map(&decode), position, ends_batch }
        });
        let (steps, kept) = (Items::new(db, steps), VecDeque::new());
        Self { steps, kept, position, source, db: db.clone() }
    }
}

pub(crate) fn resuming(position: &FeedPosition) -> FeedOptions {
    FeedOptions::new().after(Some(position))
}

fn decode<K, V>(decoder: &dyn Decoder<K, V>, event: WatchEvent) -> Result<Change<K, V>> {
    let key = decoder.key(event.key())?;
    let value = match event.change {
        WatchChange::Put(entry) => Some(decoder.value(&entry.key, entry.value)?),
        WatchChange::Delete { .. } => None,
    };
    let previous = event.previous.map(|entry| decoder.value(&entry.key, entry.value));
    Ok(Change { key, value, previous: previous.transpose().map_err(|error| error.to_string()) })
}

impl<K: 'static, V: 'static> Watch<K, V> {
    /// Waits for the next change. Returns `None` only after an error has ended the watch.
    /// Cancelling the future loses no change.
    pub async fn try_next(&mut self) -> Result<Option<Change<K, V>>> {
        self.next().await.transpose()
    }

    /// Waits for changes, and returns the whole transactions that are waiting: up to 256 changes or
    /// 512 KiB, or one larger transaction. A quiet watch returns a checkpoint without changes at
    /// most every ten seconds. Cancelling the future loses no change.
    ///
    /// # Errors
    /// A change that cannot be decoded is reported and skipped, after the transactions before it.
    /// The next call continues with the others. All other errors end the watch.
    pub async fn next_batch(&mut self) -> Result<FeedBatch<Change<K, V>>> {
        // Only the first step of a batch waits.
        while !self.kept.back().is_some_and(|step| step.ends_batch) {
            let ended = || Error::invalid("an earlier error has ended the watch");
            let step = self.steps.try_next().await?.ok_or_else(ended)?;
            self.keep(step);
        }
        let failed = self.kept.iter().position(|step| matches!(step.change, Some(Err(_))));
        let mut decoded = self.kept.range(..failed.unwrap_or(self.kept.len()));
        let Some(end) = decoded.rposition(|step| step.position.is_some()) else {
            let error = failed.and_then(|at| self.kept[at].change.take()?.err());
            return Err(error.unwrap_or_else(|| Error::new(ErrorKind::Bug, "a batch has no end")));
        };
        let mut changes = Vec::new();
        for step in self.kept.drain(..=end) {
            changes.extend(step.change.transpose()?);
            self.position = step.position.unwrap_or_else(|| self.position.clone());
        }
        Ok(FeedBatch { changes, position: self.position.clone() })
    }

    /// Counts the changes after [`Watch::position`], up to 100,000. It reads them to do so, and
    /// leaves out the rest of an initial copy.
    pub fn lag(&self) -> impl Future<Output = Result<u64>> + Send + use<K, V> {
        let (db, source, position) = (self.db.clone(), self.source.clone(), self.position.clone());
        async move { Ok(source.lag(db.if_open()?.client(), &position).await?) }
    }

    #[doc(hidden)]
    pub fn into_steps(self) -> (FeedSource, Items<Step<K, V>>) {
        debug_assert!(self.kept.is_empty());
        (self.source, self.steps)
    }

    /// Returns the position after the last transaction that was delivered completely. A watch that
    /// resumes there repeats the delivered part of the next one.
    pub fn position(&self) -> &FeedPosition {
        &self.position
    }
}

impl<K, V> Watch<K, V> {
    /// Queues a step, after an error if it would otherwise look like the creation of its key.
    fn keep(&mut self, step: Step<K, V>) {
        if let Some(problem) = step.change.iter().flatten().find_map(Change::previous_error) {
            let error =
                Error::invalid(format!("the next change lacks its previous value: {problem}"));
            self.kept.push_back(FeedStep {
                change: Some(Err(error)),
                position: None,
                ends_batch: false,
            });
        }
        self.kept.push_back(step);
    }
}

impl<K, V> Stream for Watch<K, V> {
    type Item = Result<Change<K, V>>;

    fn poll_next(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        loop {
            let Some(FeedStep { change, position, .. }) = self.kept.pop_front() else {
                let Some(step) = ready!(self.steps.poll_next_unpin(context)?) else {
                    return Poll::Ready(None);
                };
                self.keep(step);
                continue;
            };
            if let Some(position) = position {
                self.position = position;
            }
            if change.is_some() {
                return Poll::Ready(change);
            }
        }
    }
}

impl<K, V> fmt::Debug for Watch<K, V> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Watch").finish_non_exhaustive()
    }
}

impl Aspen {
    /// Watches the keys that start with a prefix. It delivers every change after this call returns.
    #[doc(alias = "subscribe")]
    pub async fn watch(&self, prefix: impl AsRef<[u8]>) -> Result<Watch<Bytes, Bytes>> {
        self.watch_with(prefix, &FeedOptions::new()).await
    }

    /// Watches a prefix with options, such as an initial copy or previous values.
    ///
    /// # Errors
    /// As [`Aspen::watch_after`].
    pub async fn watch_with(
        &self,
        prefix: impl AsRef<[u8]>,
        options: &FeedOptions,
    ) -> Result<Watch<Bytes, Bytes>> {
        Watch::start(self, prefix_range(prefix), options, Arc::new(AsBytes)).await
    }

    /// Resumes a watch of the same prefix after its [`Watch::position`], in any process.
    ///
    /// # Errors
    /// This call or the watch fails with [`crate::Conflict::HistoryExpired`] if the position is
    /// older than the history, or is from another cluster or prefix.
    pub async fn watch_after(
        &self,
        prefix: impl AsRef<[u8]>,
        position: &FeedPosition,
    ) -> Result<Watch<Bytes, Bytes>> {
        self.watch_with(prefix, &resuming(position)).await
    }

    /// Watches exactly one key.
    pub async fn watch_key(&self, key: impl AsRef<[u8]>) -> Result<Watch<Bytes, Bytes>> {
        Watch::start(self, KeyRange::single(&to_key(key)?), &FeedOptions::new(), Arc::new(AsBytes))
            .await
    }

    /// Resumes a watch of one key; see [`Aspen::watch_after`].
    pub async fn watch_key_after(
        &self,
        key: impl AsRef<[u8]>,
        position: &FeedPosition,
    ) -> Result<Watch<Bytes, Bytes>> {
        Watch::start(self, KeyRange::single(&to_key(key)?), &resuming(position), Arc::new(AsBytes))
            .await
    }

    /// Returns the current keys under a prefix, and every change after that state, with no gap or
    /// overlap. Use it to keep a cache. Both expire with the history, so use
    /// [`FeedOptions::initial`] for a long copy.
    ///
    /// ```
    /// use std::collections::BTreeMap;
    ///
    /// # #[tokio::main]
    /// # async fn main() -> aspen_db::Result<()> {
    /// # let db = aspen_db::Aspen::memory().await?;
    /// let (current, mut changes) = db.snapshot_and_watch("config/").await?;
    /// let mut cache = BTreeMap::from_iter(current.all().await?);
    /// # db.put("config/a", "1").await?;
    /// while let Some(change) = changes.try_next().await? {
    ///     match change.into_parts() {
    ///         (key, Some(value)) => cache.insert(key, value),
    ///         (key, None) => cache.remove(&key),
    ///     };
    /// #   break;
    /// }
    /// # assert_eq!(cache.len(), 1);
    /// # Ok(())
    /// # }
    /// ```
    pub async fn snapshot_and_watch(
        &self,
        prefix: impl AsRef<[u8]>,
    ) -> Result<(Scan<Bytes, Bytes>, Watch<Bytes, Bytes>)> {
        Watch::after_snapshot(self, prefix_range(prefix), Arc::new(AsBytes)).await
    }
}
