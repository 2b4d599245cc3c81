//! The backup of one moment, read by several readers and written by one thread.

use std::io::{Read, Write};
use std::sync::Arc;
use std::time::Duration;

use aspen_core::pacing::Throttle;
use aspen_core::{
    Consistency, ConsistentCut, InvalidRequest, Key, KeyRange, KeyValue, LOAD_LEASES_MAX,
    LoadEntry, Projection, ReadError, ReadRequest, Revision, SCAN_RESULTS_MAX, ScanOrder,
    ScanRequest, ShardId, runtime,
};
use futures_util::future::{join_all, try_join};
use tokio::sync::{mpsc, oneshot};

use crate::file::{BackupWriter, MAGIC};
use crate::follow::in_background;
use crate::frame;
use crate::lease_ttls::{with_known_ttls, with_ttls};
use crate::parts::{Part, PartQueue, midpoint};
use crate::{
    BackupError, ETCD_SHARD, FileBlock, Location, Moment, Progress, StoreShard, StoreShards,
};

/// How many readers work at the same time. More hide the time that a node takes for a page; fewer
/// leave more of the nodes to others, and need less memory.
const PAGE_READERS_MIN: usize = 4;
const PAGE_READERS_MAX: usize = 20;

/// A slow network needs more pages in flight: one more reader for this much of its round trip.
const ROUND_TRIP_PER_READER: Duration = Duration::from_millis(3);

/// How many bytes of keys and values a reader asks for at a time. Each is held a few times over.
const PAGE_BYTES: usize = 1024 * 1024;

/// How many blocks wait for the writer.
const BLOCKS_WAITING_MAX: usize = 2 * PAGE_READERS_MIN;

/// What a backup holds.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct BackupSummary {
    /// How many keys.
    pub keys: u64,
    /// How many leases that had no key, or several.
    pub leases: u64,
    /// The length of the backup, in bytes.
    pub len_bytes: u64,
}

/// Writes everything that a store held at a moment; returns `sink` and what was written to it.
///
/// # Errors
/// When the store cannot be read, or the sink fails. A moment that is not pinned may be compacted
/// in the meantime.
pub async fn back_up<W: Write + Send + 'static>(
    store: &StoreShards,
    moment: &Moment,
    sink: W,
    progress: &Arc<Progress>,
) -> Result<(W, BackupSummary), BackupError> {
    let before = progress.keys();
    let writer = BackupWriter::new(sink, &moment.header, moment.manifest())?;
    let throttle = store.backup_throttle(moment.is_awaited || !moment.is_pinned()).await;
    let writer = BlockSink { jobs: start_writer(writer)?, progress: progress.clone(), throttle };
    let mut leases = moment.leases.len() as u64;
    write_keyspace(store, moment, &writer, None).await?;
    if let Some(moment) = &moment.etcd {
        let missing =
            || InvalidRequest::new("the moment has an etcd keyspace, but the store does not");
        let store = store.etcd.as_ref().ok_or_else(missing)?;
        writer.write(&FileBlock::Keys { shard: ETCD_SHARD, entries: Vec::new() }, 0).await?;
        write_keyspace(store, moment, &writer, Some(ETCD_SHARD)).await?;
        leases += moment.leases.len() as u64;
    }
    let (sink, len_bytes) = writer.finish().await?;
    Ok((sink, BackupSummary { keys: progress.keys() - before, leases, len_bytes }))
}

impl Location {
    /// Like [`back_up`], into this file or object. It appears only once it is complete.
    ///
    /// # Errors
    /// As [`back_up`].
    pub(crate) async fn write_backup(
        &self,
        store: &StoreShards,
        moment: &Moment,
        progress: &Arc<Progress>,
    ) -> Result<BackupSummary, BackupError> {
        let file = self.clone();
        let upload =
            in_background(move || file.refuse_other_file().and_then(|()| file.create(false)))
                .await?;
        let (upload, summary) = back_up(store, moment, upload, progress).await?;
        let published = runtime::spawn_blocking(move || upload.publish()).await;
        published.flatten().map(|()| summary).map_err(self.failed("write"))
    }

    /// A mistyped path must not cost the user a file. An empty one may be a placeholder.
    fn refuse_other_file(&self) -> Result<(), BackupError> {
        let mut start = Vec::new();
        if self.storage().is_none() && self.path().is_file() {
            let file = self.open()?.0;
            file.take(MAGIC.len() as u64).read_to_end(&mut start).map_err(self.failed("read"))?;
        }
        (start.is_empty() || start == MAGIC).ok_or_else(|| {
            let path = self.display();
            let detail =
                format!("{path} exists and is not a backup; delete it, or choose another name");
            InvalidRequest::new(detail).into()
        })
    }
}

