//! The progress of a resize, as its coordinator sees it and operators ask for it.

use std::sync::Arc;

use aspen_backup::Progress;
use aspen_core::ResizeStatus;
use parking_lot::Mutex;

use crate::base::registry::ResizeRecord;

/// The progress of the resize that this node coordinates.
#[derive(Default)]
pub(crate) struct ResizeProgress(Mutex<Seen>);

#[derive(Default)]
struct Seen {
    copied: Arc<Progress>,
    problem: Option<String>,
}

impl ResizeProgress {
    /// Forgets everything: another coordinator takes over, or another resize begins.
    pub(super) fn reset(&self) {
        *self.0.lock() = Seen::default();
    }

    /// Counts the keys that are copied.
    pub(super) fn copied(&self) -> Arc<Progress> {
        self.0.lock().copied.clone()
    }

    /// Notes what is in the way, or that nothing is.
    pub(super) fn set_problem(&self, problem: Option<String>) {
        self.0.lock().problem = problem;
    }

    /// The status of a resize.
    pub(crate) fn status(&self, resize: &ResizeRecord) -> ResizeStatus {
        let seen = self.0.lock();
        let problem = seen.problem.clone().or_else(|| seen.copied.problem());
        ResizeStatus {
            from: resize.from,
            to: resize.to,
            phase: resize.phase,
            is_paused: resize.is_paused,
            mb_per_s_max: resize.mb_per_s_max,
            begun_ms: resize.begun_ms,
            ended_ms: resize.ended_ms,
            keys: seen.copied.keys(),
            bytes: seen.copied.bytes(),
            sources: seen.copied.sources(),
            problem: problem.filter(|_| resize.is_under_way()).or_else(|| resize.reason.clone()),
        }
    }
}
