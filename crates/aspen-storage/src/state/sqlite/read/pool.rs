//! The pool of read threads, each with a connection of its own.

use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, OnceLock};

use aspen_core::{Key, KeyRange, KeyValue, ReadBytes, Revision, ScanPage, ScanRequest};
use tokio::sync::{mpsc, oneshot};

use super::reader;
use super::scan::CountStep;
use crate::state::sqlite::core::StateCore;
use crate::state::sqlite::stopped;
use crate::state::{Changes, ChangesRequest, PageBuilder, StateError, Summary};

/// The disk readers for each ordinary one. Together they have as much page cache as it has.
const DISK_READERS_PER_READER: usize = 4;

pub(crate) type KeyResult = Result<Option<KeyValue>, StateError>;

/// A key to look up in the on-disk state.
#[derive(Clone, Debug)]
pub(crate) struct KeyLookup {
    pub(crate) key: Key,
    pub(crate) at: Revision,
    /// The request of the job that it belongs to.
    pub(crate) request: usize,
}

/// A request to a reader.
pub(crate) enum ReadJob {
    /// Keys that the memtable does not know, each at its revision.
    Keys(KeysJob),
    /// The newest summaries of those keys that have a row.
    Summaries(Vec<Key>, oneshot::Sender<Vec<(Key, Summary)>>),
    /// A page at a revision.
    Page(Box<ScanRequest>, Revision, oneshot::Sender<Result<ScanPage, StateError>>),
    /// The first part of a count.
    Count(KeyRange, Revision, oneshot::Sender<Result<CountStep, StateError>>),
    /// Changes that the memtable no longer has.
    Changes(Box<ChangesRequest>, oneshot::Sender<Result<Changes, StateError>>),
    /// Close the connection for good.
    Disconnect,
}

/// Keys that the memtable does not know.
pub(crate) struct KeysJob {
    pub(crate) wanted: Vec<KeyLookup>,
    /// What each request has found in the memtable.
    pub(crate) found: Vec<ReadBytes>,
    /// One result per key.
    pub(crate) reply: oneshot::Sender<Vec<KeyResult>>,
}

/// The queues of the read threads.
pub(crate) struct ReadPool {
    core: Arc<StateCore>,
    readers: Vec<mpsc::Sender<ReadJob>>,
    /// Keep several disk reads in flight. They start when lookups first wait for the disk.
    disk_readers: OnceLock<Vec<mpsc::Sender<ReadJob>>>,
    next_disk_reader: AtomicUsize,
}

impl ReadPool {
    pub(crate) fn start(core: &Arc<StateCore>) -> Result<Self, StateError> {
        let cache_bytes = core.options.reader_cache_bytes;
        let start = |number| reader::start(core, &format!("state-read-{number}"), cache_bytes);
        Ok(Self {
            core: core.clone(),
            readers: (0..core.options.readers).map(start).collect::<Result<_, _>>()?,
            disk_readers: OnceLock::new(),
            next_disk_reader: AtomicUsize::new(0),
        })
    }

    pub(crate) async fn disconnect(&self) {
        for reader in self.readers.iter().chain(self.disk_readers.get_or_init(Vec::new)) {
            // A reader that has stopped has no connection.
            let _ = reader.send(ReadJob::Disconnect).await;
        }
    }

    /// Falls back to the ordinary readers if no thread can be started.
    fn disk_readers(&self) -> &[mpsc::Sender<ReadJob>] {
        let started = self.disk_readers.get_or_init(|| {
            let cache_bytes = self.core.options.reader_cache_bytes / DISK_READERS_PER_READER;
            let start = |_| reader::start(&self.core, "state-disk", cache_bytes).ok();
            (0..self.readers.len() * DISK_READERS_PER_READER).map_while(start).collect()
        });
        if started.is_empty() { &self.readers } else { started }
    }

    /// Takes the readers in turn: one that waits for the disk has an empty queue too.
    async fn send_to_disk_reader(&self, job: ReadJob) {
        let readers = self.disk_readers();
        let turn = self.next_disk_reader.fetch_add(1, Ordering::Relaxed);
        // The caller notices a failure when the job's reply is dropped.
        let _ = readers[turn % readers.len()].send(job).await;
    }

    /// Looks up keys that are ordered by request, and returns one result for each.
    pub(crate) async fn keys(
        &self,
        mut wanted: Vec<KeyLookup>,
        found: Vec<ReadBytes>,
    ) -> Result<Vec<KeyResult>, StateError> {
        debug_assert!(wanted.is_sorted_by_key(|lookup| lookup.request));
        if !self.core.waits_for_disk() {
            let (reply, answer) = oneshot::channel();
            self.send(ReadJob::Keys(KeysJob { wanted, found, reply })).await?;
            return answer.await.map_err(|_| stopped());
        }
        let (share, mut answers) = (wanted.len().div_ceil(self.disk_readers().len()), Vec::new());
        while let Some(first) = wanted.get(wanted.len().saturating_sub(share)) {
            // A request stays with one reader, which enforces its byte limit.
            let start = wanted.partition_point(|lookup| lookup.request < first.request);
            let (reply, answer) = oneshot::channel();
            let job = KeysJob { wanted: wanted.split_off(start), found: found.clone(), reply };
            self.send_to_disk_reader(ReadJob::Keys(job)).await;
            answers.push(answer);
        }
        let mut results = Vec::new();
        for answer in answers.into_iter().rev() {
            results.extend(answer.await.map_err(|_| stopped())?);
        }
        Ok(results)
    }

    /// Returns the summaries that the disk readers could find.
    pub(crate) async fn summaries(&self, keys: &[Key]) -> Vec<(Key, Summary)> {
        let (mut answers, mut found) = (Vec::new(), Vec::new());
        for share in keys.chunks(keys.len().div_ceil(self.disk_readers().len()).max(1)) {
            let (reply, answer) = oneshot::channel();
            self.send_to_disk_reader(ReadJob::Summaries(share.to_vec(), reply)).await;
            answers.push(answer);
        }
        for answer in answers {
            found.extend(answer.await.unwrap_or_default());
        }
        found
    }

    /// Reads a page. A count takes many jobs, so that it holds up neither the other reads of a
    /// thread nor checkpoints, and ends when its caller gives up.
    pub(crate) async fn page(
        &self,
        request: &ScanRequest,
        at: Revision,
    ) -> Result<ScanPage, StateError> {
        let mut page = PageBuilder::new(request);
        if !page.is_count() {
            return self.ask(|reply| ReadJob::Page(Box::new(request.clone()), at, reply)).await;
        }
        let mut rest = Some(request.remaining_range());
        while let Some(range) = rest {
            let step = self.ask(|reply| ReadJob::Count(range, at, reply)).await?;
            page.count(step.keys);
            rest = step.rest;
        }
        Ok(page.finish(at))
    }

    async fn ask<T>(
        &self,
        job: impl FnOnce(oneshot::Sender<Result<T, StateError>>) -> ReadJob,
    ) -> Result<T, StateError> {
        let (reply, answer) = oneshot::channel();
        self.send(job(reply)).await?;
        answer.await.map_err(|_| stopped())?
    }

    /// Hands a job to the reader with the shortest queue.
    pub(crate) async fn send(&self, job: ReadJob) -> Result<(), StateError> {
        let idlest = self.readers.iter().max_by_key(|reader| reader.capacity());
        let stopped = || StateError::Stopped("the readers have stopped".to_owned());
        idlest.ok_or_else(stopped)?.send(job).await.map_err(|_| stopped())
    }
}
