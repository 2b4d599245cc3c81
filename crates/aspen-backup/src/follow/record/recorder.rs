//! The recorder, which appends changes to the newest segment.

use std::collections::BTreeMap;
use std::sync::Arc;

use aspen_core::request::credentials::Credentials;
use aspen_core::{
    KeyValue, LOAD_ENTRIES_MAX, LoadEntry, Revision, ShardId, WatchChange, WatchError, WatchEvents,
    runtime,
};

use super::feed::Point;
use super::readable;
use super::retry::start_over;
use super::segment_writer::SegmentWriter;
use super::witness::Witness;
use crate::follow::in_background;
use crate::follow::layout::branch::Branch;
use crate::follow::layout::directory::SegmentFile;
use crate::follow::layout::segment::{
    CLUSTER_FORMAT, ChangeRecord, Revisions, SHARDS_FORMAT, SegmentHeader, StoreIdentity,
    UNSYNCED_BYTES_MAX, beginning,
};
use crate::follow::layout::tip::ChainEnd;
use crate::lease_ttls::with_ttls;
use crate::{BackupError, StorageFailure, StoreShards, frame};

/// How many bytes of keys and values a frame gathers.
const FRAME_BYTES: usize = 1024 * 1024;

/// Records changes in the order in which they come.
pub(crate) struct Recorder {
    pub(crate) branch: Branch,
    store: StoreShards,
    /// `None` while it is being written to.
    file: Option<SegmentWriter>,
    segment: SegmentFile,
    /// How long the segment is, and how much of it is not synced, in bytes.
    pub(crate) len_bytes: u64,
    unsynced_bytes: u64,
    /// Whether the last frame that this recorder has added to the segment is a cut.
    pub(crate) ends_with_cut: bool,
    /// What each shard has changed since the last frame, and up to which revision that is complete.
    waiting: BTreeMap<ShardId, (Revision, Vec<WatchChange>)>,
    waiting_bytes: usize,
    /// The last credentials in this segment.
    credentials: Option<Arc<Credentials>>,
    /// All changes up to these revisions are in the files.
    pub(crate) position: Revisions,
    /// How many bytes were recorded in all.
    pub(crate) recorded_bytes: u64,
    pub(crate) witness: Witness,
    /// The latest time in the files, in Unix milliseconds. No later cut may be before it.
    pub(crate) time_ms: u64,
}

impl Recorder {
    /// Begins a chain with the segment `number`.
    pub(crate) async fn begin(
        branch: &Branch,
        number: u64,
        store: &StoreShards,
        origin: StoreIdentity,
        revisions: Revisions,
    ) -> Result<Self, BackupError> {
        let (begun_ms, chain) = (runtime::unix_time_ms(), runtime::random_bytes());
        let header = SegmentHeader { origin, chain, begun_ms, revisions };
        let (directory, path) = (branch.path.clone(), branch.segment_path(number));
        let segment = SegmentFile { path: path.clone(), number, header };
        let mut recorder = Self::new(branch, store, segment);
        recorder.create_segment().await?;
        // Published empty, so that a base never exists without its chain.
        if path.is_remote() {
            let published = recorder.next_segment().await;
            // An unlisted segment of an earlier attempt would pass for another writer's.
            let failure = published.as_ref().err().and_then(BackupError::storage_failure);
            if matches!(failure, None | Some(StorageFailure::Conflict)) {
                in_background(move || readable::require_listed(&directory, &path)).await?;
            }
            published?;
        }
        Ok(recorder)
    }

    /// Removes what a crash has left at the end of a chain, and returns a recorder that continues
    /// it. Returns `None` if the chain is damaged or has another format.
    pub(crate) async fn resume(
        branch: &Branch,
        store: &StoreShards,
        end: ChainEnd,
    ) -> Result<Option<Self>, BackupError> {
        if let Some(problem) = end.damage {
            tracing::warn!(problem, "the newest changes are damaged; writing a new base");
            return Ok(None);
        }
        let time_ms = end.time_ms();
        let ChainEnd {
            segment, whole_bytes: len_bytes, position, credentials, witness, stubs, ..
        } = end;
        let path = segment.path.clone();
        let reopened = in_background(move || {
            stubs.iter().try_for_each(|stub| stub.remove())?;
            (!path.is_remote()).then(|| SegmentWriter::reopen(&path, len_bytes)).transpose()
        });
        let (file, new) = (reopened.await?, Self::new(branch, store, segment));
        let mut recorder = Self { file, len_bytes, credentials, position, witness, time_ms, ..new };
        if branch.path.is_remote() {
            recorder.next_segment().await?;
        }
        Ok((end.format == format_of(branch, store)).then_some(recorder))
    }

    fn new(branch: &Branch, store: &StoreShards, segment: SegmentFile) -> Self {
        Self {
            branch: branch.clone(),
            witness: Witness::new(segment.header.revisions.clone()),
            time_ms: segment.header.begun_ms,
            store: store.clone(),
            file: None,
            credentials: None,
            position: segment.header.revisions.clone(),
            segment,
            len_bytes: 0,
            unsynced_bytes: 0,
            ends_with_cut: false,
            waiting: BTreeMap::new(),
            waiting_bytes: 0,
            recorded_bytes: 0,
        }
    }

    /// Returns the number of the first segment that is not in the directory yet.
    pub(crate) fn segments_end(&self) -> u64 {
        self.segment.number + u64::from(!self.segment.path.is_remote())
    }

    /// Adds everything that a revision of a shard changed.
    pub(crate) async fn add(
        &mut self,
        shard: ShardId,
        revision: Revision,
        events: WatchEvents,
    ) -> Result<(), BackupError> {
        let (through, changes) = self.waiting.entry(shard).or_default();
        *through = revision;
        for event in events {
            self.waiting_bytes += event.len_bytes();
            changes.push(event.change);
        }
        let is_full = changes.len() >= LOAD_ENTRIES_MAX || self.waiting_bytes >= FRAME_BYTES;
        if is_full { self.write_waiting().await } else { Ok(()) }
    }

