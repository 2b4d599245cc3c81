//! Plans a query with the metadata that its handle last saw, and checks that in its first request.
//!
//! Invariant: no result or error that depends on a guess is returned before the guess has been
//! compared with the state that the query reads. If it was wrong, the query runs again without.

use std::collections::BTreeMap;
use std::sync::Arc;

use aspen_core::runtime::{self, boxed};
use aspen_core::{GATHER_SCANS_MAX, GatherRequest, GatherScan, Key, KeyRange, Value};
use aspen_txn::{RangeQuery, TransactionError};
use parking_lot::Mutex;
use tokio::sync::OnceCell;

use super::collection::CollectionInner;
use super::{Codec, Reader};

/// The values that a handle last found at the few keys of its metadata.
#[derive(Default)]
pub(crate) struct SeenMetadata(Mutex<BTreeMap<Key, Option<Value>>>);

/// The reads of one query.
#[derive(Clone)]
pub struct GuessingReads {
    /// The source of all reads.
    pub(super) reader: Arc<Reader>,
    check: Arc<GuessCheck>,
}

struct GuessCheck {
    /// Whether it is checked for conflicts does not depend on the read that happens to be first.
    reader: Arc<Reader>,
    within: KeyRange,
    guesses: Mutex<Guesses>,
    /// Whether they were right.
    verdict: OnceCell<Result<bool, TransactionError>>,
}

#[derive(Clone, Default)]
struct Guesses {
    keys: Vec<Key>,
    values: Vec<Option<Value>>,
    empty: Vec<KeyRange>,
    is_closed: bool,
}

impl<C: Codec> CollectionInner<C> {
    /// Runs a query, which must make its first read before it returns.
    pub(crate) async fn with_guesses<T, E, F>(
        &self,
        reader: Reader,
        query: impl Fn(Reader) -> F,
    ) -> Result<T, E>
    where
        F: Future<Output = Result<T, E>>,
        E: From<TransactionError>,
    {
        if matches!(reader, Reader::Guessing(_)) || !self.is_in_one_shard() {
            return query(reader).await;
        }
        let reads = GuessingReads::new(reader.frozen().await, self.range.clone());
        let result = query(Reader::Guessing(reads.clone())).await;
        if reads.check.verdict(&mut None).await? {
            return result;
        }
        query(Reader::clone(&reads.reader)).await
    }

    /// Reads keys of the metadata, or guesses that they are as this handle last saw them.
    pub(crate) async fn metadata(
        &self,
        reader: &Reader,
        keys: &[Key],
    ) -> Result<Vec<Option<Value>>, TransactionError> {
        if let Reader::Guessing(reads) = reader
            && let Some(values) = reads.guess_values(keys, &self.seen)
        {
            return Ok(values);
        }
        let values = reader.get_many(keys).await?;
        self.seen.0.lock().extend(keys.iter().cloned().zip(values.iter().cloned()));
        Ok(values)
    }
}

impl GuessingReads {
    fn new(reader: Reader, within: KeyRange) -> Self {
        let (reader, guesses, verdict) = (Arc::new(reader), Mutex::default(), OnceCell::new());
        let check = Arc::new(GuessCheck { reader: reader.clone(), within, guesses, verdict });
        Self { reader, check }
    }

    pub(super) fn without_conflicts(&self) -> Self {
        Self { reader: Arc::new(self.reader.without_conflicts()), check: self.check.clone() }
    }

    fn guess_values(&self, keys: &[Key], seen: &SeenMetadata) -> Option<Vec<Option<Value>>> {
        let (mut guesses, seen) = (self.check.guesses.lock(), seen.0.lock());
        let may_guess =
            |key: &Key| !guesses.is_closed && self.check.within.contains(key.as_bytes());
        let value = |key| seen.get(key).filter(|_| may_guess(key)).cloned();
        let values: Vec<_> = keys.iter().map(value).collect::<Option<_>>()?;
        guesses.keys.extend_from_slice(keys);
        guesses.values.extend_from_slice(&values);
        Some(values)
    }

    /// Guesses that ranges are empty. Returns false if the caller has to read them instead.
    pub(crate) fn guess_empty(&self, ranges: Vec<KeyRange>) -> bool {
        let mut guesses = self.check.guesses.lock();
        let may_guess = !guesses.is_closed && guesses.empty.len() + ranges.len() < GATHER_SCANS_MAX;
        guesses.empty.extend(ranges.into_iter().filter(|_| may_guess));
        may_guess
    }

    /// Returns the reader, unless a guess was wrong. The first call adds `ahead` to its request,
    /// and takes it.
    pub(super) async fn checked(
        &self,
        ahead: &mut Option<(Vec<Key>, Vec<GatherScan>)>,
    ) -> Result<&Reader, TransactionError> {
        // No caller sees this error.
        self.check.verdict(ahead).await?.then_some(&*self.reader).ok_or(TransactionError::Finished)
    }

    /// Returns the keys that the first request may include, or `None` if that has been made.
    pub(super) fn ahead(&self, keys: &[Key]) -> Option<(Vec<Key>, Vec<GatherScan>)> {
        let keys = keys.iter().filter(|key| self.check.within.contains(key.as_bytes()));
        (!self.check.verdict.initialized())
            .then(|| (keys.take(1_000).cloned().collect(), Vec::new()))
    }
}

impl GuessCheck {
    async fn verdict(
        &self,
        ahead: &mut Option<(Vec<Key>, Vec<GatherScan>)>,
    ) -> Result<bool, TransactionError> {
        self.verdict.get_or_init(|| self.check(ahead.take().unwrap_or_default())).await.clone()
    }

    #[boxed]
    async fn check(&self, ahead: (Vec<Key>, Vec<GatherScan>)) -> Result<bool, TransactionError> {
        let Guesses { keys, values, empty, .. } = {
            let mut guesses = self.guesses.lock();
            guesses.is_closed = true;
            guesses.clone()
        };
        let probes = empty.iter().map(|range| GatherScan::new(range.clone(), 1));
        let request = GatherRequest {
            within: self.within.clone(),
            keys: [&keys[..], &ahead.0].concat(),
            scans: probes.chain(ahead.1).collect(),
        };
        if !(request.keys.is_empty() && request.scans.is_empty()) {
            self.reader.gather(request).await?;
        }
        if self.reader.get_many(&keys).await? != values && !runtime::planted("metadata-not-checked")
        {
            return Ok(false);
        }
        for range in empty {
            if !self.reader.page(RangeQuery::new(range).page(1)).await?.entries.is_empty() {
                return Ok(false);
            }
        }
        Ok(true)
    }
}
