//! Public code that nothing in the workspace uses outside its tests.
//!
//! A use is the item's name anywhere else: in source, examples or the guides. Deprecated items are
//! left out, and so is what [`FOR_DEPENDENTS`] lists.

use super::Finding;
use super::syntax::{is_test_only, is_test_path, lines, parse};
use super::tree::Tree;
use proc_macro2::{TokenStream, TokenTree};
use std::collections::BTreeMap;
use syn::visit::{self, Visit};
use syn::{Ident, ImplItemFn, Item, ItemMod, ItemUse, UseName, Visibility};

/// What is there for programs that depend on Aspen, one name a line.
const FOR_DEPENDENTS: &str = include_str!("for_dependents.txt");

pub(super) fn check(tree: &Tree) -> Vec<Finding> {
    let mut words: BTreeMap<String, usize> = BTreeMap::new();
    let mut definitions = Definitions::default();
    // The simulator is a program of its own.
    let counts = |path: &str| !is_test_path(path) || path.starts_with("tests/src/");
    for (path, text) in tree.iter().filter(|(path, _)| counts(path)) {
        if path.ends_with(".rs") {
            definitions.read(path, text);
            text.parse().map(|tokens| count(tokens, &mut words)).unwrap_or_default();
        } else if path.ends_with(".md") {
            let names = text.split(|c: char| !c.is_alphanumeric() && c != '_');
            names.for_each(|name| *words.entry(name.to_owned()).or_default() += 1);
        }
    }
    let listed = |name: &str| FOR_DEPENDENTS.lines().any(|line| line.trim() == name);
    let Definitions { public, mentions, .. } = definitions;
    let unused = public.into_iter().filter(|(name, _)| {
        !listed(name) && words.get(name).copied().unwrap_or(0) <= mentions[name]
    });
    unused
        .map(|(name, place)| {
            let message = format!(
                "nothing uses `{name}`: remove it, or list it in \
                 xtask/src/tidy/for_dependents.txt"
            );
            Finding::error(place, message)
        })
        .collect()
}

fn count(tokens: TokenStream, words: &mut BTreeMap<String, usize>) {
    for token in tokens {
        match token {
            TokenTree::Group(group) => count(group.stream(), words),
            TokenTree::Ident(word) => *words.entry(word.to_string()).or_default() += 1,
            _ => {}
        }
    }
}

/// Public items, and how often each name stands where it is defined or exported, not used.
#[derive(Default)]
struct Definitions {
    path: String,
    public: BTreeMap<String, String>,
    mentions: BTreeMap<String, usize>,
}

impl Definitions {
    fn read(&mut self, path: &str, text: &str) {
        let Some(file) = parse(text) else { return };
        path.clone_into(&mut self.path);
        self.visit_file(&file);
    }

    fn add(&mut self, name: &Ident, visibility: &Visibility) {
        *self.mentions.entry(name.to_string()).or_default() += 1;
        let is_library = self.path.starts_with("crates/") && self.path.contains("/src/");
        if is_library && matches!(visibility, Visibility::Public(_)) {
            let place = format!("{}:{}", self.path, lines(name).0);
            self.public.insert(name.to_string(), place);
        }
    }
}

impl<'ast> Visit<'ast> for Definitions {
    fn visit_item_mod(&mut self, item: &'ast ItemMod) {
        if !is_test_only(&item.attrs) {
            visit::visit_item_mod(self, item);
        }
    }

    fn visit_item(&mut self, item: &'ast Item) {
        match item {
            Item::Const(item) => self.add(&item.ident, &item.vis),
            Item::Enum(item) => self.add(&item.ident, &item.vis),
            Item::Fn(item) => self.add(&item.sig.ident, &item.vis),
            Item::Struct(item) => self.add(&item.ident, &item.vis),
            Item::Trait(item) => self.add(&item.ident, &item.vis),
            _ => {}
        }
        visit::visit_item(self, item);
    }

    fn visit_impl_item_fn(&mut self, item: &'ast ImplItemFn) {
        self.add(&item.sig.ident, &item.vis);
    }

    /// An export is no use.
    fn visit_item_use(&mut self, item: &'ast ItemUse) {
        if matches!(item.vis, Visibility::Public(_)) {
            visit::visit_item_use(self, item);
        }
    }

    fn visit_use_name(&mut self, name: &'ast UseName) {
        *self.mentions.entry(name.ident.to_string()).or_default() += 1;
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, clippy::panic)]
    use super::*;

    fn findings(one: &str, two: &str) -> usize {
        check(&Tree::of([("crates/a/src/lib.rs", one), ("crates/b/src/lib.rs", two)])).len()
    }

    #[test]
    fn what_only_tests_use_is_found() {
        let defined = "pub fn spare() {} #[cfg(test)] mod tests { fn a() {} }";
        assert_eq!(findings(defined, ""), 1);
        assert_eq!(findings(defined, "pub use a::spare;"), 1);
        assert_eq!(findings(defined, "fn b() { a::spare() }"), 0);
        assert_eq!(findings("fn spare() {}", ""), 0);
    }
}
