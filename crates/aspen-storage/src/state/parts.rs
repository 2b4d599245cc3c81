//! The list of the parts that a group has applied of transactions over several shards.

use std::collections::BTreeMap;

use aspen_core::{
    PARTS_KEPT_MAX, PARTS_LISTED_MAX, Revision, TransactionId, TransactionPart, runtime,
};

use super::StateError;

/// Every part above a revision, which is at least the horizon.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct PartTable {
    parts: BTreeMap<(Revision, TransactionId), TransactionPart>,
    revisions: BTreeMap<TransactionId, Revision>,
    /// Parts up to this revision are not on the list.
    floor: Revision,
}

impl PartTable {
    /// The list of these parts, complete above a revision.
    pub fn load(floor: Revision, parts: Vec<TransactionPart>) -> Self {
        let mut table = Self { floor, ..Self::default() };
        parts.into_iter().for_each(|part| table.insert(part));
        table
    }

    /// The revision above which the list is complete.
    pub fn floor(&self) -> Revision {
        self.floor
    }

    /// Every part, in the order of revisions.
    pub fn iter(&self) -> impl Iterator<Item = &TransactionPart> {
        self.parts.values()
    }

    /// Adds a part, and drops the oldest when there are too many.
    pub(super) fn add(&mut self, part: TransactionPart) {
        self.insert(part);
        if self.parts.len() > runtime::limit("PARTS_KEPT_MAX", PARTS_KEPT_MAX, 500)
            && let Some(((revision, transaction), _)) = self.parts.pop_first()
        {
            self.revisions.remove(&transaction);
            self.floor = self.floor.max(revision);
        }
    }

    fn insert(&mut self, part: TransactionPart) {
        self.revisions.insert(part.transaction, part.revision);
        self.parts.insert((part.revision, part.transaction), part);
    }

    /// Drops the parts up to a revision. Those that changed nothing and followed it stay: in an
    /// idle shard they may be recent, and watches before 0.1.5 fail without their participants.
    pub(super) fn forget(&mut self, revision: Revision) {
        self.floor = self.floor.max(revision);
        let end = (revision.next(), TransactionId::default());
        let is_old = |part: &TransactionPart| part.has_changes || part.revision < revision;
        for (_, part) in self.parts.extract_if(..end, |_, part| is_old(part)) {
            self.revisions.remove(&part.transaction);
        }
    }

    /// The part of a transaction.
    pub fn of(&self, transaction: TransactionId) -> Option<&TransactionPart> {
        let revision = *self.revisions.get(&transaction)?;
        self.parts.get(&(revision, transaction))
    }

    /// The parts with changes above a revision and up to another, and up to where they are all.
    ///
    /// # Errors
    /// [`StateError::Compacted`] when the list does not reach back to the first revision.
    pub fn between(
        &self,
        after: Revision,
        through: Revision,
    ) -> Result<(Vec<TransactionPart>, Revision), StateError> {
        if after < self.floor {
            return Err(StateError::Compacted { requested: after.next(), horizon: self.floor });
        }
        let first = (after.next(), TransactionId { begun_ms: 0, nonce: [0; 16] });
        let later = self.parts.range(first..).map(|(_, part)| part);
        let inside = later.take_while(|part| part.revision <= through);
        let listed_max = runtime::limit("PARTS_LISTED_MAX", PARTS_LISTED_MAX, 2);
        let listed = inside.filter(|part| part.has_changes).take(listed_max);
        let listed: Vec<TransactionPart> = listed.cloned().collect();
        let through = match listed.last() {
            Some(last) if listed.len() == listed_max => last.revision,
            _ => through,
        };
        Ok((listed, through))
    }
}

#[cfg(test)]
mod tests {
    use aspen_core::ShardId;

    use super::*;

    fn part(revision: u64) -> TransactionPart {
        TransactionPart {
            revision: Revision::new(revision),
            transaction: TransactionId { begun_ms: revision, nonce: [0; 16] },
            deciding_shard: ShardId::new(1),
            participants: Vec::new(),
            has_changes: true,
        }
    }

    #[test]
    fn what_is_dropped_is_compacted() {
        let mut table = PartTable::default();
        (1..=PARTS_KEPT_MAX as u64 + 1).for_each(|revision| table.add(part(revision)));
        let (first, last) = (Revision::new(1), Revision::new(PARTS_KEPT_MAX as u64 + 1));
        assert_eq!((table.floor(), table.iter().count()), (first, PARTS_KEPT_MAX));
        assert!(matches!(table.between(Revision::ZERO, last), Err(StateError::Compacted { .. })));
        assert_eq!(table.of(part(1).transaction), None);
        table.forget(Revision::new(50));
        let (listed, through) = table.between(Revision::new(50), Revision::new(52)).unwrap();
        assert_eq!((listed, through), (vec![part(51), part(52)], Revision::new(52)));
    }

    #[test]
    fn a_part_without_changes_outlives_the_revision_before_it() {
        let (revision, empty) =
            (Revision::new(1), TransactionPart { has_changes: false, ..part(9) });
        let empty = TransactionPart { revision, ..empty };
        let mut table = PartTable::load(Revision::ZERO, vec![part(1), empty.clone()]);
        table.forget(revision);
        assert_eq!(Vec::from_iter(table.iter()), [&empty]);
        table.forget(revision.next());
        assert_eq!(table.of(empty.transaction), None);
    }

    #[test]
    fn a_long_list_is_cut_at_a_part() {
        let max = PARTS_LISTED_MAX as u64;
        let table = PartTable::load(Revision::ZERO, (1..=max + 5).map(part).collect());
        let (listed, through) = table.between(Revision::ZERO, Revision::new(max + 5)).unwrap();
        assert_eq!((listed.len() as u64, through), (max, Revision::new(max)));
    }
}
