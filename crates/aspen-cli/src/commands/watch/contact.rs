//! Contact of an idle watch with its cluster.
//!
//! A watch waits for its cluster however long that is away, and hears nothing either when no key
//! changes. So the command reads a key now and then while it waits.

use std::time::Duration;

use aspen_core::runtime::{self, Instant};
use aspen_core::{
    ErrorKind, KeyRange, KeyValueStore, Projection, ReadError, Revision, ScanRequest,
};

use crate::exit::CliError;
use crate::output::Output;

/// How long a watch hears nothing before it asks, and how long it waits for an answer. Longer costs
/// the cluster less; shorter tells sooner.
const SILENCE_MAX: Duration = Duration::from_secs(5);

/// The shortest pause between two questions, when the time to give up is near.
const PAUSE_MIN: Duration = Duration::from_millis(10);

/// Whether the cluster answers, as far as a watch knows.
pub(super) struct Contact<'a, S: ?Sized> {
    store: &'a S,
    range: KeyRange,
    give_up_after: Option<Duration>,
    heard: Instant,
    is_lost: bool,
}

impl<'a, S: KeyValueStore + ?Sized> Contact<'a, S> {
    pub(super) fn new(store: &'a S, range: KeyRange, give_up_after: Option<Duration>) -> Self {
        Self { store, range, give_up_after, heard: runtime::now(), is_lost: false }
    }

    /// Notes a sign of life, and tells when there was none before.
    pub(super) fn heard(&mut self, output: &mut Output) {
        self.heard = runtime::now();
        if std::mem::take(&mut self.is_lost) {
            output.remark("the cluster is responding again");
        }
    }

    /// Asks the cluster whenever it is silent, and tells when it stops answering and when it
    /// answers again. Returns only to give up, at the time that was asked for. Dropping the future
    /// loses nothing.
    pub(super) async fn keep(&mut self, output: &mut Output) -> CliError {
        loop {
            runtime::sleep(self.pause()).await;
            if self.ask().await.is_some() {
                self.heard(output);
                continue;
            }
            if !std::mem::replace(&mut self.is_lost, true) {
                output.remark("the cluster is not responding; waiting for it");
            }
            if self.left().is_zero() {
                let silent = runtime::now().saturating_duration_since(self.heard).as_secs_f64();
                let detail = format!("the cluster has not responded for {silent:.1} s");
                return CliError::Failed(detail);
            }
        }
    }

    /// The time until the watch gives up; for ever unless a limit was given.
    fn left(&self) -> Duration {
        let silent = runtime::now().saturating_duration_since(self.heard);
        self.give_up_after.map_or(Duration::MAX, |limit| limit.saturating_sub(silent))
    }

    /// How long to wait for a sign of life before the next question: an eighth of the limit, so
    /// that a cluster that has just gone is not given up.
    fn pause(&self) -> Duration {
        let often = self.give_up_after.map_or(SILENCE_MAX, |limit| limit / 8);
        often.min(self.left() / 2).clamp(PAUSE_MIN, SILENCE_MAX)
    }

    /// The newest revision; `None` when the cluster does not answer.
    pub(super) async fn ask(&self) -> Option<Revision> {
        let request = ScanRequest {
            projection: Projection::KeysOnly,
            limit: 1,
            ..ScanRequest::new(self.range.clone())
        };
        match runtime::timeout(self.left().min(SILENCE_MAX), self.store.scan_first(request))
            .await
            .ok()?
        {
            Ok(page) => Some(page.revision),
            Err(error) => is_answer(&error).then_some(Revision::OF_SEVERAL_SHARDS),
        }
    }
}

/// Whether an error comes from a cluster that works: it will end the watch, too.
fn is_answer(error: &ReadError) -> bool {
    !matches!(error.kind(), ErrorKind::Retry | ErrorKind::Refresh | ErrorKind::Unavailable)
}
