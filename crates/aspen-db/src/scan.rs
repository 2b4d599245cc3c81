//! Streams of query results.

use std::fmt;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};

use aspen_core::{Key, KeyRange, Value};
use aspen_txn::RangeQuery;
use bytes::Bytes;
use futures_util::stream::{self, BoxStream};
use futures_util::{Stream, StreamExt, TryStreamExt, future};

use crate::{Aspen, Error, Result, Snapshot};

/// A stream of results, which are read page by page as it is polled.
#[must_use = "nothing is read until the stream is polled"]
pub struct Items<T> {
    stream: BoxStream<'static, Result<T>>,
    /// Keeps an embedded node running.
    _db: Aspen,
}

impl<T: 'static> Items<T> {
    pub(crate) fn new(db: &Aspen, stream: impl Stream<Item = Result<T>> + Send + 'static) -> Self {
        let stream = match db.unless_closed() {
            Ok(_) => stream.fuse().boxed(),
            Err(closed) => stream::iter([closed]).map(Err).boxed(),
        };
        Self { stream, _db: db.clone() }
    }

    /// For results of the latest state, which a transaction's closure must not ask for.
    pub(crate) fn latest(
        db: &Aspen,
        stream: impl Stream<Item = Result<T>> + Send + 'static,
    ) -> Self {
        match db.refuse_in_transaction() {
            Ok(()) => Self::new(db, stream),
            Err(refusal) => Self::new(db, stream::iter([refusal]).map(Err)),
        }
    }

    /// Returns the next result, or `None` after the last one.
    pub async fn try_next(&mut self) -> Result<Option<T>> {
        self.stream.try_next().await
    }

    /// Collects the remaining results.
    pub async fn all(self) -> Result<Vec<T>> {
        self.try_collect().await
    }
}

impl<T> Stream for Items<T> {
    type Item = Result<T>;

    fn poll_next(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        self.stream.poll_next_unpin(context)
    }
}

impl<T> fmt::Debug for Items<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Items").finish_non_exhaustive()
    }
}

/// The state that a scan reads.
#[derive(Clone)]
pub(crate) enum Source {
    Latest(Aspen),
    Snapshot(Snapshot),
    Transaction(aspen_txn::Transaction),
}

impl Source {
    fn read(&self, query: RangeQuery) -> Result<BoxStream<'static, Result<(Key, Value)>>> {
        let entries = match self {
            Self::Transaction(tx) => return Ok(tx.stream(query).err_into().boxed()),
            Self::Snapshot(snapshot) => snapshot.if_open()?.stream(query),
            Self::Latest(db) => db.if_open()?.database().scan(query),
        };
        Ok(entries.map_ok(|entry| (entry.key, entry.value)).err_into().boxed())
    }
}

/// Converts stored keys and values to the types that a caller sees.
pub(crate) trait Decoder<K, V>: Send + Sync {
    fn key(&self, key: &Key) -> Result<K>;
    fn value(&self, key: &Key, value: Value) -> Result<V>;
}

pub(crate) struct AsBytes;

impl Decoder<Bytes, Bytes> for AsBytes {
    fn key(&self, key: &Key) -> Result<Bytes> {
        Ok(key.clone().into_bytes())
    }

    fn value(&self, _: &Key, value: Value) -> Result<Bytes> {
        Ok(value.into_bytes())
    }
}

/// A stream of keys and values in key order, which is read page by page.
///
/// Outside a [`Transaction`](crate::Transaction), all pages show one consistent state, which stays
/// readable for as long as history is kept, five minutes by default.
///
/// ```
/// # #[tokio::main]
/// # async fn main() -> aspen_db::Result<()> {
/// # let db = aspen_db::Aspen::memory().await?;
/// db.put("jobs/1", "build").await?;
/// db.put("jobs/2", "test").await?;
///
/// let mut jobs = db.prefix("jobs/");
/// while let Some((key, value)) = jobs.try_next().await? {
///     println!("{key:?} = {value:?}");
/// }
/// let last = db.prefix("jobs/").reverse().limit(1).all().await?;
/// assert_eq!(last[0].1, "test");
/// # Ok(())
/// # }
/// ```
#[must_use = "nothing is read until the stream is polled"]
pub struct Scan<K, V> {
    source: Source,
    /// An error in the bounds is returned when the stream is polled.
    range: Option<Result<KeyRange>>,
    /// Ranges of numbers that the bounds cannot be compared with, and so must be empty.
    other_numbers: Vec<KeyRange>,
    decoder: Arc<dyn Decoder<K, V>>,
    is_reversed: bool,
    limit: Option<u64>,
    entries: BoxStream<'static, Result<(Key, Value)>>,
}

