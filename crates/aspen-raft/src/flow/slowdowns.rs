//! The time for which a node's groups have delayed writes, by cause.

use std::time::Duration;

use aspen_core::NodeId;
use aspen_core::request::health::Ailment;
use aspen_core::runtime::{self, Instant};
use aspen_storage::state::WriteDelays;
use parking_lot::Mutex;

/// The causes, as metrics name them. Storage comes first.
const DELAY_CAUSES: [&str; 4] = ["flush", "checkpoint", "compaction", "follower"];

const SHARE_WINDOW: Duration = Duration::from_secs(2);

/// A cause that delays writes for this share of a window is an ailment.
const AILING_SHARE: f64 = 0.1;

#[derive(Debug, Default)]
pub(crate) struct Slowdowns(Mutex<[Delay; DELAY_CAUSES.len()]>);

#[derive(Debug, Default)]
struct Delay {
    total: Duration,
    /// When the current window began, and the total at that time.
    window: Option<(Instant, Duration)>,
    /// The delay per second in the previous window.
    share: f64,
    follower: Option<NodeId>,
}

impl Slowdowns {
    /// Adds the delays of one call of `apply`, and returns whether there were any.
    pub(crate) fn count_storage(&self, before: WriteDelays, after: WriteDelays) -> bool {
        let added = [
            after.flush.saturating_sub(before.flush),
            after.checkpoint.saturating_sub(before.checkpoint),
            after.compaction.saturating_sub(before.compaction),
        ];
        let was_delayed = added.iter().any(|time| !time.is_zero());
        if was_delayed {
            self.0.lock().iter_mut().zip(added).for_each(|(delay, time)| delay.add(time));
        }
        was_delayed
    }

    pub(crate) fn count_follower(&self, follower: NodeId, time: Duration) {
        let mut delays = self.0.lock();
        let [.., delay] = &mut *delays;
        delay.follower = Some(follower);
        delay.add(time);
    }

    pub(crate) fn totals(&self) -> Vec<(&'static str, Duration)> {
        DELAY_CAUSES.into_iter().zip(self.0.lock().iter().map(|delay| delay.total)).collect()
    }

    /// Describes the main cause, if writes are being slowed.
    pub(crate) fn ailment(&self) -> Option<Ailment> {
        let delays = self.0.lock();
        let current =
            DELAY_CAUSES.iter().zip(delays.iter()).filter(|(_, delay)| delay.is_current());
        let (cause, delay) = current.max_by(|one, other| one.1.share.total_cmp(&other.1.share))?;
        let reason = match delay.follower {
            Some(node) => format!("node {node} applies them more slowly"),
            None => format!("the background {cause} is behind"),
        };
        let ms = (delay.share * 1_000.0) as u64;
        let detail = format!("writes are slowed by {ms} ms per second, because {reason}");
        Some(Ailment::new(Ailment::WRITES_SLOWED, false, detail))
    }
}

impl Delay {
    fn add(&mut self, time: Duration) {
        let now = runtime::now();
        let (start, earlier) = *self.window.get_or_insert((now, self.total));
        self.total += time;
        if now >= start + SHARE_WINDOW {
            self.share = (self.total - earlier).div_duration_f64(now - start);
            self.window = Some((now, self.total));
        }
    }

    fn is_current(&self) -> bool {
        self.share >= AILING_SHARE
            && self.window.is_some_and(|(start, _)| runtime::elapsed(start) < 2 * SHARE_WINDOW)
    }
}
