//! Log of slow requests, with the stages in which their time went.

use std::time::Duration;

use aspen_core::runtime::trace::{StageTimes, Timeline};
use aspen_core::runtime::{self, Instant};
use aspen_core::{ClientRequest, GroupId};
use parking_lot::Mutex;
use tracing::Span;

use crate::base::counters::requests::RequestLabel;

/// A request that takes longer is logged.
const SLOW: Duration = Duration::from_secs(1);

/// The time between two lines: a disk that stalls makes thousands of requests slow at once.
const LINE_INTERVAL_MIN: Duration = Duration::from_millis(100);

/// When the last line was written, and how many slow requests have had none since.
#[derive(Default)]
pub(crate) struct SlowLog(Mutex<(Option<Instant>, usize)>);

/// Times a batch until it is dropped, which it also is when the caller gives up.
pub(super) struct BatchTimer<'a> {
    log: &'a SlowLog,
    pub(super) timeline: Timeline,
    kind: Option<&'static str>,
    group: Option<GroupId>,
    requests: usize,
}

impl SlowLog {
    /// Begins to time a batch, which is named by its first request.
    pub(super) fn time(&self, requests: &[ClientRequest]) -> BatchTimer<'_> {
        let first = requests.first();
        BatchTimer {
            log: self,
            timeline: Timeline::begin(Span::current()),
            kind: first.and_then(RequestLabel::of).and_then(RequestLabel::data_name),
            group: first.and_then(ClientRequest::group),
            requests: requests.len(),
        }
    }

    /// Begins to time a SQL statement.
    pub(super) fn time_statement(&self, group: Option<GroupId>) -> BatchTimer<'_> {
        let (timeline, kind) = (Timeline::begin(Span::current()), RequestLabel::Sql.data_name());
        BatchTimer { log: self, timeline, kind, group, requests: 1 }
    }
}

impl BatchTimer<'_> {
    fn write_line(&self, kind: &str, stages: StageTimes) {
        let (mut last, now) = (self.log.0.lock(), runtime::now());
        if last.0.is_some_and(|written| now < written + LINE_INTERVAL_MIN) {
            last.1 += self.requests;
            return;
        }
        let (_, unlogged) = std::mem::replace(&mut *last, (Some(now), 0));
        drop(last);
        let group = self.group.map(tracing::field::display);
        let (requests, took_ms) = (self.requests, stages.total().as_millis() as u64);
        let stages = stages.to_string();
        tracing::warn!(kind, group, requests, took_ms, stages, unlogged, "slow request");
    }
}

impl Drop for BatchTimer<'_> {
    fn drop(&mut self) {
        let stages = self.timeline.finish();
        if let Some(kind) = self.kind.filter(|_| stages.total() > SLOW) {
            self.write_line(kind, stages);
        }
    }
}
