//! Group commit: small writes to one series share a transaction instead of conflicting.

use std::collections::BTreeMap;

use aspen_core::runtime::boxed;
use aspen_core::{Key, WriteError, WriteFailure, runtime};
use aspen_txn::TransactionError;
use parking_lot::Mutex;
use tokio::sync::oneshot;

use super::write::WriteFloor;
use super::{IngestFailure, Ingested, POINTS_AT_ONCE};
use crate::time_series::batch::SeriesPoints;
use crate::time_series::series::SeriesId;
use crate::time_series::{Series, TimeSeries, TimeSeriesError};

/// A larger write gets its own transactions.
const GROUPED_POINTS_MAX: usize = 128;

/// How many writes may wait for one series. Further ones get their own transactions.
const GROUPED_WRITES_MAX: usize = POINTS_AT_ONCE;

/// The waiting writes, by the registry key of their series. Each entry has a [`SeriesWriter`].
#[derive(Default)]
pub(crate) struct WriteGroups(Mutex<BTreeMap<Key, Vec<GroupedWrite>>>);

struct GroupedWrite {
    /// The series' id, if the caller has just looked it up.
    id: Option<SeriesId>,
    points: SeriesPoints,
    done: oneshot::Sender<Result<Ingested, TimeSeriesError>>,
}

impl WriteGroups {
    /// Queues a write. Returns whether the series needs a writer, or `None` if there is no room.
    fn push(&self, key: &Key, write: GroupedWrite) -> Option<bool> {
        let mut groups = self.0.lock();
        let is_first = !groups.contains_key(key);
        let waiting = groups.entry(key.clone()).or_default();
        (waiting.len() < GROUPED_WRITES_MAX).then(|| {
            waiting.push(write);
            is_first
        })
    }
}

impl TimeSeries {
    #[boxed]
    pub(super) async fn ingest_grouped(
        &self,
        series: Series,
        id: Option<SeriesId>,
        points: SeriesPoints,
    ) -> Result<Ingested, TimeSeriesError> {
        let (key, (done, outcome)) = (self.registry.name_key(&series)?, oneshot::channel());
        if points.len() <= GROUPED_POINTS_MAX
            && let Some(is_first) =
                self.layer.groups.push(&key, GroupedWrite { id, points: points.clone(), done })
        {
            if is_first {
                runtime::spawn(
                    SeriesWriter { collection: self.clone(), series, key: Some(key) }.run(),
                );
            }
            return outcome.await.unwrap_or_else(|_| Err(writer_stopped()));
        }
        self.ingest_series(&series, id, &points).await
    }
}

/// The task that writes one series, so that a cancelled caller does not affect the others.
struct SeriesWriter {
    collection: TimeSeries,
    series: Series,
    /// `None` once its entry in [`WriteGroups`] is removed.
    key: Option<Key>,
}

impl SeriesWriter {
    async fn run(mut self) {
        while let Some(writes) = self.take_waiting() {
            let mut groups = vec![writes];
            while let Some(mut group) = groups.pop() {
                group.retain(|write| !write.done.is_closed());
                if let Some(mut earlier) = self.write_group(group).await {
                    let later = earlier.split_off(earlier.len() / 2);
                    groups.extend([later, earlier]);
                }
            }
        }
    }

    fn take_waiting(&mut self) -> Option<Vec<GroupedWrite>> {
        let mut groups = self.collection.layer.groups.0.lock();
        let waiting = std::mem::take(groups.get_mut(self.key.as_ref()?)?);
        if waiting.is_empty() {
            groups.remove(&self.key.take()?);
            return None;
        }
        Some(waiting)
    }

    /// Writes a group and tells its callers, or returns it if it must be split.
    async fn write_group(&self, mut group: Vec<GroupedWrite>) -> Option<Vec<GroupedWrite>> {
        if group.len() <= 1 {
            let GroupedWrite { id, points, done } = group.pop()?;
            let _ = done.send(self.collection.ingest_series(&self.series, id, &points).await);
            return None;
        }
        let result = match self.write_together(&group).await {
            Ok(floor) => Ok(floor),
            Err(
                IngestFailure::TooMany
                | IngestFailure::Dropped
                | IngestFailure::Other(TimeSeriesError::Invalid(_)),
            ) => return Some(group),
            Err(IngestFailure::Other(error)) => Err(error),
        };
        for GroupedWrite { points, done, .. } in group {
            let _ = done.send(result.clone().map(|floor| floor.outcome_of(&points)));
        }
        None
    }

    /// Uses exactly one transaction, so that its error is true of every write.
    async fn write_together(&self, group: &[GroupedWrite]) -> Result<WriteFloor, IngestFailure> {
        let mut all = SeriesPoints::default();
        for write in group {
            all.exact.extend(&write.points.exact);
            all.appended.extend(&write.points.appended);
            if all.len() > POINTS_AT_ONCE {
                return Err(IngestFailure::TooMany);
            }
        }
        let id = self.collection.id_of(&self.series).await?;
        self.collection.write(id, &all.sorted()).await
    }
}

/// Fails the waiting writes if the task's runtime shuts down.
impl Drop for SeriesWriter {
    fn drop(&mut self) {
        if let Some(key) = &self.key {
            self.collection.layer.groups.0.lock().remove(key);
        }
    }
}

fn writer_stopped() -> TimeSeriesError {
    let failure = WriteFailure::Unavailable("the task that writes the series has stopped".into());
    TransactionError::CommitUnknown(Box::new(WriteError::maybe_applied(failure))).into()
}
