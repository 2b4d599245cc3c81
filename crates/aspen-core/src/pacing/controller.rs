//! The choice of a rate from the clients' latencies.
//!
//! The lowest rate is taken to be harmless, so latencies at that rate are the *usual* ones. If
//! clients get slower for another reason, the rate falls, and the usual latencies are learnt anew.

use std::collections::VecDeque;
use std::time::Duration;

use super::{ClusterLatencies, FineHistogram};

/// The lowest rate in bytes per second. It ensures that the work ends.
const RATE_MIN: u64 = 1_000_000;
const RATE_MAX: u64 = 1_000 * RATE_MIN;

/// The lowest rate as a multiple of the clients' writes. A copy holds back the history or the log
/// of those, and a resize copies them too. At this rate they add up to half of the data at most.
const WRITES_OUTRUN: u64 = 3;

/// The rate of writes is a moving average over about this many intervals.
const WRITE_INTERVALS: u64 = 8;

/// How many intervals at the lowest rate make up the usual latencies.
const USUAL_INTERVALS_MIN: usize = 6;
const USUAL_INTERVALS_MAX: usize = 40;

/// Delays below this many microseconds are lost in a client's round trip.
const NOISE_US: u32 = 100;

/// One in this many requests may take twice the usual 99th percentile.
const REQUESTS_PER_SLOW_ONE: i64 = 200;

/// The most intervals for which a spike holds the rate down, or for which credit is saved up.
const DEBT_INTERVALS_MAX: i64 = 40;
const CREDIT_INTERVALS_MAX: i64 = 20;

/// Reads and writes.
type Kinds = [FineHistogram; 2];

#[derive(Default)]
pub(super) struct Controller {
    /// `None` while no client is active.
    rate: Option<u64>,
    seen: ClusterLatencies,
    written_per_s: u64,
    usual: VecDeque<Kinds>,
    /// For each kind, the fast requests that must follow to make up for the slow ones.
    debts: [i64; 2],
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum RateChange {
    Faster,
    Hold,
    Slower,
}

impl Controller {
    /// Ends an interval, and returns the rate for the next.
    pub(super) fn next_rate(
        &mut self,
        nodes: ClusterLatencies,
        interval: Duration,
        has_worked: bool,
    ) -> Option<u64> {
        let is_busy = nodes.values().any(|node| node.is_busy);
        let (recent, written) = self.take_recent(nodes);
        let per_s = written.saturating_mul(1_000) / (interval.as_millis() as u64).max(1);
        self.written_per_s -= self.written_per_s / WRITE_INTERVALS;
        self.written_per_s += per_s.min(RATE_MAX) / WRITE_INTERVALS;
        self.rate = is_busy
            .then(|| self.rate.map_or(RATE_MIN, |rate| self.adjust(rate, has_worked, recent)));
        self.rate.map(|rate| rate.max(WRITES_OUTRUN * self.written_per_s))
    }

    /// Returns the latencies and the written bytes since the last call.
    fn take_recent(&mut self, nodes: ClusterLatencies) -> (Kinds, u64) {
        let (mut recent, mut written) = (Kinds::default(), 0);
        for (node, later) in nodes {
            let earlier = self.seen.get(&node).unwrap_or(&later);
            for (kind, sum) in recent.iter_mut().enumerate() {
                sum.add_between(&earlier.kinds[kind], &later.kinds[kind]);
            }
            written += later.written_bytes.saturating_sub(earlier.written_bytes);
            self.seen.insert(node, later);
        }
        (recent, written)
    }

    fn adjust(&mut self, rate: u64, has_worked: bool, recent: Kinds) -> u64 {
        if rate == RATE_MIN {
            self.usual.truncate(USUAL_INTERVALS_MAX - 1);
            self.usual.push_front(recent.clone());
        }
        if self.usual.len() < USUAL_INTERVALS_MIN {
            return rate;
        }
        let rate = match self.judge(0, &recent[0]).max(self.judge(1, &recent[1])) {
            Some(RateChange::Slower) => rate / 2,
            // A rate that goes unused has not been tested.
            Some(RateChange::Faster) if has_worked => rate + rate / 8,
            _ => rate,
        };
        rate.clamp(RATE_MIN, RATE_MAX)
    }

