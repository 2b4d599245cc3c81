//! One read thread, with a connection of its own.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use aspen_core::{Key, KeyValue, ReadBytes, Revision, ScanPage, ScanRequest, runtime};
use rusqlite::Connection;
use tokio::sync::mpsc;

use super::changes::read_changes;
use super::pool::{KeyLookup, KeyResult, KeysJob, ReadJob};
use super::read_ahead;
use super::scan::{LazyView, ScanSpec, count_step, scan};
use super::view::DiskView;
use crate::state::sqlite::close::ConnectionPermit;
use crate::state::sqlite::core::{DiskFile, StateCore};
use crate::state::sqlite::disk::schema;
use crate::state::sqlite::disk::sql::from_sql;
use crate::state::sqlite::stopped;
use crate::state::{PageBuilder, StateError, Summary};

/// Jobs that may wait for one reader.
const QUEUE_MAX: usize = 1024;

/// Jobs that share one read transaction: enough to make its cost negligible, few enough that the
/// write-ahead log can soon be checkpointed past it.
const BATCH_MAX: usize = 64;

/// A job that has read this much puts off its further requests, so that its memory is bounded.
const JOB_BYTES: usize = 1024 * 1024;
const PUT_OFF: &str = "the read was put off";

/// How many times a read starts again on a newer file before it fails.
const REPLACEMENTS_MAX: usize = 4;

/// Starts a thread, and returns its queue.
pub(super) fn start(
    core: &Arc<StateCore>,
    name: &str,
    cache_bytes: usize,
) -> Result<mpsc::Sender<ReadJob>, StateError> {
    let permit = Some(core.connections.permit()?);
    let mut reader = Reader { open: None, permit, core: core.clone(), cache_bytes };
    let queue = runtime::spawn_worker(name, QUEUE_MAX, BATCH_MAX, move |jobs| reader.step(jobs));
    let queue = queue.map_err(|error| StateError::Io(error.to_string()))?;
    core.pool_connections.fetch_add(1, Ordering::Relaxed);
    Ok(queue)
}

/// A read thread's own state: a connection and the generation it belongs to.
struct Reader {
    /// Closed before the core is let go, whose own connection decides what becomes of the
    /// write-ahead log.
    open: Option<(DiskFile, Connection)>,
    permit: Option<ConnectionPermit>,
    core: Arc<StateCore>,
    cache_bytes: usize,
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
                ReadJob::Summaries(keys, reply) => {
                    let found = self.with_view(|core, view| read_summaries(core, view, &keys));
                    let _ = reply.send(found.unwrap_or_default());
                }
                ReadJob::Disconnect => (self.open, self.permit) = (None, None),
            }
        }
        // Point reads go first: they are short, a page may be long.
        self.keys(keys);
        for (request, at, reply) in pages.into_iter().filter(|(.., reply)| !reply.is_closed()) {
            let page = self.with_view(|core, view| read_page(core, view, &request, at));
            // The caller may have gone.
            let _ = reply.send(page);
        }
        for (request, reply) in changes {
            let changes = self.with_view(|core, view| read_changes(core, view, &request));
            let _ = reply.send(changes);
        }
        for (range, at, reply) in counts {
            let step = self.with_view(|core, view| count_step(&core.memtable, view, &range, at));
            let _ = reply.send(step);
        }
    }

    fn keys(&mut self, jobs: Vec<KeysJob>) {
        if jobs.is_empty() {
            return;
        }
        let mut answers = Vec::new();
        let result = self.with_view(|core, view| {
            let disk_revision = core.memtable.read().disk_revision;
            let view = view.covering(disk_revision)?;
            for job in &jobs[answers.len()..] {
                let found = read_keys(core, view, job);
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
                Some((disk, connection)) => {
                    read(&self.core, &mut LazyView::new(connection, disk.keys.clone()))
                }
                None => Err(StateError::Stopped("no connection".to_owned())),
            });
            if result.is_ok() || replaced == REPLACEMENTS_MAX || !self.is_outdated() {
                return result;
            }
            replaced += 1;
        }
    }

    fn is_outdated(&self) -> bool {
        self.open.as_ref().is_none_or(|(disk, _)| disk.generation != self.core.generation())
    }

    fn connect(&mut self) -> Result<(), StateError> {
        self.permit.as_ref().ok_or_else(stopped)?;
        if self.is_outdated() {
            self.open = None;
            let disk = self.core.disk();
            let connection = self.core.open_reader(&disk.path)?;
            let cache_size = format!("PRAGMA cache_size = -{}", self.cache_bytes / 1024);
            connection.execute_batch(&cache_size).map_err(from_sql)?;
            self.open = Some((disk, connection));
        }
        Ok(())
    }
}

fn read_summaries(
    core: &StateCore,
    view: &mut LazyView<'_>,
    keys: &[Key],
) -> Result<Vec<(Key, Summary)>, StateError> {
    let disk_revision = core.memtable.read().disk_revision;
    let (view, mut found) = (view.covering(disk_revision)?, Vec::new());
    for key in keys {
        let summary = core.disk_waits.time(|| view.newest_summary(key.as_bytes()))?;
        found.extend(summary.map(|summary| (key.clone(), summary)));
    }
    Ok(found)
}

/// Keys that are absent are mostly about to be written, which would remove the block.
fn fits_a_block(found: &KeyResult) -> bool {
    matches!(found, Ok(Some(entry)) if entry.len_bytes() <= schema::INLINE_BYTES_MAX)
}

/// Returns whether a request was left for another job.
pub(crate) fn is_put_off<T>(result: &Result<T, StateError>) -> bool {
    matches!(result, Err(StateError::Stopped(why)) if why == PUT_OFF)
}

/// Looks up the keys of a job. Once a request has failed, usually at its byte limit, its remaining
/// keys fail without a lookup.
fn read_keys(core: &StateCore, view: &DiskView<'_>, job: &KeysJob) -> Vec<KeyResult> {
    let mut requests: Vec<Result<ReadBytes, StateError>> =
        job.found.iter().cloned().map(Ok).collect();
    let (mut job_bytes, mut current) = (0, 0);
    let read = |it: &KeyLookup| {
        let request = &mut requests[it.request];
        if std::mem::replace(&mut current, it.request) != it.request && job_bytes >= JOB_BYTES {
            *request = Err(StateError::Stopped(PUT_OFF.to_owned()));
        }
        let bytes = request.as_mut().map_err(|error| error.clone())?;
        let result = core.disk_waits.time(|| read_key(view, it, bytes));
        match &result {
            Ok(found) => job_bytes += found.as_ref().map_or(0, KeyValue::len_bytes),
            Err(error) => *request = Err(error.clone()),
        }
        result
    };
    job.wanted.iter().map(read).collect()
}

fn read_key(view: &DiskView<'_>, wanted: &KeyLookup, bytes: &mut ReadBytes) -> KeyResult {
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
    if let Some(page) = read_ahead::page(core, view, request, at)? {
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
    scan(&core.memtable, view, spec, &mut |entry| !page.push(entry))?;
    Ok(page.finish(at))
}
