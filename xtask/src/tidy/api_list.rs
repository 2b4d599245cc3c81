//! The committed list of public names is current, so that every addition shows in a diff.

use super::Finding;
use super::tree::Tree;
use crate::api::{LIST, list};

pub(super) fn check(tree: &Tree) -> Vec<Finding> {
    if tree.text(LIST) == Some(&list(tree)) {
        return Vec::new();
    }
    let message = "is out of date; run `cargo xtask api --update`, and mark what only Aspen's \
                   crates need as `#[doc(hidden)]`";
    vec![Finding::error(LIST, message)]
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_new_name_must_be_listed_unless_it_is_hidden() {
        let findings =
            |source| check(&Tree::of([(LIST, "a::old\n"), ("crates/a/src/lib.rs", source)]));
        assert_eq!(findings("pub fn old() {} #[doc(hidden)] pub fn new() {}").len(), 0);
        assert_eq!(findings("pub fn old() {} pub fn new() {}").len(), 1);
    }
}
