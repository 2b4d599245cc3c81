//! Types of one crate that share a name.

use super::Finding;
use super::syntax::{attributes, is_conditional, is_test_only, is_test_path, lines, parse};
use super::tree::Tree;
use std::collections::BTreeMap;
use syn::visit::{self, Visit};
use syn::{Ident, Item};

/// Public types that their users tell apart by module.
const TOLD_APART: [&str; 12] = [
    "Aspen",
    "Collection",
    "Message",
    "Query",
    "Queue",
    "Snapshot",
    "SnapshotTable",
    "Table",
    "TimeSeries",
    "Transaction",
    "TransactionTable",
    "TransactionTimeSeries",
];

pub(super) fn check(tree: &Tree) -> Vec<Finding> {
    let mut places: BTreeMap<(&str, String), Vec<String>> = BTreeMap::new();
    for (path, text) in tree.with_extension("rs") {
        let name = path.strip_prefix("crates/").and_then(|inside| inside.split('/').next());
        let Some(name) = name.filter(|_| path.contains("/src/") && !is_test_path(path)) else {
            continue;
        };
        for (of_type, line) in types(text) {
            places.entry((name, of_type)).or_default().push(format!("{path}:{line}"));
        }
    }
    let is_shared = |name: &str, places: &[String]| {
        places.len() > 1 && !(places.len() == 2 && TOLD_APART.contains(&name))
    };
    let shared = places.into_iter().filter(|((_, name), places)| is_shared(name, places));
    shared
        .map(|((_, name), places)| {
            let message = format!("`{name}` names {} types: {}", places.len(), places.join(", "));
            Finding::error(places[0].clone(), message)
        })
        .collect()
}

fn types(text: &str) -> Vec<(String, usize)> {
    let Some(file) = parse(text) else { return Vec::new() };
    let mut types = Types::default();
    types.visit_file(&file);
    types.0
}

#[derive(Default)]
struct Types(Vec<(String, usize)>);

impl<'ast> Visit<'ast> for Types {
    fn visit_item(&mut self, item: &'ast Item) {
        // The arms of a build condition are one type.
        if is_test_only(attributes(item)) || is_conditional(attributes(item)) {
            return;
        }
        let name: Option<&Ident> = match item {
            Item::Struct(item) => Some(&item.ident),
            Item::Enum(item) => Some(&item.ident),
            Item::Trait(item) => Some(&item.ident),
            _ => None,
        };
        self.0.extend(name.map(|name| (name.to_string(), lines(name).0)));
        visit::visit_item(self, item);
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, clippy::panic)]
    use super::*;

    fn findings(one: (&str, &str), two: (&str, &str)) -> usize {
        check(&Tree::of([one, two])).len()
    }

    #[test]
    fn a_name_is_given_once_in_a_crate() {
        let one = ("crates/a/src/b.rs", "struct Progress;");
        assert_eq!(findings(one, ("crates/a/src/c.rs", "enum Progress {}")), 1);
        assert_eq!(findings(one, ("crates/d/src/c.rs", "enum Progress {}")), 0);
        assert_eq!(
            findings(one, ("crates/a/src/c.rs", "#[cfg(test)] mod t { struct Progress; }")),
            0
        );
    }
}
