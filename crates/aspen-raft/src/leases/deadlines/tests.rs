#![allow(clippy::unwrap_used, clippy::panic)]

use aspen_core::runtime;

use super::*;

fn lease(id: u64, grant: u64, ttl_ms: u64) -> (LeaseId, LeaseTerms) {
    (LeaseId::new(id), LeaseTerms { grant, ttl_ms })
}

fn ms(ms: u64) -> Duration {
    Duration::from_millis(ms)
}

fn due(deadlines: &mut LeaseDeadlines, now: Instant) -> Vec<u64> {
    deadlines.take_due(now, 10).iter().map(|expiring| expiring.lease.get()).collect()
}

#[test]
fn leases_end_in_the_order_of_their_deadlines() {
    let (start, mut deadlines) = (runtime::now(), LeaseDeadlines::default());
    deadlines.load(vec![lease(1, 0, 3_000), lease(2, 1, 1_000), lease(3, 2, 2_000)], start);
    assert_eq!(deadlines.next(start), Some(start + ms(1_000)));
    assert_eq!(due(&mut deadlines, start + ms(999)), [0; 0]);
    assert_eq!(due(&mut deadlines, start + ms(2_000)), [2, 3]);
    deadlines.apply(vec![(LeaseId::new(2), None), (LeaseId::new(3), None)], start);
    assert_eq!(deadlines.next(start), Some(start + ms(3_000)));
}

#[test]
fn keeping_alive_counts_from_the_given_time_and_never_takes_any() {
    let (start, mut deadlines) = (runtime::now(), LeaseDeadlines::default());
    deadlines.load(vec![lease(1, 0, 1_000)], start + ms(500));
    let id = LeaseId::new(1);
    assert_eq!(deadlines.keep_alive(id, start), KeepAliveOutcome::Alive(1_000));
    assert_eq!(deadlines.next(start), Some(start + ms(1_500)));
    assert_eq!(deadlines.keep_alive(id, start + ms(900)), KeepAliveOutcome::Alive(1_000));
    assert_eq!(deadlines.remaining(id, start + ms(1_000)), Some((1_000, ms(900))));
    assert_eq!(deadlines.keep_alive(LeaseId::new(2), start), KeepAliveOutcome::Gone);
}

#[test]
fn a_lease_whose_end_may_have_been_proposed_is_not_kept_alive() {
    let (start, mut deadlines) = (runtime::now(), LeaseDeadlines::default());
    deadlines.load(vec![lease(1, 0, 1_000), lease(2, 1, 9_000)], start);
    let (id, later) = (LeaseId::new(1), start + ms(1_000));
    let taken = deadlines.take_due(later, 10);
    assert_eq!(deadlines.keep_alive(id, later), KeepAliveOutcome::Ending);
    assert_eq!(deadlines.remaining(id, later), Some((1_000, ms(0))));
    assert_eq!(deadlines.take_due(later, 10), taken, "it is proposed until it has ended");
    deadlines.apply(vec![(id, None)], later);
    assert_eq!(deadlines.keep_alive(id, later), KeepAliveOutcome::Gone);
}

#[test]
fn a_lease_granted_again_has_its_own_deadline() {
    let (start, mut deadlines) = (runtime::now(), LeaseDeadlines::default());
    deadlines.load(vec![lease(1, 0, 1_000)], start);
    deadlines.take_due(start + ms(1_000), 10);
    let (id, again) = lease(1, 5, 1_000);
    deadlines.apply(vec![(id, Some(again))], start + ms(1_000));
    assert_eq!(due(&mut deadlines, start + ms(1_999)), [0; 0]);
    deadlines.apply(vec![(id, Some(again))], start + ms(1_999));
    let named = deadlines.take_due(start + ms(2_000), 10);
    assert_eq!(named, [ExpiringLease { lease: id, grant: 5 }], "old news change nothing");
}

#[test]
fn loading_again_forgets_what_is_gone_and_keeps_what_is_known() {
    let (start, mut deadlines) = (runtime::now(), LeaseDeadlines::default());
    deadlines.load(vec![lease(1, 0, 1_000), lease(2, 1, 1_000)], start);
    deadlines.load(vec![lease(2, 1, 1_000), lease(3, 2, 1_000)], start + ms(500));
    assert_eq!(due(&mut deadlines, start + ms(1_000)), [2]);
    assert_eq!(due(&mut deadlines, start + ms(1_500)), [2, 3]);
    assert_eq!(deadlines.keep_alive(LeaseId::new(1), start), KeepAliveOutcome::Gone);
}

