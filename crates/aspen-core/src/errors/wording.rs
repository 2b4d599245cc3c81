//! Errors that another process recognizes by their text, because their encoding is fixed.
//!
//! Each has a constructor and a predicate. Released versions send and match the same text, so the
//! part that a predicate tests must never change.

use std::path::Path;

use crate::etcd::{KEY_NOT_FOUND, PERMISSION_DENIED};
use crate::{Key, Rejection};

const RESTORING: &str = "the shard is being restored";
const NOT_EMPTY: &str = "the shard is not empty";
const MARKED_IN: &str = "(marked in ";
const DISPUTED: &str = "it is disputed";
const SHED: &str = "so further requests are refused";

/// Rejects a write to a shard that a restore has closed.
pub fn restoring() -> Rejection {
    Rejection::Invalid(format!("{RESTORING}; it accepts writes when that has ended"))
}

/// Recognizes [`restoring`].
pub fn is_restoring(rejection: &Rejection) -> bool {
    matches!(rejection, Rejection::Invalid(detail) if detail.starts_with(RESTORING))
}

/// Rejects a load into a range that holds `key`.
pub fn not_empty(key: &Key) -> Rejection {
    Rejection::Invalid(format!("{NOT_EMPTY}: it holds the key {key}"))
}

/// Recognizes [`not_empty`].
pub fn is_not_empty(rejection: &Rejection) -> bool {
    matches!(rejection, Rejection::Invalid(detail) if detail.starts_with(NOT_EMPTY))
}

/// Rejects a prepare in a shard that has the transaction's outcome, or an ordinary decide in one
/// that has prepared it.
pub fn decided_here() -> Rejection {
    Rejection::Invalid("a shard either prepares a transaction or decides it, not both".to_owned())
}

/// Recognizes [`decided_here`].
pub fn is_decided_here(rejection: &Rejection) -> bool {
    *rejection == decided_here()
}

/// Explains why a client does not let a request wait for a failed group.
pub fn shed(group: crate::GroupId, silent_s: u64) -> String {
    format!("{group} has not answered for {silent_s} s, {SHED}")
}

/// Recognizes an error text that contains [`shed`].
pub fn is_shed(text: &str) -> bool {
    text.contains(SHED)
}

/// Rejects an etcd put that keeps the value or the lease of a missing key.
pub fn key_not_found() -> Rejection {
    Rejection::Invalid(KEY_NOT_FOUND.to_owned())
}

/// Recognizes [`key_not_found`].
pub fn is_key_not_found(rejection: &Rejection) -> bool {
    *rejection == key_not_found()
}

/// Rejects the revocation of an etcd lease that has keys which the caller may not write.
pub fn permission_denied() -> Rejection {
    Rejection::Invalid(PERMISSION_DENIED.to_owned())
}

/// Recognizes [`permission_denied`].
pub fn is_permission_denied(rejection: &Rejection) -> bool {
    *rejection == permission_denied()
}

/// Describes a state whose damage is recorded in the file `mark`.
pub fn quarantined(reason: &str, mark: &Path) -> String {
    format!("{reason} {MARKED_IN}{})", mark.display())
}

/// Recognizes [`quarantined`] in a line of `aspen-node check`.
pub fn is_quarantined(problem: &str) -> bool {
    problem.contains(MARKED_IN)
}

/// Describes a state whose group is disputed.
pub fn disputed() -> String {
    format!(
        "{DISPUTED}, so it may have lost a write or be the only correct replica; see \"Disputed \
         groups\" in docs/recovery.md"
    )
}

/// Recognizes [`disputed`] in a line of `aspen-node check`.
pub fn is_disputed(problem: &str) -> bool {
    problem.contains(DISPUTED)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn released_messages_are_sent_and_recognized() {
        let predicates = [is_restoring, is_not_empty, is_key_not_found, is_permission_denied];
        let messages = [
            (restoring(), "the shard is being restored; it accepts writes when that has ended"),
            (not_empty(&Key::try_from("k").unwrap()), "the shard is not empty: it holds the key k"),
            (key_not_found(), "key not found"),
            (permission_denied(), "permission denied"),
        ];
        for (own, (rejection, text)) in messages.into_iter().enumerate() {
            assert_eq!(rejection, Rejection::Invalid(text.to_owned()));
            for (index, predicate) in predicates.iter().enumerate() {
                assert_eq!(predicate(&rejection), index == own, "{text}");
            }
        }
        assert!(is_quarantined("meta: state is corrupt: page 2 (marked in meta/damaged)"));
        assert!(is_disputed("meta: it is disputed, so it may have lost a write"));
    }

    #[test]
    fn a_key_in_a_message_does_not_change_its_meaning() {
        assert!(!is_restoring(&not_empty(&Key::try_from(RESTORING).unwrap())));
    }
}
