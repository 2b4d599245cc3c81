//! The starts of a data directory, and what a peer concludes from them.

use aspen_core::runtime;
use serde::{Deserialize, Serialize};

/// How many starts a lineage lists. A peer that has missed more cannot tell a copy from a restart.
const INCARNATIONS_KEPT: usize = 256;

/// How many refused copies of one node a peer remembers.
const COPIES_KEPT: usize = 16;

/// A random number that names one start.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct IncarnationId(pub(super) u64);

/// One start of a directory. Starts are numbered from 1.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Incarnation {
    pub(super) number: u64,
    pub(super) id: IncarnationId,
}

/// The recent starts of a data directory, including those before it was copied.
#[doc(hidden)]
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Lineage {
    current: Incarnation,
    /// The ids of the starts before it, the latest first.
    earlier: Vec<IncarnationId>,
    addresses: Vec<String>,
    /// The number of the first start at these addresses, or 0 if the node never had others.
    moved_at: u64,
}

impl Lineage {
    /// Returns the lineage after another start, at these addresses.
    pub fn next(previous: Option<&Self>, addresses: Vec<String>) -> Self {
        let number = previous.map_or(1, |it| it.current.number.saturating_add(1));
        let moved_at =
            previous.map_or(0, |it| if it.addresses == addresses { it.moved_at } else { number });
        Self {
            current: Incarnation { number, id: IncarnationId(runtime::random_u64()) },
            earlier: previous.into_iter().flat_map(Self::ids).take(INCARNATIONS_KEPT).collect(),
            addresses,
            moved_at,
        }
    }

    pub(super) fn current(&self) -> Incarnation {
        self.current
    }

    pub(super) fn moved_at(&self) -> u64 {
        self.moved_at
    }

    pub(super) fn addresses(&self) -> &[String] {
        &self.addresses
    }

    /// Returns the ids of the starts, the latest first.
    fn ids(&self) -> impl Iterator<Item = IncarnationId> {
        std::iter::once(self.current.id).chain(self.earlier.iter().copied())
    }
}

/// What a node knows of a peer's starts.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Sighting {
    pub(super) latest: Incarnation,
    /// Starts of copies that were made while `latest`, or a start before it, was running.
    copies: Vec<IncarnationId>,
}

impl Sighting {
    pub(super) fn new(latest: Incarnation) -> Self {
        Self { latest, copies: Vec::new() }
    }

    /// Returns whether a lineage belongs to another directory than the one that was seen.
    pub(super) fn excludes(&self, lineage: &Lineage) -> bool {
        let Some(age) = lineage.current.number.checked_sub(self.latest.number) else { return true };
        let same_number = usize::try_from(age).ok().and_then(|age| lineage.ids().nth(age));
        same_number.is_some_and(|id| id != self.latest.id)
            || lineage.ids().any(|id| self.copies.contains(&id))
    }

    pub(super) fn add_copy(&mut self, id: IncarnationId) {
        self.copies.insert(0, id);
        self.copies.truncate(COPIES_KEPT);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn after(lineage: &Lineage, starts: usize) -> Lineage {
        (0..starts).fold(lineage.clone(), |it, _| Lineage::next(Some(&it), Vec::new()))
    }

    #[test]
    fn only_later_starts_of_the_same_directory_are_accepted() {
        let copied = after(&Lineage::next(None, Vec::new()), 2);
        let moved = after(&copied, 2);
        let seen = Sighting::new(moved.current());
        for starts in [0, 1, INCARNATIONS_KEPT, INCARNATIONS_KEPT + 5] {
            assert!(!seen.excludes(&after(&moved, starts)), "{starts} starts later");
        }
        for starts in [0, 1, 2, 3, INCARNATIONS_KEPT] {
            assert!(seen.excludes(&after(&copied, starts)), "{starts} starts of the copy");
        }
    }

    #[test]
    fn a_move_is_remembered_across_restarts() {
        let at = |address: &str| vec![address.to_owned()];
        let first = Lineage::next(None, at("a"));
        let second = Lineage::next(Some(&first), at("a"));
        let third = Lineage::next(Some(&second), at("b"));
        let fourth = Lineage::next(Some(&third), at("b"));
        assert_eq!([first, second, third, fourth].map(|it| it.moved_at()), [0, 0, 3, 3]);
    }
}
