//! Ranges of keys that a command removes.

use aspen_core::KeyRange;

/// Refuses a range with an empty prefix or bound. In a script it comes from a variable that is not
/// set, and reaches much further than was meant: an empty prefix takes every key.
pub fn check_removal(range: &KeyRange) -> Result<(), String> {
    let is_empty = range.start.is_empty() || range.end.as_ref().is_some_and(|end| end.is_empty());
    match is_empty {
        true => {
            Err("an empty prefix or bound is not allowed when deleting, because it may come from \
                 an unset variable; `aspen kv del --all` removes every key"
                .to_owned())
        }
        false => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_empty_variable_removes_nothing() {
        for unset in [KeyRange::prefix(""), KeyRange::from_key(""), KeyRange::half_open("", "b")] {
            assert!(check_removal(&unset).is_err(), "{unset:?}");
        }
        assert!(check_removal(&KeyRange::half_open("a", "")).is_err());
        assert_eq!(check_removal(&KeyRange::prefix("a")), Ok(()));
        assert_eq!(check_removal(&KeyRange::from_key(&b"\0"[..])), Ok(()));
    }
}
