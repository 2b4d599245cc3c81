//! The clock errors of a run, and how much of a key's TTL they may take.
//!
//! A TTL continues by the wall clocks of a majority. One wrong clock therefore takes nothing from
//! it, unless that node is a group's only voter. The errors belong to the thread, like the counts.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::time::Duration;

use aspen_core::NodeId;

/// A leader extrapolates the majority's time for 3 s of its own clock, which may be slow.
const EXTRAPOLATION_MAX: Duration = Duration::from_secs(5);

#[derive(Default)]
struct ClockErrors {
    /// The sum of the jumps and the drift of each node's wall clock.
    of_nodes: BTreeMap<NodeId, Duration>,
    slowness_ppm_max: u32,
    has_sole_voter: bool,
}

thread_local! {
    static ERRORS: RefCell<ClockErrors> = RefCell::default();
}

/// Records that a node's wall clock jumps, and that its clocks run at another rate for a while.
pub fn note(node: NodeId, jump_ms: i64, rate_ppm: i32, lasts: Duration) {
    ERRORS.with_borrow_mut(|errors| {
        let drift = lasts * rate_ppm.unsigned_abs() / 1_000_000;
        *errors.of_nodes.entry(node).or_default() +=
            Duration::from_millis(jump_ms.unsigned_abs()) + drift;
        errors.slowness_ppm_max = errors.slowness_ppm_max.max(rate_ppm.min(0).unsigned_abs());
    });
}

/// Records that a group may have a single voter.
pub fn note_sole_voter() {
    ERRORS.with_borrow_mut(|errors| errors.has_sole_voter = true);
}

/// Returns whether any node's clock has been wrong.
pub fn any() -> bool {
    ERRORS.with_borrow(|errors| !errors.of_nodes.is_empty())
}

/// Returns how early a TTL may end, apart from what a leader's fast clock takes while it runs.
pub fn ttl_loss_max() -> Duration {
    ERRORS.with_borrow(|errors| {
        let outvoted = errors.of_nodes.values().max().filter(|_| !errors.has_sole_voter);
        errors.of_nodes.values().sum::<Duration>() - outvoted.copied().unwrap_or_default()
            + EXTRAPOLATION_MAX * errors.slowness_ppm_max / 1_000_000
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn one_wrong_clock_excuses_nothing_unless_it_is_alone() {
        note(NodeId::new(1), 3_600_000, 0, Duration::from_secs(1));
        assert_eq!(ttl_loss_max(), Duration::ZERO);
        note(NodeId::new(2), -5_000, 0, Duration::from_secs(1));
        assert_eq!(ttl_loss_max(), Duration::from_secs(5));
        note_sole_voter();
        assert_eq!(ttl_loss_max(), Duration::from_secs(3_605));
    }
}
