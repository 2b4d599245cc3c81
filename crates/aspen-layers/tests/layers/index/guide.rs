//! Guards the examples of the index guide.

use std::collections::BTreeSet;

/// The guide's code blocks are compiled as doctests of the crate. This only checks that they exist,
/// since a renamed fence would silently disable them.
#[test]
fn the_guide_has_examples() {
    let path = concat!(env!("CARGO_MANIFEST_DIR"), "/../../docs/guide/indexes.md");
    let guide = std::fs::read_to_string(path).unwrap();
    let fences: BTreeSet<_> = guide.lines().filter(|line| line.starts_with("```")).collect();
    assert_eq!(fences, BTreeSet::from(["```", "```rust", "```text"]));
    assert!(guide.matches("```rust").count() >= 5);
}
