//! Calls that overlap in one transaction.
//!
//! Invariant: they behave as if they had run in some order. Calls read concurrently, so that they
//! share round trips. A call's first write, or else its end, takes the transaction's one *turn* and
//! checks that nothing it has read was written meanwhile. If either fails, the call has written
//! nothing. It then runs again, on the stored values that it already has. So no such call has the
//! turn while it reads, and one that nobody polls blocks nobody.

use std::collections::BTreeMap;
use std::sync::Arc;

use aspen_core::{InvalidRequest, Key, KeyRange, KeyValue, Span};
use parking_lot::Mutex;

use crate::write_turn::TakenTurn;
use crate::{Transaction, TransactionError};

/// The writes since the oldest unfinished call began, each with its number.
#[derive(Debug, Default)]
pub(crate) struct RecentWrites {
    unfinished_calls: usize,
    last: u64,
    keys: BTreeMap<Key, u64>,
    ranges: Vec<(KeyRange, u64)>,
}

impl RecentWrites {
    /// Records a write, unless no other call could have read what it changes.
    pub(crate) fn add(&mut self, span: Span, writer: Option<&Call>) {
        if self.unfinished_calls > usize::from(writer.is_some_and(|call| call.is_repeatable)) {
            self.last += 1;
            match span {
                Span::Key(key) => drop(self.keys.insert(key, self.last)),
                Span::Range(range) => self.ranges.push((range, self.last)),
            }
        }
    }

    fn have_changed(&self, call: &CallState) -> bool {
        let is_later = |number: &u64| *number > call.began;
        let is_read = |cleared: &KeyRange| {
            call.keys.iter().any(|key| cleared.contains(key.as_bytes()))
                || call.ranges.iter().any(|range| range.overlaps(cleared))
        };
        let in_range = |range: &KeyRange| self.keys.range::<[u8], _>(range.bounds());
        self.last > call.began
            && (call.keys.iter().filter_map(|key| self.keys.get(key)).any(is_later)
                || call.ranges.iter().flat_map(in_range).any(|(_, number)| is_later(number))
                || self.ranges.iter().any(|(range, number)| is_later(number) && is_read(range)))
    }
}

/// One call. The transaction's state is locked before this one.
pub(crate) struct Call {
    is_repeatable: bool,
    state: Mutex<CallState>,
}

#[derive(Default)]
struct CallState {
    /// The number of the last write before this run.
    began: u64,
    keys: Vec<Key>,
    ranges: Vec<KeyRange>,
    /// What checked reads have found in the store.
    stored: BTreeMap<Key, Option<KeyValue>>,
    turn: Option<TakenTurn>,
    /// Whether this run counts, once that is decided.
    counts: Option<bool>,
}

impl Call {
    pub(crate) fn note_keys(&self, keys: &[Key]) {
        self.state.lock().keys.extend_from_slice(keys);
    }

    pub(crate) fn note_range(&self, range: &KeyRange) {
        self.state.lock().ranges.extend((!range.is_empty()).then(|| range.clone()));
    }

    /// Returns the stored values of keys, if the call has read them all before.
    pub(crate) fn stored(&self, keys: &[Key]) -> Option<Vec<Option<KeyValue>>> {
        let state = self.state.lock();
        keys.iter().map(|key| state.stored.get(key).cloned()).collect()
    }

    pub(crate) fn keep_stored(&self, keys: &[Key], found: &[Option<KeyValue>]) {
        self.state.lock().stored.extend(keys.iter().cloned().zip(found.iter().cloned()));
    }

    /// Decides whether this run counts. If it does, the call has the turn until it ends.
    fn counts(&self, tx: &Transaction, recent: &RecentWrites) -> bool {
        let mut state = self.state.lock();
        if state.counts.is_none() {
            state.turn = tx.inner.turn.try_take().filter(|_| !recent.have_changed(&state));
            state.counts = Some(state.turn.is_some());
        }
        state.counts == Some(true)
    }

