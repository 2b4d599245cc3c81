//! The range of keys, and the shard, that the conditions of a query leave.

use aspen_core::KeyRange;
use bytes::Bytes;
use rusqlite::types::ValueRef;

use super::plan::Condition;

/// The type of a table's keys. SQLite orders every number before every text, and every text before
/// every blob.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum KeyType {
    Text,
    Blob,
}

/// The part of a table that may fulfil a query's conditions.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Wanted {
    pub(super) range: KeyRange,
    /// The shard, if only one is wanted.
    pub(super) shard: Option<i64>,
}

impl Wanted {
    /// The part that fulfils all of these conditions.
    pub(super) fn by<'v>(
        conditions: impl Iterator<Item = (Condition, ValueRef<'v>)>,
        keys: KeyType,
    ) -> Self {
        let mut wanted = Self { range: KeyRange::all(), shard: None };
        conditions.for_each(|(condition, value)| wanted.narrow(condition, value, keys));
        wanted
    }

    fn narrow(&mut self, condition: Condition, value: ValueRef<'_>, keys: KeyType) {
        match (condition, value) {
            // Nothing compares to NULL.
            (_, ValueRef::Null) => self.end_before(Bytes::new()),
            (Condition::Shard, ValueRef::Integer(shard)) => self.shard = Some(shard),
            (Condition::Shard, _) => {}
            (Condition::Glob, ValueRef::Text(pattern) | ValueRef::Blob(pattern)) => {
                self.within(&glob_range(pattern));
            }
            (Condition::Like, ValueRef::Text(pattern) | ValueRef::Blob(pattern)) => {
                self.within(&ignoring_case(&prefix(pattern, b"%_\0")));
            }
            (_, ValueRef::Text(key)) if keys == KeyType::Text => self.compare(condition, key),
            (_, ValueRef::Blob(key)) if keys == KeyType::Blob => self.compare(condition, key),
            // Only a blob equals a blob.
            (Condition::Equal | Condition::Lookup, ValueRef::Blob(_)) => {
                self.end_before(Bytes::new());
            }
            (Condition::Equal, _) if keys == KeyType::Blob => self.end_before(Bytes::new()),
            // SQLite may convert a number before it compares.
            _ => {}
        }
    }

    fn compare(&mut self, condition: Condition, key: &[u8]) {
        let exact = || Bytes::copy_from_slice(key);
        let successor = || Bytes::from([key, b"\0"].concat());
        match condition {
            Condition::Equal | Condition::Lookup => {
                self.within(&KeyRange::half_open(exact(), successor()));
            }
            Condition::Above => self.start_from(successor()),
            Condition::From => self.start_from(exact()),
            Condition::Below => self.end_before(exact()),
            Condition::UpTo => self.end_before(successor()),
            Condition::Glob | Condition::Like | Condition::Shard => {}
        }
    }

    fn within(&mut self, range: &KeyRange) {
        self.range = self.range.intersection(range);
    }

    fn start_from(&mut self, start: Bytes) {
        self.range.start = start.max(std::mem::take(&mut self.range.start));
    }

    fn end_before(&mut self, end: Bytes) {
        self.range.end = Some(match self.range.end.take() {
            Some(known) => known.min(end),
            None => end,
        });
    }
}

/// Returns a range with every key that matches a `GLOB` pattern.
pub fn glob_range(pattern: &[u8]) -> KeyRange {
    KeyRange::prefix(prefix(pattern, b"*?[\0"))
}

/// The bytes of a pattern before the first that stands for others, or ends it. SQLite reads invalid
/// UTF-8 and two noncharacters as U+FFFD, so those stand for other bytes too.
fn prefix(pattern: &[u8], special: &[u8]) -> Vec<u8> {
    let valid = pattern.utf8_chunks().next().map_or("", |chunk| chunk.valid());
    let exact = valid.split(['\u{fffd}', '\u{fffe}', '\u{ffff}']).next().unwrap_or_default();
    exact.bytes().take_while(|byte| !special.contains(byte)).collect()
}

/// The keys that begin with a prefix in any case of its ASCII letters, and some between them.
fn ignoring_case(prefix: &[u8]) -> KeyRange {
    let end = KeyRange::prefix(prefix.to_ascii_lowercase()).end;
    KeyRange { start: prefix.to_ascii_uppercase().into(), end }
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use super::*;

    fn range(conditions: &[(Condition, ValueRef<'_>)], keys: KeyType) -> KeyRange {
        Wanted::by(conditions.iter().copied(), keys).range
    }

    #[test]
    fn conditions_on_text_leave_a_range() {
        let text = |text: &'static str| ValueRef::Text(text.as_bytes());
        for (conditions, expected) in [
            (vec![], KeyRange::all()),
            (vec![(Condition::Equal, text("k"))], KeyRange::half_open("k", "k\0")),
            (vec![(Condition::Above, text("k"))], KeyRange::from_key("k\0")),
            (vec![(Condition::From, text("a")), (Condition::Below, text("c"))], {
                KeyRange::half_open("a", "c")
            }),
            (vec![(Condition::UpTo, text("c"))], KeyRange::half_open("", "c\0")),
            (vec![(Condition::Glob, text("user/*"))], KeyRange::half_open("user/", "user0")),
            (vec![(Condition::Glob, text("*"))], KeyRange::all()),
            (vec![(Condition::Like, text("User/%"))], KeyRange::half_open("USER/", "user0")),
            (vec![(Condition::From, ValueRef::Integer(5))], KeyRange::all()),
        ] {
            assert_eq!(range(&conditions, KeyType::Text), expected, "{conditions:?}");
        }
    }

    #[test]
    fn what_no_key_can_fulfil_leaves_nothing() {
        for (condition, value, keys) in [
            (Condition::Equal, ValueRef::Null, KeyType::Text),
            (Condition::Equal, ValueRef::Blob(b"k"), KeyType::Text),
            (Condition::Equal, ValueRef::Text(b"k"), KeyType::Blob),
        ] {
            assert!(range(&[(condition, value)], keys).is_empty(), "{value:?}");
        }
    }
}
