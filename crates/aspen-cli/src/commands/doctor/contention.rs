//! Findings about keys that transactions contend for.

use aspen_core::request::contention::ContendedKey;

use super::finding::Finding;
use super::finding::Severity::Note;
use crate::text;

/// A key is hot if it has this many conflicts and waits in a minute.
const HOT_EVENTS_MIN: u64 = 1_000;

const KEYS_NAMED_MAX: usize = 3;

/// Names the hot keys among `keys`, which are sorted by contention. These are notes, because the
/// cluster itself is healthy.
pub(super) fn examine(keys: &[ContendedKey]) -> Vec<Finding> {
    keys.iter().filter(|key| is_hot(key)).take(KEYS_NAMED_MAX).map(hot_key).collect()
}

pub(super) fn is_hot(key: &ContendedKey) -> bool {
    key.conflicts.saturating_add(key.waits) >= HOT_EVENTS_MIN
}

fn hot_key(ContendedKey { key, conflicts, waits }: &ContendedKey) -> Finding {
    let key = text::excerpt(key, 120);
    let problem = format!(
        "the key \"{key}\" is hot: about {conflicts} conflicts and {waits} waits in the last minute"
    );
    let action = "its transactions commit one at a time; use atomic operations or split the key, \
                  as \"Contention\" in docs/guide/transactions.md describes";
    Note.of("hot_key", problem, action)
}
