//! The read set of a transaction: the keys and ranges that must be unchanged when it commits.

use std::collections::BTreeMap;

use aspen_core::{Key, KeyRange, ReadConflict, Revision, ShardId};

use crate::range_set::RangeSet;
use crate::shard_access::{Revisions, ShardAccess};

/// The read conflicts that each shard checks.
pub(crate) type Conflicts = BTreeMap<ShardId, Vec<ReadConflict>>;

/// Keys with the `mod_revision` at which they were read, and ranges.
#[derive(Debug, Default)]
pub(crate) struct ReadSet {
    keys: BTreeMap<Key, Revision>,
    ranges: RangeSet,
}

impl ReadSet {
    /// Adds keys, with [`Revision::ZERO`] for those that were absent.
    pub(crate) fn add_keys(&mut self, keys: impl ExactSizeIterator<Item = (Key, Revision)>) {
        // A merge spares the search for each key, but passes all that are there.
        match keys.len() > self.keys.len() {
            true => self.keys.append(&mut keys.collect()),
            false => self.keys.extend(keys),
        }
    }

    /// Adds every key of a range, those included that do not exist.
    pub(crate) fn add_range(&mut self, range: KeyRange) {
        self.ranges.insert(range);
    }

    /// The conflicts to check in each shard, given the revisions at which the shards were read.
    /// Each shard checks its own keys of a range. A key inside a range needs no check of its own:
    /// if it is unchanged since that revision, its `mod_revision` is the same.
    pub(crate) fn conflicts(&self, shards: ShardAccess<'_>, at: &Revisions) -> Conflicts {
        let mut conflicts = Conflicts::new();
        for (key, expected) in self.keys_beyond_ranges() {
            for shard in shards.owners(&KeyRange::single(key)) {
                let conflict = ReadConflict::Key { key: key.clone(), expected: *expected };
                conflicts.entry(shard).or_default().push(conflict);
            }
        }
        add_ranges(&mut conflicts, shards, at, self.ranges.iter());
        conflicts
    }

    /// The conflicts to check for a read-only transaction, which takes no locks. All of them look
    /// for changes since the read revision, since an absent key may have been created and deleted.
    pub(crate) fn changes(&self, shards: ShardAccess<'_>, at: &Revisions) -> Conflicts {
        let mut changes = Conflicts::new();
        let keys = self.keys_beyond_ranges().map(|(key, _)| KeyRange::single(key));
        add_ranges(&mut changes, shards, at, self.ranges.iter().chain(keys));
        changes
    }

    fn keys_beyond_ranges(&self) -> impl Iterator<Item = (&Key, &Revision)> {
        self.keys.iter().filter(|(key, _)| !self.ranges.contains(key.as_bytes()))
    }
}

fn add_ranges(
    conflicts: &mut Conflicts,
    shards: ShardAccess<'_>,
    at: &Revisions,
    ranges: impl Iterator<Item = KeyRange>,
) {
    for range in ranges {
        for shard in shards.owners(&range) {
            // A shard that was not read has none: after revision zero every change conflicts.
            let read_revision = at.get(&shard).copied().unwrap_or(Revision::ZERO);
            let conflict = ReadConflict::Range { range: range.clone(), read_revision };
            conflicts.entry(shard).or_default().push(conflict);
        }
    }
}

#[cfg(test)]
mod tests {
    use aspen_core::MemoryStore;

    use super::*;
    use crate::shard_access::SOLE_SHARD;

    #[test]
    fn a_key_in_a_range_needs_no_check_of_its_own() {
        let key = |text| Key::try_from(text).unwrap();
        let read_revision = Revision::new(9);
        let mut reads = ReadSet::default();
        reads.add_keys([(key("ab"), Revision::new(3)), (key("z"), Revision::ZERO)].into_iter());
        reads.add_range(KeyRange::prefix("a"));
        reads.add_range(KeyRange::prefix("b"));
        let range = KeyRange::half_open("a", "c");
        let store = MemoryStore::new();
        let at = Revisions::from([(SOLE_SHARD, read_revision)]);
        assert_eq!(
            reads.conflicts(ShardAccess::One(&store), &at)[&SOLE_SHARD],
            [
                ReadConflict::Key { key: key("z"), expected: Revision::ZERO },
                ReadConflict::Range { range, read_revision },
            ]
        );
    }
}
