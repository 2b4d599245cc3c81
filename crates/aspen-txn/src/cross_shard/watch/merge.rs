//! The order in which the changes of several shards are delivered.
//!
//! Each shard's changes come in the order of its revisions, and those of a transaction all at once.
//! A transaction waits until its changes in all shards are next. Two that were applied in different
//! orders in different shards wait for each other: these are delivered together.
//!
//! A scoped ticket is not trusted to follow the commit protocol. It can reuse ids and finish
//! undecided transactions, which may tear its own changes but must not stop the watch.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use aspen_core::{
    PARTS_LISTED_MAX, PartState, PartsReply, Revision, ShardId, ShardRevisions, TransactionId,
    WatchEvent, WatchEvents, WatchFilter, runtime,
};

use super::spread::{Cut, Spread};

/// How many bytes of changes of one shard wait for those of others before no more are taken. More
/// lets a shard run ahead of one that is slow; less bounds the memory of a watch lower.
const QUEUE_BYTES_MAX: usize = 1024 * 1024;

/// What a queued event costs besides its key and values.
const EVENT_OVERHEAD_BYTES: usize = 128;

/// Changes that were received and are not delivered yet.
pub(super) struct MergedChanges {
    /// Where each shard began: what was applied by then is before the watch.
    start: Cut,
    shards: BTreeMap<ShardId, ShardQueue>,
    transactions: BTreeMap<TransactionId, Spread>,
    filter: WatchFilter,
    /// Shards whose next changes hold up those of others.
    awaited: BTreeSet<ShardId>,
}

struct ShardQueue {
    /// Everything up to here was delivered.
    delivered: Revision,
    /// Everything up to here was received.
    received: Revision,
    /// Up to here it is known which changes are parts of transactions over several shards.
    listed: Revision,
    changes: VecDeque<QueuedChanges>,
    bytes: usize,
}

/// What one revision has changed.
struct QueuedChanges {
    revision: Revision,
    events: WatchEvents,
    transaction: Option<TransactionId>,
}

impl ShardQueue {
    fn first_unlisted(&self) -> Option<&QueuedChanges> {
        self.changes.get(self.changes.partition_point(|changes| changes.revision <= self.listed))
    }
}

impl QueuedChanges {
    fn preceding(&self) -> Revision {
        Revision::new(self.revision.get().saturating_sub(1))
    }
}

/// What is delivered at once.
pub(super) struct Delivery {
    /// The revision; [`Revision::OF_SEVERAL_SHARDS`] when there are several.
    pub(super) revision: Revision,
    pub(super) events: WatchEvents,
}

impl MergedChanges {
    pub(super) fn new(start: Cut, filter: WatchFilter) -> Self {
        let queue = |revision: &Revision| ShardQueue {
            delivered: *revision,
            received: *revision,
            listed: *revision,
            changes: VecDeque::new(),
            bytes: 0,
        };
        let shards = start.iter().map(|(shard, revision)| (*shard, queue(revision))).collect();
        let (transactions, awaited) = (BTreeMap::new(), BTreeSet::new());
        Self { start, shards, transactions, filter, awaited }
    }

    /// Adds what a revision has changed.
    pub(super) fn push(&mut self, shard: ShardId, revision: Revision, events: WatchEvents) {
        let Some(queue) = self.shards.get_mut(&shard) else { return };
        debug_assert!(revision > queue.received, "a shard's changes arrive in order");
        queue.received = revision;
        queue.bytes += bytes_of(&events);
        queue.changes.push_back(QueuedChanges { revision, events, transaction: None });
    }

    /// Notes that everything up to a revision was received.
    pub(super) fn received(&mut self, shard: ShardId, revision: Revision) {
        if let Some(queue) = self.shards.get_mut(&shard) {
            queue.received = queue.received.max(revision);
        }
    }

    /// Whether more changes of a shard are to be taken.
    pub(super) fn has_room(&self, shard: ShardId) -> bool {
        self.awaited.contains(&shard) || !self.is_full(shard)
    }

    pub(super) fn is_full(&self, shard: ShardId) -> bool {
        let bytes_max = runtime::limit("QUEUE_BYTES_MAX", QUEUE_BYTES_MAX, 1);
        self.shards.get(&shard).is_none_or(|queue| queue.bytes >= bytes_max)
    }

    /// Whether everything that was received is delivered.
    pub(super) fn is_empty(&self) -> bool {
        self.shards.values().all(|queue| queue.changes.is_empty())
    }

