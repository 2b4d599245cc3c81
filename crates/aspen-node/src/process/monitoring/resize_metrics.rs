//! Metrics of a resize. Only its coordinator knows the progress.

use aspen_core::{ResizePhase, ResizeStatus};

use super::Family;
use crate::base::core::Core;
use crate::cluster::resize::Resizer;

pub(super) fn families(core: &Core, resizer: &Resizer) -> [Family; 5] {
    let registry = core.registry();
    let resize = registry.resize.as_ref().filter(|resize| resize.is_under_way());
    let status = resize.filter(|_| core.leads_meta()).map(|resize| resizer.progress.status(resize));
    let gauge = |name, help, value: fn(&ResizeStatus) -> f64| {
        Family::gauges(name, help, status.as_ref().map(|status| (Vec::new(), value(status))))
    };
    [
        Family::gauge(
            "aspen_resize_running",
            "Whether a resize is under way and not paused.",
            u64::from(resize.is_some_and(|resize| !resize.is_paused)),
        ),
        gauge("aspen_resize_copied_ratio", "Estimated share of the keys copied.", copied_ratio),
        gauge("aspen_resize_copied_bytes", "Keys and values copied.", |status| status.bytes as f64),
        gauge("aspen_resize_lag_revisions", "Revisions that remain to be copied.", |status| {
            status.sources.iter().map(|source| source.lag_revisions as f64).fold(0.0, f64::max)
        }),
        gauge("aspen_resize_blocked", "Whether the resize reports a problem.", |status| {
            status.problem.is_some().into()
        }),
    ]
}

fn copied_ratio(status: &ResizeStatus) -> f64 {
    if matches!(status.phase, ResizePhase::Following | ResizePhase::Switching) {
        return 1.0;
    }
    let permille: u32 = status.sources.iter().map(|source| u32::from(source.copied_permille)).sum();
    f64::from(permille) / 1_000.0 / f64::from(status.from)
}