#[test]
fn lists_page_by_id_and_leave_private_leases_out() {
    let (start, mut deadlines) = (runtime::now(), LeaseDeadlines::default());
    let private = LeaseId::PRIVATE_FIRST.get() + 7;
    deadlines.load([1, 2, 3, private].map(|id| lease(id, id, 1_000)).into(), start);
    let (first, more) = deadlines.list(LeaseId::UNCHOSEN, 2);
    assert_eq!((first, more), (vec![LeaseId::new(1), LeaseId::new(2)], true));
    assert_eq!(deadlines.list(LeaseId::new(2), 2), (vec![LeaseId::new(3)], false));
    assert_eq!(deadlines.list(LeaseId::new(u64::MAX), 2), (vec![], false));
    assert_eq!(deadlines.list(LeaseId::new(private - 7 - 1), 2), (vec![], false));
}

#[test]
fn the_mark_of_a_load_is_no_lease_that_could_end() {
    let (start, mut deadlines) = (runtime::now(), LeaseDeadlines::default());
    let marks = [LoadId::new(u64::MAX), LoadId::of_resize(1)].map(LoadId::mark);
    deadlines.load(marks.map(|mark| lease(mark.get(), 0, 1_000)).into(), start);
    assert_eq!((deadlines.count(), deadlines.next(start)), (0, None));
    assert_eq!(due(&mut deadlines, start + ms(1_000)), [0; 0]);
    assert_eq!(deadlines.list(LeaseId::UNCHOSEN, 10), (vec![], false));
}

fn mark(load: LoadId, grant: u64) -> LeaseChange {
    (load.mark(), Some(LeaseTerms { grant, ttl_ms: 1 }))
}

fn granted(id: u64, grant: u64) -> LeaseChange {
    (LeaseId::new(id), Some(LeaseTerms { grant, ttl_ms: 10_000 }))
}

fn left_ms(deadlines: &LeaseDeadlines, id: u64, now: Instant) -> u128 {
    deadlines.remaining(LeaseId::new(id), now).unwrap().1.as_millis()
}

#[test]
fn a_failed_cutover_or_a_refused_restore_does_not_renew_leases_but_a_restore_does() {
    let own = LeaseId::PRIVATE_FIRST.get();
    for (load, loaded, shared_ms) in [
        (LoadId::of_resize(1), None, 4_000),
        (LoadId::new(1), None, 4_000),
        (LoadId::new(1), Some(granted(9, 4)), 10_000),
    ] {
        let (start, mut deadlines) = (runtime::now(), LeaseDeadlines::default());
        deadlines.apply(vec![granted(1, 0), granted(2, 1), granted(own, 2)], start);
        deadlines.apply(vec![mark(load, 3)], start + ms(6_000));
        deadlines.apply(loaded.into_iter().collect(), start + ms(6_500));
        // A client has revoked lease 2 and granted it again right after the reopening.
        let reopened = vec![granted(1, 4), granted(2, 7), granted(own, 6), (load.mark(), None)];
        let now = start + ms(7_000);
        deadlines.apply(reopened, now);
        assert_eq!([1, 2].map(|id| left_ms(&deadlines, id, now)), [shared_ms, 10_000]);
    }
}

#[test]
fn a_new_shard_opens_with_whole_ttls() {
    let (start, mut deadlines) = (runtime::now(), LeaseDeadlines::default());
    let [first, second] = [1, 2].map(LoadId::of_resize);
    deadlines.apply(vec![granted(1, 1), mark(first, 0)], start);
    deadlines.apply(vec![(first.mark(), None), mark(second, 2)], start + ms(9_000));
    let now = start + ms(9_500);
    deadlines.apply(vec![granted(1, 3), (second.mark(), None)], now);
    assert_eq!(left_ms(&deadlines, 1, now), 10_000);
}

#[test]
fn a_copy_follows_its_home_but_keeps_its_own_promises() {
    let (start, mut deadlines) = (runtime::now(), LeaseDeadlines::default());
    deadlines.apply(vec![granted(1, 0), granted(2, 1)], start);
    deadlines.keep_alive(LeaseId::new(2), start);
    for (lease, _) in deadlines.take_unchecked(10) {
        deadlines.follow_home(lease, start + ms(500));
    }
    assert_eq!([1, 2].map(|id| left_ms(&deadlines, id, start)), [500, 10_000]);
    assert_eq!(due(&mut deadlines, start + ms(500)), [1]);
}
