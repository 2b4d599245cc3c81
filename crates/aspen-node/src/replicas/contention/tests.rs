#![allow(clippy::unwrap_used, clippy::panic)]

use aspen_core::runtime::Instant;
use aspen_core::{Key, Operation, ReadConflict, Revision, TicketId};

use super::*;

const HOLD: Duration = Duration::from_millis(300);
const SHARD: GroupId = GroupId::from_raw(1);

/// A transaction that reads and writes keys of one letter each.
fn part(reads: &str, writes: &str) -> Transaction {
    let key = |byte| Key::new(vec![byte]).unwrap();
    let read = |byte| ReadConflict::Key { key: key(byte), expected: Revision::ZERO };
    Transaction {
        read_conflicts: reads.bytes().map(read).collect(),
        success: writes.bytes().map(|byte| Operation::Delete { key: key(byte) }).collect(),
        ..Transaction::default()
    }
}

fn client(number: u8) -> EndpointKey {
    EndpointKey::new([number; 32])
}

fn scoped(number: u8) -> EndpointKey {
    EndpointKey::new(TicketId::new([number; 16]).tag().mark([number; 32]))
}

fn claim(owner: EndpointKey, number: u64, reads: &str, writes: &str) -> Arc<OwnedClaim> {
    let id = TransactionId { begun_ms: number, nonce: [0; 16] };
    let footprint = Footprint::of([&part(reads, writes)].into_iter());
    OwnedClaim::new(owner, Claim { id, footprint, hold_ms: HOLD.as_millis() as u64 }).unwrap()
}

struct Fixture {
    queue: TurnQueue,
    now: Instant,
}

impl Fixture {
    fn new() -> Self {
        Self { queue: TurnQueue::default(), now: runtime::now() }
    }

    /// Returns whether the claim has its turn.
    fn join(&mut self, claim: &Arc<OwnedClaim>) -> bool {
        matches!(self.queue.join(claim, self.now, |_| ()).unwrap(), Place::Granted { .. })
    }

    fn holds(&self, claim: &OwnedClaim) -> bool {
        matches!(self.queue.place_of(claim.owner, claim.id), Place::Granted { .. })
    }

    fn leave(&mut self, claim: &OwnedClaim) {
        self.queue.leave(claim.owner, claim.id, self.now);
    }

    fn pass(&mut self, time: Duration) {
        self.now += time;
        self.queue.expire(self.now, &ContentionCounters::default());
    }
}

#[test]
fn contenders_for_one_key_go_in_order_and_others_do_not_wait() {
    let mut fixture = Fixture::new();
    let claims: Vec<_> = (0..4).map(|number| claim(client(1), number, "a", "a")).collect();
    let granted: Vec<_> = claims.iter().map(|claim| fixture.join(claim)).collect();
    assert_eq!(granted, [true, false, false, false]);
    assert!(fixture.join(&claim(client(1), 9, "b", "b")));
    fixture.queue.leave(client(2), claims[0].id, fixture.now);
    for turn in 0..claims.len() {
        let holders: Vec<_> = (0..4).filter(|index| fixture.holds(&claims[*index])).collect();
        assert_eq!(holders, [turn]);
        fixture.leave(&claims[turn]);
    }
}

/// Writers of `a` and `b` overlap, so the reader never finds both keys free by chance.
#[test]
fn a_waiter_is_overtaken_only_a_few_times() {
    let mut fixture = Fixture::new();
    let writer = |number| claim(client(1), number, "", ["a", "b"][number as usize % 2]);
    let reader = claim(client(2), 0, "ab", "c");
    assert!(fixture.join(&writer(0)) && !fixture.join(&reader));
    let overtaken = (1..100).take_while(|number| {
        let is_granted = fixture.join(&writer(*number));
        fixture.leave(&writer(number - 1));
        is_granted
    });
    assert!((1..=8).contains(&overtaken.count()));
    assert!(fixture.holds(&reader));
}