    /// Returns how far each shard was delivered. That includes the revisions without changes before
    /// the next queued one: after a quiet time, the last delivered change may be compacted.
    pub(super) fn position(&self) -> ShardRevisions {
        let reached = |queue: &ShardQueue| match queue.changes.front() {
            Some(_) if runtime::planted("position-of-last-change") => queue.delivered,
            Some(next) => next.preceding(),
            None => queue.received,
        };
        self.shards.iter().map(|(shard, queue)| (*shard, reached(queue))).collect()
    }

    /// For each shard with changes of unknown transactions: after and up to which revision. The
    /// list of an idle shard may begin later than the last changes that were taken.
    pub(super) fn unlisted(&self) -> Vec<(ShardId, Revision, Revision)> {
        let unlisted = self.shards.iter().filter_map(|(shard, queue)| {
            Some((*shard, queue.first_unlisted()?.preceding(), queue.changes.back()?.revision))
        });
        unlisted.collect()
    }

    /// Takes a shard's list of parts.
    pub(super) fn list(&mut self, shard: ShardId, reply: PartsReply) {
        let Some(queue) = self.shards.get_mut(&shard) else { return };
        queue.listed = queue.listed.max(reply.through);
        if runtime::planted("watch-splits-transactions") {
            return;
        }
        for part in reply.parts {
            let place = queue.changes.binary_search_by_key(&part.revision, |it| it.revision);
            // A part without changes in the range needs no others.
            let Some(changes) = place.ok().and_then(|place| queue.changes.get_mut(place)) else {
                continue;
            };
            changes.transaction = Some(part.transaction);
            let spread = self.transactions.entry(part.transaction);
            let spread = spread.or_insert_with(|| Spread::new(part.deciding_shard));
            spread.add(shard, &part, &self.start);
        }
    }

    /// Returns the revision up to which a watched shard's parts in the range are known. Its list of
    /// parts must reach back to there, or an undelivered part may be missing from it.
    pub(super) fn reached(&self, shard: ShardId) -> Option<Revision> {
        let queue = self.shards.get(&shard)?;
        Some(queue.first_unlisted().map_or(queue.received, QueuedChanges::preceding))
    }

    /// The transactions to ask each shard about.
    pub(super) fn questions(&self) -> BTreeMap<ShardId, Vec<TransactionId>> {
        let mut questions = BTreeMap::<ShardId, Vec<TransactionId>>::new();
        for (id, spread) in &self.transactions {
            for shard in spread.questions() {
                questions.entry(shard).or_default().push(*id);
            }
        }
        let ids_max = runtime::limit("PARTS_LISTED_MAX", PARTS_LISTED_MAX, 2);
        questions.values_mut().for_each(|ids| ids.truncate(ids_max));
        questions
    }

    /// Takes a shard's answer about a transaction.
    pub(super) fn answer(&mut self, shard: ShardId, id: TransactionId, state: &PartState) {
        if let Some(spread) = self.transactions.get_mut(&id) {
            spread.answer(shard, state, &self.start);
        }
    }

    /// Returns whether a shard has yet to answer, or to apply a transaction.
    pub(super) fn has_unknowns(&self) -> bool {
        self.transactions.values().any(|it| it.revisions().is_none()) || !self.unlisted().is_empty()
    }

    /// Lets shards be asked again that have yet to apply a transaction.
    pub(super) fn ask_again(&mut self) {
        self.transactions.values_mut().for_each(Spread::ask_again);
    }

    /// The next changes to deliver; `None` when more has to be received or asked first.
    pub(super) fn next(&mut self) -> Option<Delivery> {
        loop {
            let cut = self.next_cut()?;
            let taken = self.take(&cut);
            let transactions: Vec<TransactionId> =
                taken.iter().filter_map(|changes| changes.transaction).collect();
            let delivery = self.deliver(taken);
            transactions.iter().for_each(|id| drop(self.transactions.remove(id)));
            if delivery.is_some() {
                return delivery;
            }
        }
    }

    fn next_cut(&mut self) -> Option<Cut> {
        self.awaited.clear();
        let first: Vec<ShardId> = self.shards.keys().copied().collect();
        first.into_iter().find_map(|shard| self.cut_from(shard))
    }

    /// Follows what has to be delivered before a shard's next changes, to something that needs
    /// nothing else first.
    fn cut_from(&mut self, mut shard: ShardId) -> Option<Cut> {
        let mut visited = BTreeSet::new();
        loop {
            let cut = self.spread_of(shard, self.head(shard)?)?;
            if !self.has_all(&cut) {
                return None;
            }
            let earlier = cut.iter().find(|(shard, at)| self.head_revision(**shard) < Some(**at));
            match earlier {
                None => return Some(cut),
                Some((blocked, _)) if !visited.insert(*blocked) => return self.closed(cut),
                Some((blocked, _)) => shard = *blocked,
            }
        }
    }

