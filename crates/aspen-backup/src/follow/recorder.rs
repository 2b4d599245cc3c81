//! The recorder, which appends changes to the newest segment.

use std::collections::BTreeMap;
use std::sync::Arc;

use aspen_core::request::credentials::Credentials;
use aspen_core::{
    InvalidRequest, KeyValue, LOAD_ENTRIES_MAX, LoadEntry, Revision, ShardId, WatchChange,
    WatchError, WatchEvents, runtime,
};

use super::directory::{FollowDirectory, SegmentFile};
use super::feed::Point;
use super::segment::{
    CLUSTER_FORMAT, ChangeRecord, Revisions, SHARDS_FORMAT, SegmentHeader, SegmentReader,
    StoreIdentity, Tail, UNSYNCED_BYTES_MAX, beginning,
};
use super::segment_writer::SegmentWriter;
use super::{in_background, metrics};
use crate::lease_ttls::with_ttls;
use crate::{BackupError, ETCD_SHARD, StoreShards, frame};

/// How many bytes of keys and values a frame gathers.
const FRAME_BYTES: usize = 1024 * 1024;

/// Records changes in the order in which they come.
pub(crate) struct Recorder {
    directory: FollowDirectory,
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
}

impl Recorder {
    /// Begins a chain.
    pub(crate) async fn begin(
        directory: &FollowDirectory,
        store: &StoreShards,
        origin: StoreIdentity,
        revisions: Revisions,
    ) -> Result<Self, BackupError> {
        let listed = directory.clone();
        let number = in_background(move || listed.next_number()).await?;
        let begun_ms = runtime::unix_time_ms();
        let chain = runtime::random_bytes();
        let header = SegmentHeader { origin, chain, begun_ms, revisions };
        let segment = SegmentFile { path: directory.segment_path(number), number, header };
        let mut recorder = Self::new(directory, store, segment);
        recorder.create_segment().await?;
        // Published empty, so that a base never exists without its chain.
        if directory.path().is_remote() {
            recorder.next_segment().await?;
        }
        Ok(recorder)
    }

    /// Continues after the last whole frame of the newest segment, and returns the time of its last
    /// cut. Returns `None` if there is no segment, or the newest is damaged or has other parts than
    /// the store: that one stays as it is, for a new chain to follow it.
    pub(crate) async fn resume(
        directory: &FollowDirectory,
        store: &StoreShards,
        origin: StoreIdentity,
    ) -> Result<Option<(Self, u64)>, BackupError> {
        let (listed, owned) = (directory.clone(), store.clone());
        let found = in_background(move || Self::reopen(&listed, &owned, origin)).await?;
        let Some((mut recorder, last_ms)) = found else { return Ok(None) };
        if directory.path().is_remote() {
            recorder.next_segment().await?;
        }
        Ok(Some((recorder, last_ms)))
    }

    fn reopen(
        directory: &FollowDirectory,
        store: &StoreShards,
        origin: StoreIdentity,
    ) -> Result<Option<(Self, u64)>, BackupError> {
        // First, so that a previous writer cannot be ahead of the files that are read.
        let reported_ms = metrics::last_time_ms(directory);
        let mut segments = directory.within(u64::MAX..=u64::MAX).segments()?;
        let Some(segment) = segments.usable.pop() else { return Ok(None) };
        if segment.header.origin != origin {
            let path = directory.path().display();
            let detail = format!("{path} holds the backup of another store; use a new directory");
            return Err(InvalidRequest::new(detail).into());
        }
        let mut reader = SegmentReader::reopen(&segment.path)?;
        let (mut last_ms, mut credentials) = (reader.header.begun_ms, None);
        while let Some(records) = reader.next_records()? {
            for record in records {
                match record {
                    ChangeRecord::Cut { time_ms, .. } => last_ms = last_ms.max(time_ms),
                    ChangeRecord::Credentials(changed) => credentials = changed,
                    ChangeRecord::Changes { .. } => {}
                }
            }
        }
        let later: Vec<_> =
            segments.unusable.iter().filter(|it| it.number > segment.number).collect();
        let problem = match &reader.tail {
            Tail::Damaged(what) => Some(format!("{}: {what}", segment.path.display())),
            _ if reported_ms > Some(last_ms) => {
                Some(format!("the changes at the end of {} are missing", segment.path.display()))
            }
            Tail::Clean | Tail::Torn => {
                later.iter().find(|it| !it.is_stub).map(|it| it.problem.clone())
            }
        };
        if let Some(problem) = problem {
            tracing::warn!(problem, "the newest changes are damaged; writing a new base");
            return Ok(None);
        }
        later.iter().try_for_each(|stub| stub.path.remove())?;
        let len_bytes = reader.whole_bytes;
        let reopen = || SegmentWriter::reopen(&segment.path, len_bytes);
        let file = (!segment.path.is_remote()).then(reopen).transpose()?;
        let parts =
            store.iter().map(|(shard, _)| shard).chain(store.etcd.as_ref().map(|_| ETCD_SHARD));
        if reader.format != format_of(directory, store)
            || !parts.eq(reader.position.keys().copied())
        {
            return Ok(None);
        }
        let (position, recorder) = (reader.position, Self::new(directory, store, segment));
        Ok(Some((Self { file, len_bytes, credentials, position, ..recorder }, last_ms)))
    }

    fn new(directory: &FollowDirectory, store: &StoreShards, segment: SegmentFile) -> Self {
        Self {
            directory: directory.clone(),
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
    pub(super) async fn cut(&mut self, point: Point) -> Result<(), BackupError> {
        self.write_waiting().await?;
        let Point { time_ms, revisions, credentials } = point;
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
        *path = self.directory.segment_path(*number);
        // With the same time and revisions, it would pass for a copy of its predecessor.
        let now_ms = runtime::unix_time_ms();
        header.begun_ms =
            now_ms + u64::from(now_ms == header.begun_ms && header.revisions == self.position);
        header.revisions.clone_from(&self.position);
        self.create_segment().await
    }

    async fn create_segment(&mut self) -> Result<(), BackupError> {
        let header = beginning(&self.segment.header, format_of(&self.directory, &self.store))?;
        (self.len_bytes, self.credentials) = (header.len() as u64, None);
        self.ends_with_cut = false;
        let path = self.segment.path.clone();
        self.file = Some(in_background(move || SegmentWriter::create(&path, &header)).await?);
        Ok(())
    }

    async fn write_waiting(&mut self) -> Result<(), BackupError> {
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
        let written = runtime::spawn_blocking(move || file.append(&frame, syncs).map(|()| file));
        self.file = Some(written.await.flatten().map_err(self.segment.path.failed("write"))?);
        self.unsynced_bytes = if syncs { 0 } else { self.unsynced_bytes + bytes };
        records.iter().for_each(|record| record.advance(&mut self.position));
        self.ends_with_cut = is_cut;
        self.len_bytes += bytes;
        self.recorded_bytes += bytes;
        Ok(())
    }
}

fn format_of(directory: &FollowDirectory, store: &StoreShards) -> u32 {
    let has_only_shards = store.cluster.is_none() && store.etcd.is_none();
    if has_only_shards && !directory.path().is_remote() { SHARDS_FORMAT } else { CLUSTER_FORMAT }
}
