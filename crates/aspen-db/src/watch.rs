//! Streams of changes.

use std::fmt;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};

use aspen_core::{KeyRange, WatchChange, WatchEvent};
use aspen_layers::feed::{Feed, FeedBatch, FeedPosition};
use bytes::Bytes;
use futures_util::{Stream, StreamExt, TryStreamExt, stream};

use crate::bounds::prefix_range;
use crate::keys::to_key;
use crate::scan::{AsBytes, Decoder};
use crate::{Aspen, Error, Items, Result, Scan, Snapshot};

/// A change of one key.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Change<K, V> {
    pub(crate) key: K,
    pub(crate) value: Option<V>,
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

    /// Returns the key and the new value.
    pub fn into_parts(self) -> (K, Option<V>) {
        (self.key, self.value)
    }
}

/// An endless stream of changes.
///
/// Each change arrives exactly once, and the changes of a key arrive in order, also across
/// reconnects, failovers and resizes. The watch fails if it falls further behind than history is
/// kept, five minutes by default; start again with [`Aspen::snapshot_and_watch`] then.
#[must_use = "changes are only delivered while the stream is polled"]
pub struct Watch<K, V> {
    steps: Items<WatchStep<Result<Change<K, V>>>>,
    position: FeedPosition,
}

/// A change or a checkpoint, with the position after it if it ends a batch.
type WatchStep<T> = (Option<T>, Option<FeedPosition>);

fn steps_of<T>(mut batch: FeedBatch<T>) -> impl Iterator<Item = WatchStep<T>> {
    let last = (batch.changes.pop(), Some(batch.position));
    batch.changes.into_iter().map(|change| (Some(change), None)).chain([last])
}

impl<K: 'static, V: 'static> Watch<K, V> {
    pub(crate) async fn start(
        db: &Aspen,
        range: KeyRange,
        after: Option<&FeedPosition>,
        decoder: Arc<dyn Decoder<K, V>>,
    ) -> Result<Self> {
        let feed = Feed::open(db.if_open()?.client(), range, after).await?;
        Ok(Self::new(db, feed, move |event| decode(&*decoder, event)))
    }

    pub(crate) async fn after_snapshot(
        db: &Aspen,
        range: KeyRange,
        decoder: Arc<dyn Decoder<K, V>>,
    ) -> Result<(Scan<K, V>, Self)> {
        let snapshot = db.if_open()?.database().snapshot_of(&range).await?;
        let after = FeedPosition::new(db.client(), &range, snapshot.position().clone());
        let changes = Self::start(db, range.clone(), Some(&after), decoder.clone()).await?;
        let snapshot = Snapshot { state: snapshot, db: db.clone() };
        Ok((Scan::new(snapshot.source(), Ok(range), decoder), changes))
    }

    pub(crate) fn new<T: Send + 'static>(
        db: &Aspen,
        feed: Feed<T>,
        decode: impl Fn(T) -> Result<Change<K, V>> + Send + 'static,
    ) -> Self {
        let position = feed.position().clone();
        let batches = stream::try_unfold(feed, |mut feed| async move {
            let steps = stream::iter(steps_of(feed.next().await?));
            Ok::<_, Error>(Some((steps.map(Ok::<_, Error>), feed)))
        });
        let steps = batches.try_flatten().map_ok(move |(change, end)| (change.map(&decode), end));
        Self { steps: Items::new(db, steps), position }
    }
}

fn decode<K, V>(decoder: &dyn Decoder<K, V>, event: WatchEvent) -> Result<Change<K, V>> {
    let key = decoder.key(event.key())?;
    let value = match event.change {
        WatchChange::Put(entry) => Some(decoder.value(&entry.key, entry.value)?),
        WatchChange::Delete { .. } => None,
    };
    Ok(Change { key, value })
}

impl<K: 'static, V: 'static> Watch<K, V> {
    /// Waits for the next change. Returns `None` only after an error has ended the watch.
    /// Cancelling the future loses no change.
    pub async fn try_next(&mut self) -> Result<Option<Change<K, V>>> {
        self.next().await.transpose()
    }

    /// Waits for the changes of the next transaction, or of several whole ones. A quiet watch
    /// returns a checkpoint without changes at most every ten seconds. Cancelling the future loses
    /// no change.
    ///
    /// # Errors
    /// If a change cannot be decoded, its whole batch is dropped. Other errors end the watch.
    pub async fn next_batch(&mut self) -> Result<FeedBatch<Change<K, V>>> {
        let mut changes = Vec::new();
        // Only the first step of a batch waits.
        while let Some((change, end)) = self.steps.try_next().await? {
            changes.extend(change);
            if let Some(position) = end {
                let changes = changes.into_iter().collect::<Result<_>>()?;
                self.position = position.clone();
                return Ok(FeedBatch { changes, position });
            }
        }
        Err(Error::invalid("an earlier error has ended the watch"))
    }

    /// Returns the position after the last transaction that was delivered completely. A watch that
    /// resumes there repeats the delivered part of the next one.
    pub fn position(&self) -> &FeedPosition {
        &self.position
    }
}

impl<K, V> Stream for Watch<K, V> {
    type Item = Result<Change<K, V>>;

    fn poll_next(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        while let Some((change, end)) = ready!(self.steps.poll_next_unpin(context)?) {
            if let Some(position) = end {
                self.position = position;
            }
            if change.is_some() {
                return Poll::Ready(change);
            }
        }
        Poll::Ready(None)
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
        Watch::start(self, prefix_range(prefix), None, Arc::new(AsBytes)).await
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
        Watch::start(self, prefix_range(prefix), Some(position), Arc::new(AsBytes)).await
    }

    /// Watches exactly one key.
    pub async fn watch_key(&self, key: impl AsRef<[u8]>) -> Result<Watch<Bytes, Bytes>> {
        Watch::start(self, KeyRange::single(&to_key(key)?), None, Arc::new(AsBytes)).await
    }

    /// Resumes a watch of one key; see [`Aspen::watch_after`].
    pub async fn watch_key_after(
        &self,
        key: impl AsRef<[u8]>,
        position: &FeedPosition,
    ) -> Result<Watch<Bytes, Bytes>> {
        Watch::start(self, KeyRange::single(&to_key(key)?), Some(position), Arc::new(AsBytes)).await
    }

    /// Returns the current keys under a prefix, and every change after that state, with no gap or
    /// overlap. Use it to keep a cache.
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
