//! Tests of the order in which changes are delivered.

use aspen_core::{Key, TransactionPart, WatchChange};

use super::*;

/// Two shards whose changes come as the tests say.
struct Shards(MergedChanges);

fn id(number: u64) -> TransactionId {
    TransactionId { begun_ms: number, nonce: [0; 16] }
}

impl Shards {
    fn new() -> Self {
        let start = Cut::from([0, 1].map(|shard| (ShardId::new(shard), Revision::ZERO)));
        Self(MergedChanges::new(start, WatchFilter::All))
    }

    /// A shard removes the key of a revision, for a transaction if one is named.
    fn change(&mut self, shard: u16, at: u64, transaction: Option<u64>) {
        let (shard, revision) = (ShardId::new(shard), Revision::new(at));
        let key = Key::try_from(format!("{shard}/{at}").as_str()).unwrap();
        let change = WatchChange::Delete { key, revision };
        self.0.push(shard, revision, vec![WatchEvent { change, previous: None }].into());
        let part = transaction.map(|transaction| TransactionPart {
            revision,
            transaction: id(transaction),
            deciding_shard: ShardId::new(0),
            participants: if shard.get() == 0 { vec![ShardId::new(1)] } else { Vec::new() },
            has_changes: true,
        });
        let parts = part.into_iter().collect();
        self.0.list(shard, PartsReply { parts, through: revision, states: Vec::new() });
    }

    fn next(&mut self) -> Vec<String> {
        let events = self.0.next().map(|delivery| delivery.events);
        events.into_iter().flatten().map(|event| event.key().to_string()).collect()
    }
}

#[test]
fn what_comes_before_a_transaction_is_delivered_first() {
    let mut shards = Shards::new();
    shards.change(0, 1, Some(7));
    shards.change(0, 2, None);
    assert_eq!(shards.next(), [""; 0], "the other shard has yet to apply it");
    shards.change(1, 1, None);
    shards.change(1, 2, Some(7));
    assert_eq!(shards.next(), ["1/1"]);
    assert_eq!(shards.next(), ["0/1", "1/2"]);
    assert_eq!(shards.next(), ["0/2"]);
    assert_eq!(shards.next(), [""; 0]);
}

/// Two transactions that do not touch the same keys may be applied in different orders by two
/// shards. Neither can come first.
#[test]
fn transactions_in_opposite_orders_come_together() {
    let mut shards = Shards::new();
    shards.change(0, 1, Some(7));
    shards.change(0, 2, None);
    shards.change(0, 3, Some(8));
    shards.change(1, 1, Some(8));
    assert_eq!(shards.next(), [""; 0]);
    assert!(shards.0.has_room(ShardId::new(1)));
    shards.change(1, 2, Some(7));
    shards.change(1, 3, None);
    assert_eq!(shards.next(), ["0/1", "0/2", "0/3", "1/1", "1/2"]);
    assert_eq!(shards.next(), ["1/3"]);
}

#[test]
fn a_shard_that_is_ahead_waits_for_the_others() {
    let mut shards = Shards::new();
    shards.change(0, 1, Some(7));
    let large = WatchEvent {
        change: WatchChange::Delete {
            key: Key::try_from("k").unwrap(),
            revision: Revision::new(2),
        },
        previous: None,
    };
    let count = QUEUE_BYTES_MAX;
    shards.0.push(ShardId::new(0), Revision::new(2), vec![large; count].into());
    assert_eq!(shards.next(), [""; 0]);
    assert!(!shards.0.has_room(ShardId::new(0)));
    assert!(shards.0.has_room(ShardId::new(1)));
}

/// Until a part is listed, it would be delivered even if its transaction precedes the watch.
#[test]
fn a_transaction_waits_until_all_of_its_parts_are_listed() {
    let (mut shards, other, revision) = (Shards::new(), ShardId::new(1), Revision::new(1));
    shards.change(0, 1, Some(7));
    shards.0.push(other, revision, Vec::new().into());
    let applied = PartState::Applied { revision: Some(revision), participants: Vec::new() };
    shards.0.answer(other, id(7), &applied);
    assert_eq!(shards.next(), [""; 0]);
    shards.0.list(other, PartsReply { through: revision, ..PartsReply::default() });
    assert_eq!(shards.next(), ["0/1"]);
}

#[test]
fn questions_stay_within_the_limit_of_a_request() {
    let mut shards = Shards::new();
    (1..=PARTS_LISTED_MAX as u64 + 1).for_each(|at| shards.change(0, at, Some(at)));
    assert_eq!(shards.0.questions()[&ShardId::new(1)].len(), PARTS_LISTED_MAX);
}

#[test]
fn a_position_does_not_fall_back_to_the_last_change() {
    let (mut shards, quiet) = (Shards::new(), ShardId::new(1));
    shards.0.received(quiet, Revision::new(185));
    shards.change(0, 1, None);
    shards.change(1, 190, None);
    assert_eq!(shards.next(), ["0/1"]);
    assert_eq!(shards.0.position().get(quiet), Some(Revision::new(189)));
}

#[test]
fn a_transaction_is_delivered_after_its_deciding_shard_has_stopped_listing_it() {
    let mut shards = Shards::new();
    shards.change(1, 1, Some(7));
    assert_eq!(shards.next(), [""; 0]);
    shards.0.answer(ShardId::new(0), id(7), &PartState::Unlisted);
    assert_eq!(shards.next(), ["1/1"]);
}
