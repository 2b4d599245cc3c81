//! The pool of read threads, each with a connection of its own.

use std::sync::Arc;

use aspen_core::{Key, KeyRange, KeyValue, ReadBytes, Revision, ScanPage, ScanRequest, runtime};
use rusqlite::Connection;
use tokio::sync::{mpsc, oneshot};

use super::changes::read_changes;
use super::read_ahead;
use super::scan::{CountStep, LazyView, ScanSpec, count_step, scan};
use super::view::BodyView;
use crate::state::sqlite::body::schema;
use crate::state::sqlite::close::ConnectionPermit;
use crate::state::sqlite::core::StateCore;
use crate::state::sqlite::stopped;
use crate::state::{Changes, ChangesRequest, PageBuilder, StateError};

/// Jobs that may wait for one reader.
const QUEUE_MAX: usize = 1024;

/// Jobs that share one read transaction: enough to make its cost negligible, few enough that the
/// write-ahead log can soon be checkpointed past it.
const BATCH_MAX: usize = 64;

/// How many times a read starts again on a newer file before it fails.
const REPLACEMENTS_MAX: usize = 4;

/// A key to look up in the body.
#[derive(Clone, Debug)]
pub(crate) struct KeyLookup {
    pub(crate) key: Key,
    pub(crate) at: Revision,
    /// The request of the job that it belongs to.
    pub(crate) request: usize,
}

/// A request to a reader.
pub(crate) enum ReadJob {
    /// Keys that the head does not know, each at its revision.
    Keys(KeysJob),
    /// A page at a revision.
    Page(Box<ScanRequest>, Revision, oneshot::Sender<Result<ScanPage, StateError>>),
    /// The first part of a count.
    Count(KeyRange, Revision, oneshot::Sender<Result<CountStep, StateError>>),
    /// Changes that the head no longer has.
    Changes(Box<ChangesRequest>, oneshot::Sender<Result<Changes, StateError>>),
    /// Close the connection for good.
    Disconnect,
}

/// Keys that the head does not know.
pub(crate) struct KeysJob {
    pub(crate) wanted: Vec<KeyLookup>,
    /// What each request has found in the head.
    pub(crate) found: Vec<ReadBytes>,
    /// One result per key.
    pub(crate) reply: oneshot::Sender<Vec<KeyResult>>,
}

/// The queues of the read threads.
pub(crate) struct ReadPool {
    readers: Vec<mpsc::Sender<ReadJob>>,
}

impl ReadPool {
    pub(crate) fn start(core: &Arc<StateCore>) -> Result<Self, StateError> {
        let mut readers = Vec::new();
        for number in 0..core.options.readers {
            let permit = Some(core.connections.permit()?);
            let mut reader = Reader { open: None, permit, core: core.clone() };
            let name = format!("state-read-{number}");
            let sender = runtime::spawn_worker(&name, QUEUE_MAX, BATCH_MAX, move |jobs| {
                reader.step(jobs);
            });
            readers.push(sender.map_err(|error| StateError::Io(error.to_string()))?);
        }
        Ok(Self { readers })
    }

