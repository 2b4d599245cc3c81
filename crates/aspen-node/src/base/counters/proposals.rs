//! Rates of the writes that each group receives.

use std::collections::BTreeMap;
use std::time::Duration;

use aspen_core::GroupId;
use aspen_core::runtime::{self, Instant};
use parking_lot::{Mutex, RwLock};

/// A rate is that of the last one to two such periods.
const PERIOD: Duration = Duration::from_secs(10);

/// How many writes were received, by group.
#[derive(Default)]
pub(crate) struct ProposalCounters(RwLock<BTreeMap<GroupId, Mutex<RateCounter>>>);

struct RateCounter {
    total: u64,
    /// When the last period and the present one began, and the total then.
    periods: [(Instant, u64); 2],
}

impl RateCounter {
    fn add(&mut self, count: u64) {
        let now = runtime::now();
        let (began, _) = self.periods[1];
        if now >= began + 2 * PERIOD {
            self.periods = [(now - PERIOD, self.total), (now, self.total)];
        } else if now >= began + PERIOD {
            self.periods = [self.periods[1], (began + PERIOD, self.total)];
        }
        self.total += count;
    }

    fn per_s(&mut self) -> u64 {
        self.add(0);
        let (since, before) = self.periods[0];
        let elapsed = runtime::now().saturating_duration_since(since).max(PERIOD);
        ((self.total - before) as f64 / elapsed.as_secs_f64()).round() as u64
    }
}

impl ProposalCounters {
    /// Begins to count for a group.
    pub(crate) fn begin(&self, group: GroupId) {
        let counter = RateCounter { total: 0, periods: [(runtime::now(), 0); 2] };
        self.0.write().entry(group).or_insert(Mutex::new(counter));
    }

    /// Counts received writes; those for groups that are not here are not counted.
    pub(crate) fn add(&self, group: GroupId, count: usize) {
        if let Some(counter) = self.0.read().get(&group) {
            counter.lock().add(count as u64);
        }
    }

    /// How many in a second, lately.
    pub(crate) fn per_s(&self, group: GroupId) -> u64 {
        self.0.read().get(&group).map_or(0, |counter| counter.lock().per_s())
    }
}

#[cfg(all(test, not(madsim)))]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn the_rate_follows_the_load() {
        let (counters, group) = (ProposalCounters::default(), GroupId::META);
        counters.begin(group);
        for per_s in [100, 7] {
            for _ in 0..25 {
                counters.add(group, per_s);
                runtime::sleep(Duration::from_secs(1)).await;
            }
            assert_eq!(counters.per_s(group), per_s as u64);
        }
        runtime::sleep(2 * PERIOD).await;
        assert_eq!(counters.per_s(group), 0);
    }
}