impl Scan<Bytes, Bytes> {
    pub(crate) fn bytes(source: Source, range: Result<KeyRange>) -> Self {
        Self::new(source, range, Arc::new(AsBytes))
    }
}

impl<K, V> Scan<K, V> {
    pub(crate) fn new(
        source: Source,
        range: Result<KeyRange>,
        decoder: Arc<dyn Decoder<K, V>>,
    ) -> Self {
        let (range, entries, other_numbers) = (Some(range), stream::empty().boxed(), Vec::new());
        Self { source, range, other_numbers, decoder, is_reversed: false, limit: None, entries }
    }

    pub(crate) fn unless_numbers_in(mut self, mut ranges: Vec<KeyRange>) -> Self {
        ranges.dedup();
        self.other_numbers = ranges;
        self
    }

    /// Reads from the last key to the first. Call it before the first read.
    pub fn reverse(self) -> Self {
        Self { is_reversed: true, ..self }.unread()
    }

    /// Returns at most `limit` entries. Call it before the first read.
    pub fn limit(self, limit: u64) -> Self {
        Self { limit: Some(limit), ..self }.unread()
    }

    /// Returns the next entry, or `None` after the last one.
    pub async fn try_next(&mut self) -> Result<Option<(K, V)>> {
        self.next().await.transpose()
    }

    /// Collects the remaining entries.
    pub async fn all(self) -> Result<Vec<(K, V)>> {
        self.try_collect().await
    }

    fn unread(mut self) -> Self {
        let message = "call `reverse` and `limit` before reading from the scan";
        self.range.get_or_insert_with(|| Err(Error::invalid(message)));
        self
    }

    fn start(&self, range: Result<KeyRange>) -> BoxStream<'static, Result<(Key, Value)>> {
        let mut entries = self.read(range);
        if self.other_numbers.is_empty() {
            return entries;
        }
        let first = |range: &KeyRange| self.source.read(RangeQuery::new(range.clone()).limit(1));
        let mut others =
            stream::iter(Vec::from_iter(self.other_numbers.iter().map(first))).try_flatten();
        let checked = async move {
            // Together, so that they share a round trip.
            let (other, first) = future::try_join(others.try_next(), entries.try_next()).await?;
            let problem = "integer and float keys sort apart, and this table has keys of another type than a bound; give all keys and bounds one type";
            other.is_none().ok_or_else(|| Error::invalid(problem))?;
            Ok::<_, Error>(stream::iter(first.map(Ok)).chain(entries))
        };
        stream::once(checked).try_flatten().fuse().boxed()
    }

    fn read(&self, range: Result<KeyRange>) -> BoxStream<'static, Result<(Key, Value)>> {
        let range = match range {
            Ok(range) if range.is_empty() || self.limit == Some(0) => {
                return stream::empty().boxed();
            }
            Ok(range) => range,
            Err(error) => return stream::iter([Err(error)]).boxed(),
        };
        let query = RangeQuery::new(range);
        let query = if self.is_reversed { query.reverse() } else { query };
        let query = self.limit.into_iter().fold(query, RangeQuery::limit);
        stream::iter([self.source.read(query)]).try_flatten().fuse().boxed()
    }
}

impl<K, V> Stream for Scan<K, V> {
    type Item = Result<(K, V)>;

    fn poll_next(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        if let Some(range) = self.range.take() {
            self.entries = self.start(range);
        }
        let entry = std::task::ready!(self.entries.poll_next_unpin(context));
        let decode = |(key, value)| Ok((self.decoder.key(&key)?, self.decoder.value(&key, value)?));
        Poll::Ready(entry.map(|entry| entry.and_then(decode)))
    }
}

impl<K, V> fmt::Debug for Scan<K, V> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Scan").finish_non_exhaustive()
    }
}