    pub(crate) async fn disconnect(&self) {
        for reader in &self.readers {
            // A reader that has stopped has no connection.
            let _ = reader.send(ReadJob::Disconnect).await;
        }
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

/// A read thread's own state: a connection and the generation it belongs to.
struct Reader {
    /// Closed before the core is let go, whose own connection decides what becomes of the
    /// write-ahead log.
    open: Option<(u64, Connection)>,
    permit: Option<ConnectionPermit>,
    core: Arc<StateCore>,
}

impl Reader {
    fn step(&mut self, jobs: &mut Vec<ReadJob>) {
        let mut keys = Vec::new();
        let (mut pages, mut changes, mut counts) = (Vec::new(), Vec::new(), Vec::new());
        for job in jobs.drain(..) {
            match job {
                ReadJob::Keys(job) => keys.push(job),
                ReadJob::Page(request, at, reply) => pages.push((request, at, reply)),
                ReadJob::Changes(request, reply) => changes.push((request, reply)),
                ReadJob::Count(range, at, reply) => counts.push((range, at, reply)),
                ReadJob::Disconnect => (self.open, self.permit) = (None, None),
            }
        }
        // Point reads go first: they are short, a page may be long.
        self.keys(keys);
        for (request, at, reply) in pages {
            let page = self.with_view(|core, view| read_page(core, view, &request, at));
            // The caller may have gone.
            let _ = reply.send(page);
        }
        for (request, reply) in changes {
            let changes = self.with_view(|core, view| read_changes(core, view, &request));
            let _ = reply.send(changes);
        }
        for (range, at, reply) in counts {
            let step = self.with_view(|core, view| count_step(&core.head, view, &range, at));
            let _ = reply.send(step);
        }
    }

    fn keys(&mut self, jobs: Vec<KeysJob>) {
        if jobs.is_empty() {
            return;
        }
        let mut answers = Vec::new();
        let result = self.with_view(|core, view| {
            let body_revision = core.head.read().body_revision;
            let view = view.covering(body_revision)?;
            for job in &jobs[answers.len()..] {
                let found = read_keys(view, job);
                for (wanted, _) in job.wanted.iter().zip(&found).filter(|(_, it)| fits_a_block(it))
                {
                    read_ahead::around_key(core, view, wanted.key.as_bytes(), wanted.at)?;
                }
                answers.push(found);
            }
            Ok(())
        });
        let mut answers = answers.into_iter();
        for KeysJob { wanted, reply, .. } in jobs {
            let failed = || match &result {
                Err(error) => wanted.iter().map(|_| Err(error.clone())).collect(),
                Ok(()) => Vec::new(),
            };
            let _ = reply.send(answers.next().unwrap_or_else(failed));
        }
    }

    /// Runs a read on the current file; again when it was replaced meanwhile.
    fn with_view<T>(
        &mut self,
        mut read: impl FnMut(&StateCore, &mut LazyView<'_>) -> Result<T, StateError>,
    ) -> Result<T, StateError> {
        let mut replaced = 0;
        loop {
            let result = self.connect().and_then(|()| match &self.open {
                Some((_, connection)) => read(&self.core, &mut LazyView::new(connection)),
                None => Err(StateError::Stopped("no connection".to_owned())),
            });
            let newer = |it: &Self| it.open.as_ref().map(|open| open.0) != Some(it.core.body().0);
            if result.is_ok() || replaced == REPLACEMENTS_MAX || !newer(self) {
                return result;
            }
            replaced += 1;
        }
    }

    fn connect(&mut self) -> Result<(), StateError> {
        self.permit.as_ref().ok_or_else(stopped)?;
        let (generation, path) = self.core.body();
        if self.open.as_ref().is_none_or(|(open, _)| *open != generation) {
            self.open = None;
            let connection = self.core.open_reader(&path)?;
            self.open = Some((generation, connection));
        }
        Ok(())
    }
}

type KeyResult = Result<Option<KeyValue>, StateError>;

/// Keys that are absent are mostly about to be written, which would remove the block.
fn fits_a_block(found: &KeyResult) -> bool {
    matches!(found, Ok(Some(entry)) if entry.len_bytes() <= schema::INLINE_BYTES_MAX)
}

/// Looks up the keys of a job. Once a request has failed, usually at its byte limit, its remaining
/// keys fail without a lookup.
fn read_keys(view: &mut BodyView<'_>, job: &KeysJob) -> Vec<KeyResult> {
    let mut requests: Vec<Result<ReadBytes, StateError>> =
        job.found.iter().cloned().map(Ok).collect();
    let read = |it: &KeyLookup| {
        let request = &mut requests[it.request];
        let bytes = request.as_mut().map_err(|error| error.clone())?;
        let result = read_key(view, it, bytes);
        if let Err(error) = &result {
            *request = Err(error.clone());
        }
        result
    };
    job.wanted.iter().map(read).collect()
}

fn read_key(view: &mut BodyView<'_>, wanted: &KeyLookup, bytes: &mut ReadBytes) -> KeyResult {
    let version = view.at(wanted.key.as_bytes(), wanted.at)?;
    let found = version.and_then(|version| version.to_key_value(&wanted.key));
    found.as_ref().map_or(Ok(()), |entry| bytes.charge(entry))?;
    Ok(found)
}

fn read_page(
    core: &StateCore,
    view: &mut LazyView<'_>,
    request: &ScanRequest,
    at: Revision,
) -> Result<ScanPage, StateError> {
    if let Some(page) = read_ahead::page(&core.head, view, request, at)? {
        return Ok(page);
    }
    let mut page = PageBuilder::new(request);
    let spec = ScanSpec {
        range: request.remaining_range(),
        order: request.order,
        at,
        with_values: page.wants_values(),
        keys: page.keys_wanted(),
    };
    scan(&core.head, view, spec, &mut |entry| !page.push(entry))?;
    Ok(page.finish(at))
}
