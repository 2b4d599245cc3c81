//! Lists that transactions read and append to: few at a time, and replaced before they grow long.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, Ordering};

use aspen_core::Value;

use super::SeededRandom;
use super::key_space::text;
use crate::check::Violation;
use crate::history::ListOp;

/// How many lists are in use at once: few, so that transactions conflict.
const LISTS: u64 = 4;

/// After so many transactions all clients move to new lists, so that none grows long.
const GENERATION_TRANSACTIONS: u64 = 150;

/// Which lists are in use, and what is appended next.
#[derive(Debug, Default)]
pub(super) struct Lists {
    transactions: AtomicU64,
    elements: AtomicU64,
}

/// The plan of one transaction.
pub(super) struct Intent {
    /// The lists that it reads.
    pub(super) names: Vec<String>,
    /// What it appends, and to which of those.
    pub(super) appends: BTreeMap<String, u64>,
}

impl Lists {
    /// The number in the names of the lists in use.
    pub(super) fn generation(&self) -> u64 {
        self.transactions.load(Ordering::Relaxed) / GENERATION_TRANSACTIONS
    }

    /// Draws the plan of the next transaction.
    pub(super) fn intend(&self, random: &SeededRandom) -> Intent {
        self.transactions.fetch_add(1, Ordering::Relaxed);
        let (first, count) = (random.below(LISTS), 1 + random.below(3));
        let generation = self.generation();
        let names = (first..first + count).map(|list| name(generation, list % LISTS));
        let names: Vec<String> = names.collect();
        let appends = names.iter().filter(|_| random.one_in(2));
        let next = |name: &String| (name.clone(), self.elements.fetch_add(1, Ordering::Relaxed));
        Intent { appends: appends.map(next).collect(), names }
    }
}

impl Intent {
    /// Its operations, before the results of its reads are known.
    pub(super) fn asked(&self) -> Vec<ListOp> {
        self.names.iter().map(ListOp::read).chain(self.appended()).collect()
    }

    /// Its appends.
    pub(super) fn appended(&self) -> impl Iterator<Item = ListOp> {
        self.appends.iter().map(|(name, element)| ListOp::append(name, *element))
    }

    /// The new value of a list; `None` when it is only read.
    pub(super) fn grown(&self, name: &str, elements: &[u64]) -> Option<Value> {
        let element = self.appends.get(name)?;
        let elements: Vec<String> = elements.iter().chain([element]).map(u64::to_string).collect();
        Some(text(elements.join(" ")))
    }
}

/// The elements of a list; none of one that is absent.
pub(super) fn elements(name: &str, value: Option<&Value>) -> Result<Vec<u64>, Violation> {
    let Some(value) = value else { return Ok(Vec::new()) };
    let text = String::from_utf8_lossy(value.as_bytes());
    let broken = |_| Violation::new("a list holds what was appended", format!("{name}: {value:?}"));
    text.split(' ').map(str::parse).collect::<Result<Vec<u64>, _>>().map_err(broken)
}

fn name(generation: u64, list: u64) -> String {
    format!("{generation:05}-{list}")
}

/// The names of a generation lie in `[start, end)`.
pub(super) fn bounds(generation: u64) -> (String, String) {
    (format!("{generation:05}-"), format!("{generation:05}."))
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    #[test]
    fn lists_change_after_a_while() {
        let (lists, random) = (Lists::default(), SeededRandom::new(1));
        let mut seen = BTreeSet::new();
        for _ in 0..GENERATION_TRANSACTIONS * 2 {
            let intent = lists.intend(&random);
            assert!(intent.appends.keys().all(|name| intent.names.contains(name)));
            seen.extend(intent.names);
        }
        assert!(seen.len() as u64 >= 2 * LISTS, "{seen:?}");
    }

    #[test]
    fn a_list_grows_by_its_element() {
        let intent =
            Intent { names: vec!["a".into(), "b".into()], appends: [("a".into(), 7)].into() };
        let grown = intent.grown("a", &[3, 5]).unwrap();
        assert_eq!(elements("a", Some(&grown)).unwrap(), [3, 5, 7]);
        assert_eq!((intent.grown("b", &[]), elements("b", None).unwrap()), (None, vec![]));
        assert!(elements("a", Some(&text("3 x"))).is_err());
    }
}