    /// Records a consistent state, all of whose changes were added. In a file it is then durable,
    /// and in an object after [`Recorder::next_segment`].
    pub(crate) async fn cut(&mut self, point: Point) -> Result<(), BackupError> {
        self.write_waiting().await?;
        let Point { time_ms, revisions, credentials } = point;
        self.time_ms = time_ms;
        let mut records = Vec::new();
        if credentials != self.credentials {
            self.credentials.clone_from(&credentials);
            records.push(ChangeRecord::Credentials(credentials));
        }
        records.push(ChangeRecord::Cut { time_ms, revisions });
        self.write(records, true).await
    }

    /// Finishes this segment and begins another. Call it right after a cut.
    pub(crate) async fn next_segment(&mut self) -> Result<(), BackupError> {
        let SegmentFile { path, number, header } = &mut self.segment;
        if let Some(file) = self.file.take() {
            let finished = runtime::spawn_blocking(move || file.finish()).await;
            finished.flatten().map_err(path.failed("write"))?;
        }
        *number += 1;
        *path = self.branch.segment_path(*number);
        self.time_ms = self.time_ms.max(runtime::unix_time_ms());
        // With the same time and revisions, it would pass for a copy of its predecessor.
        let earliest_ms = header.begun_ms + u64::from(header.revisions == self.position);
        header.begun_ms = self.time_ms.max(earliest_ms);
        header.revisions.clone_from(&self.position);
        self.create_segment().await
    }

    async fn create_segment(&mut self) -> Result<(), BackupError> {
        let header = beginning(&self.segment.header, format_of(&self.branch, &self.store))?;
        (self.len_bytes, self.credentials) = (header.len() as u64, None);
        self.ends_with_cut = false;
        let path = self.segment.path.clone();
        self.file = Some(in_background(move || SegmentWriter::create(&path, &header)).await?);
        Ok(())
    }

    pub(crate) async fn write_waiting(&mut self) -> Result<(), BackupError> {
        self.waiting_bytes = 0;
        for (shard, (through, changes)) in std::mem::take(&mut self.waiting) {
            let entries = self.entries(shard, through, changes).await?;
            let (mut part, mut bytes) = (Vec::new(), 0);
            for entry in entries {
                // Until its last change is there, a revision is not complete.
                if part.len() == LOAD_ENTRIES_MAX || bytes >= FRAME_BYTES {
                    let (through, entries) = (Revision::ZERO, std::mem::take(&mut part));
                    self.write(vec![ChangeRecord::Changes { shard, through, entries }], false)
                        .await?;
                    bytes = 0;
                }
                bytes += entry.len_bytes();
                part.push(entry);
            }
            let last = ChangeRecord::Changes { shard, through, entries: part };
            self.write(vec![last], false).await?;
        }
        Ok(())
    }

    /// Changes as they are recorded, in the same order.
    async fn entries(
        &self,
        shard: ShardId,
        through: Revision,
        changes: Vec<WatchChange>,
    ) -> Result<Vec<LoadEntry>, BackupError> {
        let missing = || BackupError::Bug(format!("there is no shard {shard}"));
        let store = self.store.group(shard).ok_or_else(missing)?;
        let puts: Vec<KeyValue> = changes
            .iter()
            .filter_map(|change| match change {
                WatchChange::Put(entry) => Some(entry.clone()),
                WatchChange::Delete { .. } => None,
            })
            .collect();
        // Changes without their TTLs are as lost as compacted ones.
        let lost = WatchError::Compacted { requested: through, oldest: through.next() };
        let mut puts = with_ttls(&**store, puts, through).await?.ok_or(lost)?.into_iter();
        let entries = changes.into_iter().filter_map(|change| match change {
            WatchChange::Put(_) => puts.next(),
            WatchChange::Delete { key, revision } => Some(LoadEntry::Delete { key, revision }),
        });
        Ok(entries.collect())
    }

    async fn write(&mut self, records: Vec<ChangeRecord>, is_cut: bool) -> Result<(), BackupError> {
        let frame = frame::encode(&records)?;
        let bytes = frame.len() as u64;
        let closed = || BackupError::Bug("an earlier write to the segment has failed".to_owned());
        let mut file = self.file.take().ok_or_else(closed)?;
        let syncs = is_cut || self.unsynced_bytes + bytes > UNSYNCED_BYTES_MAX;
        let path = self.segment.path.clone();
        let written = runtime::spawn_blocking(move || -> std::io::Result<_> {
            if file.is_lost(&path)? {
                return Ok(None);
            }
            file.append(&frame, syncs).map(|()| Some(file))
        });
        self.file = written.await.flatten().map_err(self.segment.path.failed("write"))?;
        if self.file.is_none() {
            let reason = format!("{} was removed or replaced", self.segment.path.display());
            tracing::warn!("{reason}; reopening the backup");
            return Err(start_over(&reason));
        }
        self.unsynced_bytes = if syncs { 0 } else { self.unsynced_bytes + bytes };
        for record in &records {
            record.advance(&mut self.position);
            self.witness.note(record);
        }
        self.ends_with_cut = is_cut;
        self.len_bytes += bytes;
        self.recorded_bytes += bytes;
        Ok(())
    }
}

fn format_of(branch: &Branch, store: &StoreShards) -> u32 {
    let has_only_shards = store.cluster.is_none() && store.etcd.is_none();
    if has_only_shards && !branch.path.is_remote() { SHARDS_FORMAT } else { CLUSTER_FORMAT }
}
