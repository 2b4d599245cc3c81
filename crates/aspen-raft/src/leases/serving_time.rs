//! The clock of a leader's leases, which stops while the leader cannot accept renewals.
//!
//! It never runs faster than real time, so a lease still lasts at least as long as was promised.

use std::time::Duration;

use aspen_core::runtime::{self, Instant};
use openraft::Instant as _;
use parking_lot::Mutex;

use crate::health::standing::doubts_links;
use crate::metrics::is_sole_voter;
use crate::replica::Replica;

/// A shorter pause of the process is no outage.
const PAUSE_MIN: Duration = Duration::from_millis(500);

pub(crate) struct ServingTime(Mutex<Outages>);

struct Outages {
    total: Duration,
    /// The end of the last outage that is part of the total.
    counted_until: Instant,
    last_read: Instant,
}

impl ServingTime {
    pub(crate) fn new() -> Self {
        let now = runtime::now();
        Self(Mutex::new(Outages { total: Duration::ZERO, counted_until: now, last_read: now }))
    }

    /// Returns the time. A leader must read it with every heartbeat, since a longer gap counts as a
    /// pause of the process. It goes back when an outage is first noticed.
    pub(crate) fn now(&self, replica: &Replica) -> Instant {
        let Replica { options, vitals, group, .. } = replica;
        let (is_alone, unconfirmed) = replica.with_metrics(|metrics| {
            (is_sole_voter(metrics), metrics.last_quorum_acked.map(|acked| acked.elapsed()))
        });
        // Slow disks, here or at the followers, are no outage: renewals still arrive.
        let cut_off = unconfirmed.filter(|time| *time > options.lease() && doubts_links(replica));
        let stalled =
            vitals.blocking(*group, vitals.stall_time).map(|io| runtime::elapsed(io.began));
        let (mut outages, now) = (self.0.lock(), runtime::now());
        let unread = now.saturating_duration_since(outages.last_read);
        let paused = Some(unread).filter(|gap| *gap > options.heartbeat() + PAUSE_MIN);
        // No heartbeat tells a sole voter that it is running.
        let outage = if is_alone { stalled } else { stalled.max(paused).max(cut_off) };
        if let Some(outage) = outage.filter(|_| !runtime::planted("outages-count-for-leases")) {
            let uncounted = now.saturating_duration_since(outages.counted_until);
            outages.total += outage.min(uncounted);
            outages.counted_until = now;
        }
        outages.last_read = now;
        now - outages.total
    }
}