async fn write_keyspace<W: Send + 'static>(
    store: &StoreShards,
    moment: &Moment,
    writer: &BlockSink<W>,
    label: Option<ShardId>,
) -> Result<(), BackupError> {
    for leases in moment.leases.chunks(LOAD_LEASES_MAX) {
        writer.write(&FileBlock::Leases(leases.to_vec()), 0).await?;
    }
    let parts = store.iter().map(|(shard, _)| Part { shard, range: KeyRange::all() });
    let reading = Arc::new(Reading {
        store: store.clone(),
        cut: ConsistentCut::assume_all_keys(moment.header.revisions.clone()),
        parts: PartQueue::new(parts),
        is_stale: moment.header.is_stale,
        label,
        writer: writer.clone(),
    });
    // Readers end when nobody waits for them any more.
    let _abandoned = CloseOnDrop(reading.clone());
    let readers =
        (0..readers(round_trip(store).await)).map(|_| runtime::spawn(reading.clone().run()));
    for ended in join_all(readers).await {
        ended.map_err(|error| BackupError::Bug(error.to_string()))??;
    }
    Ok(())
}

fn readers(round_trip: Duration) -> usize {
    (PAGE_READERS_MIN + round_trip.div_duration_f64(ROUND_TRIP_PER_READER) as usize)
        .min(PAGE_READERS_MAX)
}

/// Times a read of no keys. Errors are left for the readers to report.
async fn round_trip(store: &StoreShards) -> Duration {
    let (started, limit) = (runtime::now(), ROUND_TRIP_PER_READER * PAGE_READERS_MAX as u32);
    if let Some((_, shard)) = store.iter().next() {
        let request = ReadRequest { keys: Vec::new(), consistency: Consistency::Stale };
        let _ = runtime::timeout(limit, shard.read(request)).await;
    }
    runtime::elapsed(started)
}

/// A request to the thread that writes the backup.
enum WriterJob<W> {
    Block { frame: Vec<u8>, keys: usize, done: oneshot::Sender<Result<(), BackupError>> },
    Finish { done: oneshot::Sender<Result<(W, u64), BackupError>> },
}

fn start_writer<W: Write + Send + 'static>(
    writer: BackupWriter<W>,
) -> Result<mpsc::Sender<WriterJob<W>>, BackupError> {
    let mut writer = Some(writer);
    // Every reader gets the cause, because any of them may be the one that reports it.
    let mut failure = None;
    let step = move |jobs: &mut Vec<WriterJob<W>>| {
        for job in jobs.drain(..) {
            // The caller may have gone.
            match (job, writer.take()) {
                (WriterJob::Block { frame, keys, done }, Some(mut open)) => {
                    let written = open.frame(&frame, keys);
                    if let Err(BackupError::Io { source, .. }) = &written {
                        failure = Some((source.kind(), source.to_string()));
                    }
                    writer = written.is_ok().then_some(open);
                    let _ = done.send(written);
                }
                (WriterJob::Finish { done }, Some(open)) => drop(done.send(open.finish())),
                (WriterJob::Block { done, .. }, None) => {
                    let cause = failure.clone().map(|(kind, text)| std::io::Error::new(kind, text));
                    let error =
                        cause.map_or_else(ended, BackupError::io("cannot write the backup"));
                    let _ = done.send(Err(error));
                }
                (WriterJob::Finish { done }, None) => drop(done.send(Err(ended()))),
            }
        }
    };
    runtime::spawn_worker("aspen-backup", BLOCKS_WAITING_MAX, 1, step)
        .map_err(BackupError::io("cannot start a thread"))
}

fn ended() -> BackupError {
    BackupError::Bug("the backup writer has stopped".to_owned())
}

/// Encodes blocks and hands them to the writer's thread.
struct BlockSink<W> {
    jobs: mpsc::Sender<WriterJob<W>>,
    progress: Arc<Progress>,
    throttle: Arc<Throttle>,
}

impl<W> Clone for BlockSink<W> {
    fn clone(&self) -> Self {
        Self {
            jobs: self.jobs.clone(),
            progress: self.progress.clone(),
            throttle: self.throttle.clone(),
        }
    }
}

impl<W> BlockSink<W> {
    async fn write(&self, block: &FileBlock, keys: usize) -> Result<(), BackupError> {
        let frame = frame::encode(block)?;
        let bytes = frame.len();
        let (done, written) = oneshot::channel();
        self.jobs.send(WriterJob::Block { frame, keys, done }).await.map_err(|_| ended())?;
        written.await.map_err(|_| ended())??;
        self.progress.add_keys(keys);
        self.progress.add_bytes(bytes);
        self.throttle.wait(bytes).await;
        Ok(())
    }

