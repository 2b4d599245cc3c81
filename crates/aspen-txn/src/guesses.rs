//! Guesses: values that a transaction assumes instead of reading them, and that its commit checks.
//!
//! Invariant: nothing that depends on a guess is returned, unless a commit has confirmed it. An
//! attempt that has guessed either commits in one shard, or is repeated without guesses.

use aspen_core::{Compare, Key, KeyRange, Revision, Value, WriteCommand, runtime};

use crate::commit::{Commit, committed_without_results};
use crate::{Database, Transaction, TransactionError};

impl Database {
    /// Returns a handle whose transactions may [guess](Transaction::guess) in their first attempt.
    /// It suits a single call that usually succeeds, such as an insert.
    #[doc(hidden)]
    #[must_use]
    pub fn guessing(&self) -> Self {
        let mut handle = self.clone();
        handle.may_guess = true;
        handle
    }
}

impl Transaction {
    /// Assumes the stored values of keys, so that reads of them need no request. Returns false, and
    /// does nothing, unless this attempt may guess.
    #[doc(hidden)]
    pub fn guess(&self, values: impl IntoIterator<Item = (Key, Option<Value>)>) -> bool {
        let Some(mut state) = self.inner.open().ok().filter(|state| state.may_guess) else {
            return false;
        };
        for (key, value) in values {
            state.guesses.entry(key).or_insert(value);
        }
        true
    }

    /// Allows or refuses further guesses.
    pub(crate) fn set_may_guess(&self, may_guess: bool) {
        if let Ok(mut state) = self.inner.open() {
            state.may_guess = may_guess;
        }
    }

    /// Refuses further guesses, for a call that has effects outside the transaction.
    #[doc(hidden)]
    pub fn stop_guessing(&self) {
        self.set_may_guess(false);
    }

    /// Ends the guessing, and returns the conditions under which it was right.
    pub(crate) fn take_guesses(&self) -> Vec<Compare> {
        let guesses = self.inner.open().map(|mut state| std::mem::take(&mut state.guesses));
        let compare = |(key, value)| match value {
            Some(value) => Compare::value(key, value),
            None => Compare::absent(key),
        };
        guesses.into_iter().flatten().map(compare).collect()
    }

    /// Commits if the guesses hold. Returns `None` if the closure must run again without them.
    pub(crate) async fn commit_if(
        &self,
        guesses: Vec<Compare>,
    ) -> Result<Option<Revision>, TransactionError> {
        let Ok(Commit { store, mut parts, deciding_shard: Some(_), .. }) =
            self.inner.plan_commit().await
        else {
            return Ok(None);
        };
        let Some((shard, mut part)) = parts.pop_first() else { return Ok(None) };
        let is_here = |guess: &Compare| {
            store.shards().is_none_or(|all| all.owners(&KeyRange::single(&guess.key)) == [shard])
        };
        let is_contended = !part.read_conflicts.is_empty()
            && store.turns(shard).is_some_and(|queue| queue.is_contended(&part));
        if !parts.is_empty() || !guesses.iter().all(is_here) || is_contended {
            return Ok(None);
        }
        part.compares = if runtime::planted("guess-not-checked") { Vec::new() } else { guesses };
        if part.validate().is_err() || self.inner.stored().check_age().is_err() {
            return Ok(None);
        }
        match store.write(WriteCommand::Transaction(part)).await {
            Ok(outcome) => Ok(outcome.succeeded.then_some(outcome.revision)),
            // The result of a failed comparison is too small to be dropped.
            Err(error) => match committed_without_results(error) {
                Err(TransactionError::Conflict(_)) => Ok(None),
                result => result.map(Some),
            },
        }
    }
}
