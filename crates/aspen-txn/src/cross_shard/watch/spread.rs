//! The shards in which a transaction has changed the range of a watch.

use std::collections::{BTreeMap, BTreeSet};

use aspen_core::{PartState, Revision, ShardId, TransactionPart};

/// A revision of each of some shards.
pub(super) type Cut = BTreeMap<ShardId, Revision>;

/// What is known of where a transaction has changed the range.
pub(super) struct Spread {
    deciding_shard: ShardId,
    revisions: Cut,
    /// The shards that may have changed it too; `None` until the deciding shard has listed them.
    open: Option<BTreeSet<ShardId>>,
    /// Those of them whose changes are still to come.
    prepared: BTreeSet<ShardId>,
}

impl Spread {
    pub(super) fn new(deciding_shard: ShardId) -> Self {
        Self { deciding_shard, revisions: Cut::new(), open: None, prepared: BTreeSet::new() }
    }

    /// Adds a part whose changes were received. `watched` are the shards of the range.
    pub(super) fn add(&mut self, shard: ShardId, part: &TransactionPart, watched: &Cut) {
        if shard == self.deciding_shard {
            self.list(&part.participants, watched);
        }
        self.found(shard, Some(part.revision));
    }

    /// Takes the answer of a shard.
    pub(super) fn answer(&mut self, shard: ShardId, state: &PartState, watched: &Cut) {
        match state {
            PartState::Applied { revision, participants } => {
                if shard == self.deciding_shard {
                    self.list(participants, watched);
                }
                self.found(shard, revision.filter(|_| watched.contains_key(&shard)));
            }
            PartState::Prepared => drop(self.prepared.insert(shard)),
            PartState::Unlisted => {
                // The deciding shard applied its part first, and so drops it first. Without its
                // list of participants, any shard may have a part.
                if shard == self.deciding_shard {
                    self.list(&Vec::from_iter(watched.keys().copied()), watched);
                }
                self.found(shard, None);
            }
        }
    }

    fn list(&mut self, participants: &[ShardId], watched: &Cut) {
        let others = participants.iter().filter(|shard| watched.contains_key(shard));
        let open = others.filter(|shard| !self.revisions.contains_key(shard)).copied();
        self.open.get_or_insert_with(|| open.collect());
    }

    fn found(&mut self, shard: ShardId, revision: Option<Revision>) {
        self.revisions.extend(revision.map(|revision| (shard, revision)));
        if let Some(open) = &mut self.open {
            open.remove(&shard);
        }
        self.prepared.remove(&shard);
    }

    /// The shards to ask.
    pub(super) fn questions(&self) -> Vec<ShardId> {
        match &self.open {
            None => vec![self.deciding_shard],
            Some(open) => open.difference(&self.prepared).copied().collect(),
        }
    }

    /// Lets the shards be asked again that have yet to apply their part.
    pub(super) fn ask_again(&mut self) {
        self.prepared.clear();
    }

    /// Every revision that has changed the range; `None` while some may be missing.
    pub(super) fn revisions(&self) -> Option<&Cut> {
        self.open.as_ref().filter(|open| open.is_empty()).map(|_| &self.revisions)
    }
}