    fn head(&self, shard: ShardId) -> Option<&QueuedChanges> {
        self.shards.get(&shard)?.changes.front()
    }

    fn head_revision(&self, shard: ShardId) -> Option<Revision> {
        self.head(shard).map(|head| head.revision)
    }

    /// Every revision that belongs to a revision of a shard; `None` while that is not known.
    fn spread_of(&self, shard: ShardId, changes: &QueuedChanges) -> Option<Cut> {
        if self.shards.get(&shard)?.listed < changes.revision {
            return None;
        }
        let mut cut = Cut::from([(shard, changes.revision)]);
        if let Some(spread) = changes.transaction.and_then(|id| self.transactions.get(&id)) {
            let is_due = |(other, at): &(&ShardId, &Revision)| {
                **other != shard && self.shards.get(other).is_some_and(|it| it.delivered < **at)
            };
            cut.extend(spread.revisions()?.iter().filter(is_due));
        }
        Some(cut)
    }

    /// Whether everything up to a cut was received and listed; notes the shards that are behind.
    fn has_all(&mut self, cut: &Cut) -> bool {
        let missing = cut.iter().filter(|(shard, at)| {
            let last = self.shards.get(shard).and_then(|queue| queue.changes.back());
            last.is_none_or(|last| last.revision < **at)
        });
        let missing: Vec<ShardId> = missing.map(|(shard, _)| *shard).collect();
        self.awaited.extend(&missing);
        missing.is_empty()
            && cut
                .iter()
                .all(|(shard, at)| self.shards.get(shard).is_some_and(|it| it.listed >= *at))
    }

    /// The smallest cut around another that splits no transaction.
    fn closed(&mut self, mut cut: Cut) -> Option<Cut> {
        loop {
            let mut grown = cut.clone();
            for (shard, at) in &cut {
                let inside = self.shards.get(shard)?.changes.iter();
                for changes in inside.take_while(|changes| changes.revision <= *at) {
                    for (shard, at) in self.spread_of(*shard, changes)? {
                        let reached = grown.entry(shard).or_insert(at);
                        *reached = at.max(*reached);
                    }
                }
            }
            if !self.has_all(&grown) {
                return None;
            }
            if grown == cut {
                return Some(cut);
            }
            cut = grown;
        }
    }

    /// Removes the changes up to a cut, in which no transaction is split.
    fn take(&mut self, cut: &Cut) -> Vec<QueuedChanges> {
        let mut taken = Vec::new();
        for (shard, at) in cut {
            let Some(queue) = self.shards.get_mut(shard) else { continue };
            let count = queue.changes.partition_point(|changes| changes.revision <= *at);
            taken.extend(
                queue.changes.drain(..count).inspect(|it| queue.bytes -= bytes_of(&it.events)),
            );
            queue.delivered = queue.delivered.max(*at);
            debug_assert!(queue.delivered <= queue.received);
            debug_assert!(queue.bytes == 0 || !queue.changes.is_empty());
        }
        taken
    }

    /// Joins what was taken; `None` when none of it is wanted.
    fn deliver(&self, mut taken: Vec<QueuedChanges>) -> Option<Delivery> {
        taken.retain(|changes| changes.transaction.is_none_or(|id| !self.is_before(id)));
        if let [changes] = &taken[..]
            && self.filter == WatchFilter::All
        {
            let QueuedChanges { revision, events, .. } = changes;
            return Some(Delivery { revision: *revision, events: events.clone() });
        }
        let revision = match &taken[..] {
            [changes] => changes.revision,
            _ => Revision::OF_SEVERAL_SHARDS,
        };
        let events = taken.into_iter().flat_map(|changes| changes.events);
        let mut events: Vec<WatchEvent> =
            events.filter(|event| self.filter.admits(event.is_delete())).collect();
        events.sort_by(|a, b| (a.key(), a.revision()).cmp(&(b.key(), b.revision())));
        (!events.is_empty()).then(|| Delivery { revision, events: events.into() })
    }

    /// Whether a shard had applied a transaction when the watch began. It was decided by then, so
    /// all of it is before the watch.
    fn is_before(&self, id: TransactionId) -> bool {
        let spread = self.transactions.get(&id).and_then(Spread::revisions);
        let mut revisions = spread.into_iter().flatten();
        revisions.any(|(shard, at)| self.start.get(shard) >= Some(at))
    }
}

fn bytes_of(events: &WatchEvents) -> usize {
    events.iter().map(|event| event.len_bytes() + EVENT_OVERHEAD_BYTES).sum()
}

#[cfg(test)]
mod tests;
