//! The results that a batch of reads gets from the memtable.

use aspen_core::{Key, ReadBytes, ReadReply, Revision};

use super::layers::Memtable;
use crate::state::StateError;
use crate::state::sqlite::read::pool::KeyLookup;

/// The replies so far, and the keys to look up in the on-disk state.
#[derive(Default)]
pub(crate) struct MemtableAnswers {
    /// One per request, with `None` for every key that only the on-disk state knows.
    pub(crate) replies: Vec<Result<ReadReply, StateError>>,
    /// Keys to look up in the on-disk state.
    pub(crate) wanted: Vec<KeyLookup>,
    /// The place of each of them in the replies: request and key.
    pub(crate) places: Vec<(usize, usize)>,
    /// The bytes that each request has found.
    pub(crate) found: Vec<ReadBytes>,
}

impl MemtableAnswers {
    /// Reads every request, each at the revision that it names.
    pub(crate) fn new(memtable: &Memtable, requests: &[(Vec<Key>, Option<Revision>)]) -> Self {
        let mut answers = Self::default();
        for (keys, at) in requests {
            let revision = memtable.registers.resolve(*at);
            let reply = revision.and_then(|revision| answers.read(memtable, keys, revision));
            answers.replies.push(reply);
        }
        answers
    }

    /// Reads the next request. One that exceeds its limit looks nothing up in the on-disk state.
    fn read(
        &mut self,
        memtable: &Memtable,
        keys: &[Key],
        revision: Revision,
    ) -> Result<ReadReply, StateError> {
        let request = self.replies.len();
        let wanted_before = self.wanted.len();
        let mut bytes = ReadBytes::default();
        let mut values = Vec::with_capacity(keys.len());
        for (place, key) in keys.iter().enumerate() {
            let known = memtable.entry(key, revision);
            if known.is_none() {
                self.wanted.push(KeyLookup { key: key.clone(), at: revision, request });
                self.places.push((request, place));
            }
            let found = known.flatten();
            if let Err(error) = found.as_ref().map_or(Ok(()), |entry| bytes.charge(entry)) {
                self.wanted.truncate(wanted_before);
                self.places.truncate(wanted_before);
                return Err(error.into());
            }
            values.push(found);
        }
        // Requests that failed before have no bytes to continue from.
        self.found.resize_with(request, ReadBytes::default);
        self.found.push(bytes);
        Ok(ReadReply { revision, values })
    }
}
