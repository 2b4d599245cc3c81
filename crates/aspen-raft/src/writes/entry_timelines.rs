//! Timelines of the requests that wait for one log entry.

use std::sync::Arc;

use aspen_core::runtime::trace::{Stage, Timeline};
use openraft::EntryPayload;
use parking_lot::Mutex;

use crate::adapter::types::RaftEntry;

/// Travels with an entry in the leader's memory; entries from the log or from a peer have none.
#[derive(Clone, Default)]
pub(crate) struct EntryTimelines(Option<Arc<Mutex<Vec<Timeline>>>>);

impl EntryTimelines {
    pub(crate) fn new(timelines: Vec<Timeline>) -> Self {
        Self((!timelines.is_empty()).then(|| Arc::new(Mutex::new(timelines))))
    }

    /// The timelines of an entry, if it has any.
    pub(crate) fn of(entry: &RaftEntry) -> Option<&Self> {
        match &entry.payload {
            EntryPayload::Normal(batch) => Some(&batch.timelines).filter(|it| it.0.is_some()),
            _ => None,
        }
    }

    pub(crate) fn enter(&self, stage: Stage) {
        if let Some(timelines) = &self.0 {
            timelines.lock().iter().for_each(|timeline| timeline.enter(stage));
        }
    }

    /// Enters the last stage and lets the timelines go: the entry stays in the cache for long.
    pub(crate) fn enter_apply(&self) {
        let timelines = self.0.iter().flat_map(|it| std::mem::take(&mut *it.lock()));
        timelines.for_each(|timeline| timeline.enter(Stage::Apply));
    }
}
