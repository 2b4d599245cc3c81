//! Detects records that overwrite an earlier record of the same input.

use std::collections::HashMap;
use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher, Hash};

/// How many distinct keys are remembered, which bounds the table to 210 MB.
const REMEMBERED_KEYS_MAX: usize = 7_000_000;

/// Remembers the latest line of each key and the hash of its content, by the key's hash.
#[derive(Debug)]
pub(crate) struct Duplicates {
    lines: HashMap<u64, (u64, u64), BuildHasherDefault<DefaultHasher>>,
    keys_max: usize,
    is_full: bool,
}

/// The result of looking up a key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Seen {
    /// No remembered record has the key.
    New,
    /// The record on this line has it, with other content.
    At(u64),
    /// The record on this line has it, with the same content.
    SameAt(u64),
    /// This is the first key that could not be remembered.
    Full,
}

impl Default for Duplicates {
    fn default() -> Self {
        Self::with_limit(REMEMBERED_KEYS_MAX)
    }
}

impl Duplicates {
    pub(crate) fn with_limit(keys_max: usize) -> Self {
        Self { lines: HashMap::default(), keys_max, is_full: false }
    }

    /// Records that `key` is on `line`.
    pub(crate) fn insert(&mut self, key: impl Hash, content: impl Hash, line: u64) -> Seen {
        let hasher = self.lines.hasher();
        let (hash, content) = (hasher.hash_one(key), hasher.hash_one(content));
        if self.lines.len() < self.keys_max || self.lines.contains_key(&hash) {
            return match self.lines.insert(hash, (line, content)) {
                Some((earlier, other)) if other == content => Seen::SameAt(earlier),
                Some((earlier, _)) => Seen::At(earlier),
                None => Seen::New,
            };
        }
        if std::mem::replace(&mut self.is_full, true) { Seen::New } else { Seen::Full }
    }

    /// Returns the latest line that has `key`, if it is remembered.
    pub(crate) fn line_of(&self, key: impl Hash) -> Option<u64> {
        self.lines.get(&self.lines.hasher().hash_one(key)).map(|(line, _)| *line)
    }

    /// Returns the warning for [`Seen::Full`].
    pub(crate) fn full_warning(&self, line: u64) -> String {
        format!(
            "line {line}: from here on, records are checked for duplicates only against the \
             first {}",
            self.keys_max
        )
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_duplicate_is_found_up_to_the_limit() {
        let mut duplicates = Duplicates::with_limit(2);
        let keys = ["a", "b", "a", "a", "c", "c", "b"].into_iter().zip(1..);
        let seen: Vec<_> = keys.map(|(key, line)| duplicates.insert(key, line > 2, line)).collect();
        let (new, at) = (Seen::New, Seen::At);
        assert_eq!(seen, [new, new, at(1), Seen::SameAt(3), Seen::Full, new, at(2)]);
    }
}