    /// Fails unless this run may write. The caller of a run that fails here never sees its result.
    pub(crate) fn admit_write(
        &self,
        tx: &Transaction,
        recent: &RecentWrites,
    ) -> Result<(), InvalidRequest> {
        self.counts(tx, recent).ok_or_else(|| InvalidRequest::new("the call must run again"))
    }
}

/// A call of [`Transaction::atomically`] that has not returned.
struct UnfinishedCall {
    tx: Transaction,
    call: Arc<Call>,
    is_done: bool,
}

impl UnfinishedCall {
    fn begin(tx: &Transaction) -> Result<Self, TransactionError> {
        let recent = &mut tx.inner.open()?.recent;
        recent.unfinished_calls += 1;
        let state = Mutex::new(CallState { began: recent.last, ..CallState::default() });
        let call = Arc::new(Call { is_repeatable: true, state });
        Ok(Self { tx: tx.within(call.clone()), call, is_done: false })
    }

    /// Returns whether the last run counts. If the transaction is over, no other run would.
    fn finish(&mut self) -> bool {
        let state = self.tx.inner.open().ok();
        self.is_done = state.is_none_or(|state| self.call.counts(&self.tx, &state.recent));
        self.is_done
    }

    async fn restart(&self) -> Result<(), TransactionError> {
        self.tx.inner.turn.given_back().await;
        let began = self.tx.inner.open()?.recent.last;
        let mut state = self.call.state.lock();
        let stored = std::mem::take(&mut state.stored);
        *state = CallState { began, stored, ..CallState::default() };
        Ok(())
    }
}

impl Drop for UnfinishedCall {
    fn drop(&mut self) {
        let CallState { counts, turn: _turn, .. } = std::mem::take(&mut *self.call.state.lock());
        if counts == Some(true) && !self.is_done {
            // Only a part of its writes may have been made.
            self.tx.end();
        }
        if let Ok(mut state) = self.tx.inner.open() {
            state.recent.unfinished_calls -= 1;
            if state.recent.unfinished_calls == 0 {
                state.recent = RecentWrites::default();
            }
        }
    }
}

impl Transaction {
    /// Runs reads and writes as one call, as if nothing else used this transaction meanwhile. A
    /// layer uses it for each operation that writes what depends on its reads.
    ///
    /// `body` must use the handle that it is given. It runs again if an overlapping call has
    /// changed what it read. It should read before it writes, because other calls wait from its
    /// first write on. If this future is dropped between two writes, the transaction ends.
    ///
    /// # Errors
    /// The error of `body`, or [`TransactionError::Finished`].
    pub async fn atomically<T, E, F>(&self, mut body: impl FnMut(Self) -> F) -> Result<T, E>
    where
        F: Future<Output = Result<T, E>>,
        E: From<TransactionError>,
    {
        if self.call.is_some() {
            return body(self.clone()).await;
        }
        let mut call = UnfinishedCall::begin(self)?;
        loop {
            let result = body(call.tx.clone()).await;
            if call.finish() {
                return result;
            }
            call.restart().await?;
        }
    }

    /// Like [`Transaction::atomically`], for a call that cannot run twice. Other calls wait until
    /// the returned handle is dropped, so keep polling this one. Plain writes do not wait.
    pub async fn exclusive(&self) -> Self {
        if self.call.is_some() {
            return self.clone();
        }
        let _next = self.inner.next_exclusive.lock().await;
        let turn = Some(self.inner.turn.take().await);
        let state = Mutex::new(CallState { turn, counts: Some(true), ..CallState::default() });
        self.within(Arc::new(Call { is_repeatable: false, state }))
    }

    /// Returns a handle whose reads see the transaction's writes so far, and no later ones. A loop
    /// that reads through it never meets its own writes.
    pub async fn frozen(&self) -> Self {
        let is_between_calls = self.call.is_none() && self.frozen.is_none();
        let _turn = if is_between_calls { Some(self.inner.turn.take().await) } else { None };
        self.freeze()
    }

    fn within(&self, call: Arc<Call>) -> Self {
        Self { call: Some(call), frozen: None, ..self.clone() }
    }
}
