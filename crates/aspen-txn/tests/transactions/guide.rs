//! The examples of the guide.

use std::collections::BTreeSet;

/// The code blocks of the guide are compiled as doctests of the crate. This checks only that there
/// are some, so that a renamed fence does not disable them.
#[test]
fn the_guide_has_examples() {
    let path = concat!(env!("CARGO_MANIFEST_DIR"), "/../../docs/guide/transactions.md");
    let guide = std::fs::read_to_string(path).unwrap();
    let path = concat!(env!("CARGO_MANIFEST_DIR"), "/src/guide/transactions.rs");
    let guide = guide + &std::fs::read_to_string(path).unwrap().replace("//! ", "");
    let fences: BTreeSet<_> = guide.lines().filter(|line| line.starts_with("```")).collect();
    assert_eq!(fences, BTreeSet::from(["```", "```rust", "```sh"]));
    assert!(guide.matches("```rust").count() >= 8);
}
