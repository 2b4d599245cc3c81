//! Metrics of conflicts between transactions, and of the turns that order them.

use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use super::prometheus::Family;
use crate::replicas::contention::Contention;

pub(super) fn families(contention: &Contention) -> [Family; 9] {
    let counters = &contention.counters;
    let counter = |name, help, value: &AtomicU64| Family::counter(name, help, value.load(Relaxed));
    [
        // This comes first because it also counts the turns that have just expired.
        Family::gauge(
            "aspen_transactions_waiting",
            "Transactions that are waiting for a turn.",
            contention.waiting(),
        ),
        counter(
            "aspen_transaction_conflicts",
            "Commits and validations rejected because data that they read had changed.",
            &counters.conflicts,
        ),
        counter(
            "aspen_transaction_lock_rejections",
            "Writes and validations rejected because a cross-shard transaction held a lock.",
            &counters.lock_rejections,
        ),
        counter(
            "aspen_transaction_turns",
            "Turns requested, to retry after a conflict or to commit on hot keys.",
            &counters.turns,
        ),
        counter(
            "aspen_transaction_turn_waits",
            "Turns that had to wait for another transaction.",
            &counters.turn_waits,
        ),
        Family::seconds(
            "aspen_transaction_turn_wait_seconds",
            "Time spent waiting for turns.",
            Duration::from_micros(counters.turn_wait_us.load(Relaxed)),
        ),
        counter(
            "aspen_transaction_turns_expired",
            "Turns that expired before their client ended them.",
            &counters.expired_turns,
        ),
        counter(
            "aspen_transaction_protections",
            "Times that a shard has protected a transaction's reads.",
            &counters.protections,
        ),
        counter(
            "aspen_writes_delayed",
            "Attempts to write that were held back for a protected transaction or a waiting read.",
            &counters.delayed_writes,
        ),
    ]
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::process::monitoring::prometheus;

    #[test]
    fn each_counter_is_exported_under_its_own_name() {
        let contention = Contention::default();
        let counters = &contention.counters;
        let expected = [
            (&counters.conflicts, 1, "aspen_transaction_conflicts_total 1"),
            (&counters.lock_rejections, 2, "aspen_transaction_lock_rejections_total 2"),
            (&counters.turns, 3, "aspen_transaction_turns_total 3"),
            (&counters.turn_waits, 4, "aspen_transaction_turn_waits_total 4"),
            (&counters.turn_wait_us, 1_500_000, "aspen_transaction_turn_wait_seconds_total 1.5"),
            (&counters.expired_turns, 5, "aspen_transaction_turns_expired_total 5"),
            (&counters.protections, 6, "aspen_transaction_protections_total 6"),
            (&counters.delayed_writes, 7, "aspen_writes_delayed_total 7"),
        ];
        expected.iter().for_each(|(counter, value, _)| counter.store(*value, Relaxed));
        let text = prometheus::text(families(&contention).into());
        for (.., line) in expected {
            assert!(text.lines().any(|found| found == line), "{line} is not in\n{text}");
        }
    }
}
