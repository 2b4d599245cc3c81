//! Reading changes in pages. One revision can have a million.

use aspen_core::{KeyRange, ReadError, Revision, WatchEvent, WatchPosition, runtime};

use crate::Backend;

/// How many events count as one step of the task's time slice.
const EVENTS_PER_STEP: usize = 32;

/// The events of one or more whole revisions from the start of a span.
pub(crate) struct ChangePages<'a> {
    range: &'a KeyRange,
    /// Everything up to here has been returned.
    pub(super) position: WatchPosition,
    last: Revision,
}

impl<'a> ChangePages<'a> {
    pub(crate) fn new(range: &'a KeyRange, (first, last): (Revision, Revision)) -> Self {
        let position = WatchPosition::through(Revision::new(first.get().saturating_sub(1)));
        Self { range, position, last }
    }

    pub(crate) async fn next(
        &mut self,
        backend: &dyn Backend,
    ) -> Result<Option<Vec<WatchEvent>>, ReadError> {
        if self.position.complete() == self.last {
            return Ok(None);
        }
        let (events, through) =
            backend.changes(self.range.clone(), self.position.clone(), self.last).await?;
        if through == self.position {
            return Err(ReadError::Unavailable("the replica is catching up".to_owned()));
        }
        // Pages from memory never wait, and heartbeats share this thread.
        for _ in 0..events.len() / EVENTS_PER_STEP {
            runtime::cooperate().await;
        }
        (self.last, self.position) = (through.revision, through);
        Ok(Some(events))
    }
}
