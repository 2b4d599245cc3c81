//! Tracker of a queue's messages: sent, delivered and acknowledged.

use std::cmp::Ordering;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use aspen_core::runtime::{self, Instant};
use aspen_layers::coordination::{CoordinationError, Message, MessageId};
use parking_lot::Mutex;

use crate::check::{Violation, clock_errors, count};
use crate::workload::ledger::Ledger;
use crate::workload::write_outcome::WriteOutcome;

/// Messages by name.
pub(super) struct MessageTracker {
    visibility: Duration,
    ledger: Ledger,
    deliveries: Mutex<Deliveries>,
}

#[derive(Default)]
struct Deliveries {
    next: u64,
    newest: Option<MessageId>,
    delivered: BTreeSet<String>,
    acknowledged: BTreeSet<String>,
    /// Each message's deliveries, by attempt.
    taken: BTreeMap<String, BTreeMap<u32, Delivery>>,
}

/// One delivery. The message was claimed at some time between the request and the response.
#[derive(Clone, Copy)]
struct Delivery {
    received: Instant,
    /// Until when the claim certainly hides the message from later attempts.
    hidden_until: Instant,
}

/// What was known before a message was requested.
pub(super) struct KnownBefore {
    at: Instant,
    acknowledged: BTreeSet<String>,
}

impl MessageTracker {
    pub(super) fn new(visibility: Duration) -> Self {
        Self { visibility, ledger: Ledger::default(), deliveries: Mutex::default() }
    }

    /// Notes a message before it is sent; answers its name.
    pub(super) fn begin(&self, client: u64) -> String {
        let mut deliveries = self.deliveries.lock();
        let name = format!("{client}-{}", deliveries.next);
        deliveries.next += 1;
        self.ledger.begin(&name);
        name
    }

    /// Records the outcome of sending it.
    pub(super) fn sent(&self, name: &str, result: &Result<MessageId, CoordinationError>) {
        match result {
            Ok(id) => {
                self.ledger.complete(name, WriteOutcome::Applied(id.revision()));
                let mut deliveries = self.deliveries.lock();
                deliveries.newest = deliveries.newest.max(Some(*id));
            }
            // The call timed out: the message may have been sent.
            Err(CoordinationError::DeadlinePassed) => {}
            Err(error) if error.may_have_applied() => {}
            Err(_) => self.ledger.complete(name, WriteOutcome::NotApplied),
        }
    }

    /// Returns the highest id that was acknowledged to a sender.
    pub(super) fn newest(&self) -> Option<MessageId> {
        self.deliveries.lock().newest
    }

    /// Returns what is known before a message is requested.
    pub(super) fn before_delivery(&self) -> KnownBefore {
        let acknowledged = self.deliveries.lock().acknowledged.clone();
        KnownBefore { at: runtime::now(), acknowledged }
    }

    /// Checks a delivery; returns the message's name.
    pub(super) fn delivered(
        &self,
        before: &KnownBefore,
        message: &Message,
    ) -> Result<String, Violation> {
        count("coordination", "deliveries", 1);
        let name = String::from_utf8_lossy(message.body().as_bytes()).into_owned();
        if before.acknowledged.contains(&name) {
            let rule = "an acknowledged message is not delivered again";
            return Err(Violation::new(rule, format!("{name}, attempt {}", message.attempt())));
        }
        // The visibility timeout began after the request, on a clock that runs up to 30 % too fast
        // in simulation, and 1 / 1.3 > 3 / 4.
        let hidden_until = before.at + self.visibility * 3 / 4;
        let delivery = Delivery { received: runtime::now(), hidden_until };
        let mut deliveries = self.deliveries.lock();
        let attempts = deliveries.taken.entry(name.clone()).or_default();
        if let Some(other) = overlapping(attempts, message.attempt(), delivery) {
            let detail = format!("{name}, attempts {other} and {}", message.attempt());
            return Err(Violation::new("a message is handed to one at a time", detail));
        }
        attempts.insert(message.attempt(), delivery);
        deliveries.delivered.insert(name.clone());
        Ok(name)
    }

    /// Notes that a receiver is about to give a message up.
    pub(super) fn let_go(&self, name: &str, attempt: u32) {
        let mut deliveries = self.deliveries.lock();
        if let Some(delivery) = deliveries.taken.get_mut(name).and_then(|it| it.get_mut(&attempt)) {
            delivery.hidden_until = delivery.hidden_until.min(runtime::now());
        }
    }

    /// Notes that a message was acknowledged by its receiver.
    pub(super) fn acknowledged(&self, name: &str) {
        self.deliveries.lock().acknowledged.insert(name.to_owned());
    }

    /// Checks the deliveries, after the queue is empty.
    pub(super) fn check(&self) -> Result<(), Violation> {
        self.ledger.check(&self.deliveries.lock().delivered)
    }
}

/// Returns an attempt whose claim certainly overlapped that of a new delivery. Responses arrive in
/// any order, so attempts say which claim came first.
fn overlapping(known: &BTreeMap<u32, Delivery>, attempt: u32, new: Delivery) -> Option<u32> {
    let loss = clock_errors::ttl_loss_max();
    let overlaps = |(other, old): &(&u32, &Delivery)| match attempt.cmp(other) {
        Ordering::Less => old.received + loss < new.hidden_until,
        Ordering::Equal => true,
        Ordering::Greater => new.received + loss < old.hidden_until,
    };
    known.iter().find(overlaps).map(|(other, _)| *other)
}

#[cfg(all(test, not(madsim)))]
mod tests {
    use super::*;

    #[test]
    fn claims_are_ordered_by_attempt_and_not_by_arrival() {
        let start = runtime::now();
        let delivery = |requested_ms: u64, received_ms| Delivery {
            received: start + Duration::from_millis(received_ms),
            hidden_until: start + Duration::from_millis(requested_ms + 750),
        };
        let known = BTreeMap::from([(2, delivery(2_000, 2_010))]);
        assert_eq!(overlapping(&known, 3, delivery(2_100, 2_110)), Some(2));
        assert_eq!(overlapping(&known, 3, delivery(2_100, 3_010)), None);
        assert_eq!(overlapping(&known, 2, delivery(9_000, 9_010)), Some(2));
        // The response to an earlier attempt arrives late, after or before its claim has expired.
        assert_eq!(overlapping(&known, 1, delivery(0, 2_100)), None);
        assert_eq!(overlapping(&known, 1, delivery(1_900, 2_100)), Some(2));
    }
}
