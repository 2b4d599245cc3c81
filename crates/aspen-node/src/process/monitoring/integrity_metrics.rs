//! Metrics of damage, repairs and comparisons.

use std::sync::atomic::Ordering;

use aspen_core::request::integrity::Verdict;

use super::prometheus::Family;
use crate::base::core::Core;
use crate::replicas::integrity::{self, IntegrityState};

/// All are reported from the start, so that `increase()` sees the first of each.
const VERDICTS: [Verdict; 5] =
    [Verdict::Agrees, Verdict::NotCompared, Verdict::Damaged, Verdict::Differs, Verdict::Disputed];

pub(super) fn families(core: &Core, state: &IntegrityState) -> [Family; 4] {
    let (status, counts) = (integrity::own_status(core), state.verifications.lock().clone());
    let count = |verdict: Verdict| {
        (vec![("verdict", verdict.name().to_owned())], counts.get(&verdict).copied().unwrap_or(0))
    };
    [
        Family::gauge(
            "aspen_replicas_quarantined",
            "Damaged replicas that are not rebuilt yet.",
            status.quarantined.len(),
        ),
        Family::counter(
            "aspen_replica_repairs",
            "Damaged replicas that were rebuilt.",
            state.repairs.load(Ordering::Relaxed),
        ),
        Family::gauge(
            "aspen_groups_disputed",
            "Groups whose replicas differ without a majority.",
            status.disputed.len(),
        ),
        Family::counters(
            "aspen_verifications",
            "Comparisons of replicas that this node has run, by their most serious verdict.",
            VERDICTS.map(count),
        ),
    ]
}