    /// Aims below the bounds of twice the usual median and three times the 99th percentile.
    fn judge(&mut self, kind: usize, recent: &FineHistogram) -> Option<RateChange> {
        let count = i64::from(u32::try_from(recent.count()).ok().filter(|count| *count > 0)?);
        let [mut usual, none] = Kinds::default();
        self.usual.iter().for_each(|kinds| usual.add_between(&none, &kinds[kind]));
        let limit = |percent, halves: u32| {
            (usual.percentile(percent) / 2).saturating_mul(halves).saturating_add(NOISE_US)
        };
        let added = recent.count_from(limit(99, 4)).cast_signed() * REQUESTS_PER_SLOW_ONE - count;
        let debt = &mut self.debts[kind];
        *debt = (*debt + added).clamp(-CREDIT_INTERVALS_MAX * count, DEBT_INTERVALS_MAX * count);
        Some(if recent.percentile(50) > limit(50, 3) || (added > 0 && *debt > 0) {
            RateChange::Slower
        } else if *debt > 0 {
            RateChange::Hold
        } else {
            RateChange::Faster
        })
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;
    use crate::NodeId;
    use crate::pacing::{ClientLatencies, POLL_INTERVAL};

    /// Runs 400 intervals of 100 writes, whose microseconds follow from the interval, the rate in
    /// MB/s and the write's number. Returns their latencies, and the mean rate in the second half.
    fn run(latency_us: impl Fn(u64, u64, u64) -> u64) -> (FineHistogram, u64) {
        let mut node = ClientLatencies { is_busy: true, ..ClientLatencies::default() };
        let (mut controller, mut total) = (Controller::default(), 0);
        for interval in 0..400 {
            let nodes = [(NodeId::new(1), node.clone())].into();
            let rate = controller.next_rate(nodes, POLL_INTERVAL, true).unwrap() / RATE_MIN;
            total += if interval >= 200 { rate } else { 0 };
            for write in 0..100 {
                node.kinds[1].record(Duration::from_micros(latency_us(interval, rate, write)), 1);
            }
        }
        (node.kinds[1].clone(), total / 200)
    }

    #[test]
    fn the_rate_settles_where_the_median_and_the_tail_stay_within_their_bounds() {
        let (latencies, rate) = run(|_, rate, _| 2_000 + 100 * rate);
        assert!(latencies.percentile(50) < 4_000 && rate >= 5, "{rate} MB/s");
        let (latencies, rate) =
            run(|_, rate, write| if rate > 20 && write < 10 { 50_000 } else { 2_000 });
        assert!(latencies.percentile(99) < 6_000 && rate >= 10, "{rate} MB/s");
    }

    #[test]
    fn clients_that_get_slower_for_another_reason_hold_the_work_back_only_for_a_while() {
        let (_, rate) = run(|interval, _, _| if interval < 50 { 2_000 } else { 20_000 });
        assert!(rate > 500, "{rate} MB/s");
    }

    #[test]
    fn the_rate_outruns_the_writes_for_as_long_as_they_last() {
        let mut node = ClientLatencies { is_busy: true, ..ClientLatencies::default() };
        let mut controller = Controller::default();
        let rates = [5, 0].map(|mb_per_s| {
            let rates = (0..100).map(|_| {
                node.written_bytes += mb_per_s * RATE_MIN;
                let nodes = [(NodeId::new(1), node.clone())].into();
                controller.next_rate(nodes, Duration::from_secs(1), true).unwrap()
            });
            rates.collect::<Vec<_>>()[99].div_ceil(RATE_MIN)
        });
        assert_eq!(rates, [15, 1]);
    }

    #[test]
    fn the_rate_is_unlimited_only_while_no_client_is_active() {
        let mut controller = Controller::default();
        let rates = [false, true, false].map(|is_busy| {
            let node = ClientLatencies { is_busy, ..ClientLatencies::default() };
            controller.next_rate([(NodeId::new(1), node)].into(), POLL_INTERVAL, true)
        });
        assert_eq!(rates, [None, Some(RATE_MIN), None]);
    }
}
