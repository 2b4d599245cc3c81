//! Streams of changes.

use std::fmt;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};

use aspen_core::{
    KeyRange, Watch as _, WatchChange, WatchEvent, WatchRequest, WatchStream, WatchUpdate,
};
use bytes::Bytes;
use futures_util::{Stream, StreamExt, TryStreamExt, stream};

use crate::bounds::prefix_range;
use crate::keys::to_key;
use crate::scan::{AsBytes, Decoder};
use crate::{Aspen, Error, Items, Result, Scan, Snapshot};

/// A change of one key.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Change<K, V> {
    key: K,
    value: Option<V>,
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
pub struct Watch<K, V>(Items<Change<K, V>>);

impl<K: 'static, V: 'static> Watch<K, V> {
    pub(crate) async fn start(
        db: &Aspen,
        range: KeyRange,
        decoder: Arc<dyn Decoder<K, V>>,
    ) -> Result<Self> {
        Ok(Self::new(db, db.if_open()?.client().watch(WatchRequest::new(range)).await?, decoder))
    }

    pub(crate) async fn after_snapshot(
        db: &Aspen,
        range: KeyRange,
        decoder: Arc<dyn Decoder<K, V>>,
    ) -> Result<(Scan<K, V>, Self)> {
        let snapshot = db.if_open()?.database().snapshot_of(&range).await?;
        let request = WatchRequest::new(range.clone());
        let changes = db.client().watch_after(request, snapshot.position()).await?;
        let snapshot = Snapshot { state: snapshot, db: db.clone() };
        let scan = Scan::new(snapshot.source(), Ok(range), decoder.clone());
        Ok((scan, Self::new(db, changes, decoder)))
    }

    fn new(db: &Aspen, changes: WatchStream, decoder: Arc<dyn Decoder<K, V>>) -> Self {
        let updates = stream::try_unfold(changes, |mut changes| async move {
            let events = match changes.next().await? {
                WatchUpdate::Events { events, .. } => events,
                WatchUpdate::Progress { .. } | WatchUpdate::Lagging { .. } => Default::default(),
            };
            Ok::<_, Error>(Some((stream::iter(events).map(Ok), changes)))
        });
        let events = updates.try_flatten();
        Self(Items::new(db, events.map(move |event: Result<_>| decode(&*decoder, event?))))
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
        self.0.try_next().await
    }
}

impl<K, V> Stream for Watch<K, V> {
    type Item = Result<Change<K, V>>;

    fn poll_next(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        self.0.poll_next_unpin(context)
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
        Watch::start(self, prefix_range(prefix), Arc::new(AsBytes)).await
    }

    /// Watches exactly one key.
    pub async fn watch_key(&self, key: impl AsRef<[u8]>) -> Result<Watch<Bytes, Bytes>> {
        Watch::start(self, KeyRange::single(&to_key(key)?), Arc::new(AsBytes)).await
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
