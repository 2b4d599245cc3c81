//! The writes of an import that are in flight.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use aspen_core::{
    Key, KeyRange, KeyValueStore, ReadError, Rejection, ShardId, Value, WriteCommand, WriteError,
    WriteFailure, runtime,
};
use bytes::Bytes;
use futures_util::future::try_join_all;

use super::batches::Batch;
use super::sink::Sink;
use super::{Item, WrittenPart};
use crate::ImportError;

/// Batches in flight, oldest first. No key or id is in two of them: writes in flight have no order,
/// and of several records with the same one the last must win.
pub(super) struct Pipeline {
    sink: Sink,
    in_flight_max: usize,
    running: VecDeque<RunningBatch>,
    names: BTreeSet<Bytes>,
}

struct RunningBatch {
    task: Option<runtime::JoinHandle<Result<(), ImportError>>>,
    names: Vec<Bytes>,
    written: WrittenPart,
}

impl Pipeline {
    pub(super) fn new(sink: Sink, in_flight_max: usize) -> Self {
        Self { sink, in_flight_max, running: VecDeque::new(), names: BTreeSet::new() }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.running.is_empty()
    }

    /// Whether the batch may not start before an older one has finished.
    pub(super) fn must_wait_for_room(&self, batch: &Batch) -> bool {
        self.running.len() >= self.in_flight_max
            || batch.items.iter().any(|item| self.names.contains(&item.name()))
    }

    pub(super) fn start(&mut self, batch: Batch) {
        let names: Vec<Bytes> = batch.items.iter().map(Item::name).collect();
        self.names.extend(names.iter().cloned());
        let Batch { items, lines, end, tail, .. } = batch;
        let first_line = lines.first().copied().unwrap_or_default();
        let task = (!items.is_empty()).then(|| {
            let (sink, lines) = (self.sink.clone(), format!("lines {first_line} to {}", end.lines));
            runtime::spawn(async move { sink.write(items, lines).await })
        });
        let written = WrittenPart { end, tail, last_name: names.last().cloned() };
        self.running.push_back(RunningBatch { task, names, written });
    }

    /// Waits for the oldest batch; returns the progress after it.
    pub(super) async fn finish_oldest(&mut self) -> Result<Option<WrittenPart>, ImportError> {
        let Some(oldest) = self.running.pop_front() else { return Ok(None) };
        if let Some(task) = oldest.task {
            task.await.map_err(|error| ImportError::Failed(error.to_string()))??;
        }
        for name in &oldest.names {
            self.names.remove(name);
        }
        Ok(Some(oldest.written))
    }
}

/// Sets every pair, those of one shard atomically. The group keeps only small results for retries,
/// and a batch has a large one: a retry after a lost answer then learns only that the write
/// happened, which is enough here.
pub async fn set_all(
    store: &dyn KeyValueStore,
    pairs: Vec<(Key, Value)>,
) -> Result<(), WriteError> {
    let unsent = |error: ReadError| {
        WriteError::not_applied(WriteFailure::Timeout(format!(
            "cannot look up the shards: {error}"
        )))
    };
    store.learn_shards().await.map_err(unsent)?;
    if store.sole_shard(&KeyRange::all()).is_some() {
        return set_in_one(store, pairs).await;
    }
    let mut parts: BTreeMap<Option<ShardId>, Vec<(Key, Value)>> = BTreeMap::new();
    for pair in pairs {
        let shard = store.sole_shard(&KeyRange::single(&pair.0));
        parts.entry(shard).or_default().push(pair);
    }
    let writes = parts.into_values().map(|pairs| set_in_one(store, pairs));
    try_join_all(writes).await.map(|_| ())
}

async fn set_in_one(store: &dyn KeyValueStore, pairs: Vec<(Key, Value)>) -> Result<(), WriteError> {
    match store.write(WriteCommand::SetMulti { pairs }).await {
        Ok(_) => Ok(()),
        Err(WriteError {
            failure: WriteFailure::Rejected(Rejection::ResultDropped { .. }),
            ..
        }) => Ok(()),
        Err(error) => Err(error),
    }
}