    async fn finish(&self) -> Result<(W, u64), BackupError> {
        let (done, finished) = oneshot::channel();
        self.jobs.send(WriterJob::Finish { done }).await.map_err(|_| ended())?;
        finished.await.map_err(|_| ended())?
    }
}

/// Lets the readers end.
struct CloseOnDrop<W>(Arc<Reading<W>>);

impl<W> Drop for CloseOnDrop<W> {
    fn drop(&mut self) {
        self.0.parts.close();
    }
}

/// What the readers share.
struct Reading<W> {
    store: StoreShards,
    cut: ConsistentCut,
    parts: PartQueue,
    is_stale: bool,
    /// What the file calls the shard, if not by its own number.
    label: Option<ShardId>,
    writer: BlockSink<W>,
}

impl<W: Send + 'static> Reading<W> {
    async fn run(self: Arc<Self>) -> Result<(), BackupError> {
        while let Some(part) = self.parts.next().await {
            // On a slow link, a page may take longer than the request timeout.
            let transfer = aspen_core::runtime::progress::Progress::default();
            if let Err(error) = transfer.scope(self.read(part)).await {
                self.parts.close();
                return Err(error);
            }
            self.parts.done();
        }
        Ok(())
    }

    async fn read(&self, mut part: Part) -> Result<(), BackupError> {
        let missing = || BackupError::Bug(format!("there is no shard {}", part.shard));
        let shard = self.store.sharded.shard(part.shard).ok_or_else(missing)?;
        loop {
            let page = shard.scan(self.page(&part, SCAN_RESULTS_MAX, ScanOrder::Forward)?);
            let (last, page) = try_join(self.last_key_if_wanted(&**shard, &part), page).await?;
            let rest = page.cursor.map(|cursor| cursor.last_key.successor());
            let keys = page.entries.len();
            if keys > 0 {
                let entries = self.entries(&**shard, page.entries, page.revision).await?;
                let shard = self.label.unwrap_or(part.shard);
                self.writer.write(&FileBlock::Keys { shard, entries }, keys).await?;
            }
            let Some(rest) = rest else { return Ok(()) };
            part.range.start = rest;
            if self.parts.is_closed() {
                return Ok(());
            }
            if let Some(last) = last {
                self.split(&mut part, &last);
            }
        }
    }

    async fn entries(
        &self,
        shard: &dyn StoreShard,
        keys: Vec<KeyValue>,
        revision: Revision,
    ) -> Result<Vec<LoadEntry>, BackupError> {
        if self.is_stale {
            return Ok(with_known_ttls(shard, keys, revision).await);
        }
        let detail = "no reachable replica knows the TTL of a key that changed during the \
                      backup; run the backup again";
        let unknown = || ReadError::Unavailable(detail.to_owned()).into();
        with_ttls(shard, keys, revision).await?.ok_or_else(unknown)
    }

    /// Returns the part's last key, which a split needs, if another reader is idle.
    async fn last_key_if_wanted(
        &self,
        shard: &dyn StoreShard,
        part: &Part,
    ) -> Result<Option<Key>, ReadError> {
        if !self.parts.is_wanted() {
            return Ok(None);
        }
        let last = self.page(part, 1, ScanOrder::Reverse)?;
        let mut last = shard.scan(ScanRequest { projection: Projection::KeysOnly, ..last }).await?;
        Ok(last.entries.pop().map(|entry| entry.key))
    }

    /// Gives half of a part to another reader.
    fn split(&self, part: &mut Part, last: &Key) {
        if let Some(middle) = midpoint(&part.range.start, last.as_bytes()) {
            let end = part.range.end.replace(middle.clone());
            self.parts.add(Part { shard: part.shard, range: KeyRange { start: middle, end } });
        }
    }

    fn page(&self, part: &Part, limit: u32, order: ScanOrder) -> Result<ScanRequest, ReadError> {
        let bytes_max = PAGE_BYTES.min(self.writer.throttle.step_bytes());
        let scan = ScanRequest { order, limit, bytes_max, ..ScanRequest::new(part.range.clone()) };
        Ok(self.cut.scan(part.shard, scan)?)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_slow_network_gets_more_readers_up_to_a_limit() {
        assert_eq!([0, 10, 5_000].map(|ms| readers(Duration::from_millis(ms))), [4, 7, 20]);
    }
}