#[test]
fn a_late_holder_blocks_only_those_that_could_invalidate_a_read() {
    let cross_shard = |number: u8, reads, writes| {
        let id = TransactionId { begun_ms: 0, nonce: [number; 16] };
        let footprint = Footprint::of([&part(reads, ""), &part("", writes)].into_iter());
        let claim = Claim { id, footprint, hold_ms: HOLD.as_millis() as u64 };
        OwnedClaim::new(client(number), claim).unwrap()
    };
    let mut fixture = Fixture::new();
    let claims = [cross_shard(1, "a", "r"), cross_shard(2, "b", "r"), cross_shard(3, "b", "a")];
    assert_eq!(claims.each_ref().map(|claim| fixture.join(claim)), [true, false, false]);
    fixture.pass(HOLD / 2);
    assert_eq!(claims.each_ref().map(|claim| fixture.holds(claim)), [true, true, false]);
}

#[test]
fn a_dead_client_delays_others_by_one_turn_however_many_it_asked_for() {
    let mut fixture = Fixture::new();
    let dead: Vec<_> = (0..10).map(|number| claim(client(1), number, "a", "a")).collect();
    assert_eq!(dead.iter().filter(|claim| fixture.join(claim)).count(), 1);
    let live = claim(client(2), 0, "a", "a");
    assert!(!fixture.join(&live));
    fixture.pass(HOLD);
    assert!(fixture.holds(&live));

    // One that was only slow keeps its place.
    let newcomer = claim(client(3), 0, "a", "a");
    assert!(!fixture.join(&newcomer) && !fixture.join(&dead[5]));
    fixture.leave(&live);
    assert!(fixture.holds(&dead[5]) && !fixture.holds(&newcomer));
    (0..3).for_each(|_| fixture.pass(Duration::from_millis(2 * TURN_POLL_MS)));
    assert!(fixture.queue.is_empty());
}

#[test]
fn a_scoped_ticket_delays_only_itself_and_has_a_quota() {
    let mut fixture = Fixture::new();
    assert!(fixture.join(&claim(scoped(1), 0, "a", "a")));
    assert!(fixture.join(&claim(client(2), 0, "ab", "ab")));
    for number in 1..quota(CLAIMS_MAX) as u64 {
        assert!(!fixture.join(&claim(scoped(1), number, "a", "a")));
    }
    let excess = fixture.queue.join(&claim(scoped(1), u64::MAX, "a", "a"), fixture.now, |_| ());
    assert!(matches!(excess, Err(ReadError::Overloaded(_))));
    assert!(fixture.join(&claim(client(2), 1, "c", "c")));
}

#[test]
fn a_protection_holds_back_other_writes_to_its_reads_until_it_ends() {
    let (protections, now) = (Protections::default(), runtime::now());
    let holds = |writer, write: &Transaction, at| protections.holds_back(SHARD, writer, write, at);
    assert!(protections.insert(SHARD, claim(client(1), 0, "ab", "a"), now).unwrap());
    assert!(holds(client(2), &part("", "b"), now) && holds(client(1), &part("b", "b"), now));
    assert!(holds(client(2), &part("ab", "a"), now) && !holds(client(1), &part("ab", "a"), now));
    assert!(!holds(client(2), &part("ab", "c"), now));

    assert!(!protections.insert(SHARD, claim(client(1), 0, "c", "c"), now + HOLD / 2).unwrap());
    assert!(holds(client(2), &part("", "c"), now) && !holds(client(2), &part("", "b"), now));
    assert!(!holds(client(2), &part("", "c"), now + HOLD), "a new footprint has extended it");
    assert!(protections.is_empty());
}

#[test]
fn of_two_protected_commits_exactly_one_goes_first() {
    for (older, is_younger_held) in [(client(1), true), (scoped(1), false)] {
        let (protections, now) = (Protections::default(), runtime::now());
        protections.insert(SHARD, claim(older, 1, "a", "b"), now).unwrap();
        protections.insert(SHARD, claim(client(2), 2, "b", "a"), now).unwrap();
        assert!(!protections.holds_back(SHARD, older, &part("a", "b"), now));
        assert_eq!(protections.holds_back(SHARD, client(2), &part("b", "a"), now), is_younger_held);
    }
}
