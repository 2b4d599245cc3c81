//! Timeline of a request in a node: the time that it spends in each stage.

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tracing::{Span, info_span};

use crate::Instant;

tokio::task_local! {
    static CURRENT: Timeline;
}

/// What a request waits for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Stage {
    /// A place in the log.
    Propose,
    /// The sync of the leader's log.
    Sync,
    /// A majority of the replicas, and the entries before its own.
    Replicate,
    /// The state machine, to apply its entry.
    Apply,
    /// The confirmation that the replica's state is fresh enough.
    ReadIndex,
    /// The state machine, to read.
    Read,
    /// Anything else.
    Other,
}

/// The names of the stages, in their order.
const STAGES: [&str; 7] = ["propose", "sync", "replicate", "apply", "read_index", "read", "other"];

impl Stage {
    fn span(self, parent: &Span) -> Span {
        match self {
            _ if parent.is_disabled() => Span::none(),
            Self::Propose => info_span!(parent: parent, "propose"),
            Self::Sync => info_span!(parent: parent, "sync"),
            Self::Replicate => info_span!(parent: parent, "replicate"),
            Self::Apply => info_span!(parent: parent, "apply"),
            Self::ReadIndex => info_span!(parent: parent, "read_index"),
            Self::Read => info_span!(parent: parent, "read"),
            Self::Other => Span::none(),
        }
    }
}

/// The time spent in each stage. Its string form lists the stages that took at least a millisecond.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct StageTimes([Duration; STAGES.len()]);

impl StageTimes {
    /// The time of all stages.
    pub fn total(&self) -> Duration {
        self.0.iter().sum()
    }
}

impl fmt::Display for StageTimes {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let times = STAGES.iter().zip(self.0.map(|time| time.as_millis()));
        let long = times.filter(|(_, ms)| *ms > 0).map(|(name, ms)| format!("{name} {ms} ms"));
        f.write_str(&long.collect::<Vec<_>>().join(", "))
    }
}

/// Follows a request through the tasks and threads that work on it. Clones share one timeline. So
/// do the requests of a batch, whose timeline is in the stage that any of them entered last.
#[derive(Clone, Debug)]
pub struct Timeline(Arc<Mutex<CurrentStage>>);

#[derive(Debug)]
struct CurrentStage {
    stage: Stage,
    since: Instant,
    times: StageTimes,
    span: Span,
    parent: Span,
}

impl CurrentStage {
    fn enter(&mut self, stage: Stage) {
        let now = crate::now();
        self.times.0[self.stage as usize] += now.saturating_duration_since(self.since);
        (self.stage, self.since, self.span) = (stage, now, stage.span(&self.parent));
    }
}

impl Timeline {
    /// Starts a timeline in [`Stage::Other`]. Each stage is a child span of `parent`, unless
    /// `parent` is disabled.
    pub fn begin(parent: Span) -> Self {
        let (stage, since, times) = (Stage::Other, crate::now(), StageTimes::default());
        Self(Arc::new(Mutex::new(CurrentStage { stage, since, times, span: Span::none(), parent })))
    }

    /// Runs `work`, for which this is the current timeline.
    pub fn scope<F: Future>(&self, work: F) -> impl Future<Output = F::Output> + use<F> {
        CURRENT.scope(self.clone(), work)
    }

    /// The timeline of the innermost [`Timeline::scope`].
    pub fn current() -> Option<Self> {
        CURRENT.try_with(Self::clone).ok()
    }

    /// Moves the current timeline, if there is one, to a stage.
    pub fn enter_current(stage: Stage) {
        let _ = CURRENT.try_with(|timeline| timeline.enter(stage));
    }

    /// Ends the present stage and begins another.
    pub fn enter(&self, stage: Stage) {
        self.0.lock().enter(stage);
    }

    /// Ends the current stage and its span, and returns the times. Later stages have no span.
    pub fn finish(&self) -> StageTimes {
        let mut current = self.0.lock();
        current.enter(Stage::Other);
        current.parent = Span::none();
        current.times
    }
}

#[cfg(all(test, not(madsim)))]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn time_is_charged_to_the_stage_in_which_it_passes() {
        let timeline = Timeline::begin(Span::none());
        let work = async {
            for (stage, ms) in [(Stage::Sync, 900), (Stage::Apply, 5), (Stage::Sync, 100)] {
                Timeline::enter_current(stage);
                crate::sleep(Duration::from_millis(ms)).await;
            }
        };
        timeline.scope(work).await;
        let times = timeline.finish();
        assert_eq!(times.to_string(), "sync 1000 ms, apply 5 ms");
        assert_eq!(times.total(), Duration::from_millis(1_005));
    }
}
