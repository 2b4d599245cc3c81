//! The recorder, which appends changes to the newest segment.

use std::collections::BTreeMap;
use std::fs::{File, OpenOptions};
use std::io::{Seek, SeekFrom, Write};

use aspen_core::{
    InvalidRequest, KeyValue, LOAD_ENTRIES_MAX, LoadEntry, Revision, ShardId, WatchChange,
    WatchError, WatchEvents, runtime,
};

use super::directory::{FollowDirectory, SegmentFile, remove};
use super::segment::{
    ChangeRecord, Revisions, SegmentHeader, SegmentReader, StoreIdentity, Tail, UNSYNCED_BYTES_MAX,
    beginning,
};
use super::{in_background, metrics};
use crate::lease_ttls::with_ttls;
use crate::{BackupError, NewFile, StoreShards, frame};

/// How many bytes of keys and values a frame gathers.
const FRAME_BYTES: usize = 1024 * 1024;

/// Records changes in the order in which they come.
pub(crate) struct Recorder {
    directory: FollowDirectory,
    store: StoreShards,
    /// `None` while it is being written to.
    file: Option<File>,
    segment: SegmentFile,
    /// How long the segment is, and how much of it is not synced, in bytes.
    len_bytes: u64,
    unsynced_bytes: u64,
    /// What each shard has changed since the last frame, and up to which revision that is complete.
    waiting: BTreeMap<ShardId, (Revision, Vec<WatchChange>)>,
    waiting_bytes: usize,
    /// All changes up to these revisions are in the files.
    pub(crate) position: Revisions,
    /// How many bytes were recorded in all.
    pub(crate) recorded_bytes: u64,
}

impl Recorder {
    /// Begins a chain.
    pub(crate) fn begin(
        directory: &FollowDirectory,
        store: &StoreShards,
        origin: StoreIdentity,
        revisions: Revisions,
    ) -> Result<Self, BackupError> {
        let number = directory.segments()?.next_number();
        let begun_ms = runtime::unix_time_ms();
        let chain = runtime::random_bytes();
        let header = SegmentHeader { origin, chain, begun_ms, revisions };
        let (file, segment, len_bytes) = create(directory, number, header)?;
        Ok(Self::new(directory, store, file, segment, len_bytes))
    }

    /// Continues after the last whole frame of the newest segment. Returns `None` if there is no
    /// segment, or the newest is damaged: that one stays as it is, for a new chain to follow it.
    pub(crate) async fn resume(
        directory: &FollowDirectory,
        store: &StoreShards,
        origin: StoreIdentity,
    ) -> Result<Option<Self>, BackupError> {
        let listed = directory.clone();
        let mut segments = in_background(move || listed.segments()).await?;
        let Some(segment) = segments.usable.pop() else { return Ok(None) };
        if segment.header.origin != origin {
            let path = directory.path().display();
            return Err(
                InvalidRequest::new(format!("{path} holds the backup of another store")).into()
            );
        }
        let mut reader = SegmentReader::reopen(&segment.path)?;
        let reader = in_background(move || {
            let mut last_ms = reader.header.begun_ms;
            while let Some(records) = reader.next_records()? {
                last_ms = records.iter().filter_map(ChangeRecord::cut_ms).fold(last_ms, u64::max);
            }
            Ok((reader, last_ms))
        });
        let (reader, last_ms) = reader.await?;
        let later: Vec<_> =
            segments.unusable.iter().filter(|it| it.number > segment.number).collect();
        let problem = match &reader.tail {
            Tail::Damaged(what) => Some(format!("{}: {what}", segment.path.display())),
            _ if metrics::last_time_ms(directory) > Some(last_ms) => {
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
        later.iter().try_for_each(|stub| remove(&stub.path))?;
        let len_bytes = reader.whole_bytes;
        let failed = || BackupError::io(format!("cannot write {}", segment.path.display()));
        let mut file = OpenOptions::new().write(true).open(&segment.path).map_err(failed())?;
        file.set_len(len_bytes).map_err(failed())?;
        file.seek(SeekFrom::End(0)).map_err(failed())?;
        file.sync_all().map_err(failed())?;
        let recorder = Self::new(directory, store, file, segment, len_bytes);
        Ok(Some(Self { position: reader.position, ..recorder }))
    }

    fn new(
        directory: &FollowDirectory,
        store: &StoreShards,
        file: File,
        segment: SegmentFile,
        len_bytes: u64,
    ) -> Self {
        Self {
            directory: directory.clone(),
            store: store.clone(),
            file: Some(file),
            position: segment.header.revisions.clone(),
            segment,
            len_bytes,
            unsynced_bytes: 0,
            waiting: BTreeMap::new(),
            waiting_bytes: 0,
            recorded_bytes: 0,
        }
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

    /// Records a consistent state, all of whose changes were added. When this returns, it can be
    /// restored whatever happens.
    pub(crate) async fn cut(
        &mut self,
        time_ms: u64,
        revisions: Revisions,
    ) -> Result<(), BackupError> {
        self.write_waiting().await?;
        self.write(vec![ChangeRecord::Cut { time_ms, revisions }], true).await
    }

    /// Begins another segment if this one has so many bytes. Call it right after a cut.
    pub(crate) fn next_segment_after(&mut self, len_bytes: u64) -> Result<(), BackupError> {
        if self.len_bytes < len_bytes {
            return Ok(());
        }
        let (begun_ms, revisions) = (runtime::unix_time_ms(), self.position.clone());
        let header = SegmentHeader { begun_ms, revisions, ..self.segment.header.clone() };
        let (file, segment, len_bytes) = create(&self.directory, self.segment.number + 1, header)?;
        (self.file, self.segment, self.len_bytes) = (Some(file), segment, len_bytes);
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
        let store = self.store.sharded.shard(shard).ok_or_else(missing)?;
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
        let written = runtime::spawn_blocking(move || {
            file.write_all(&frame)?;
            if syncs {
                file.sync_data()?;
            }
            Ok::<_, std::io::Error>(file)
        });
        let failed = || BackupError::io(format!("cannot write {}", self.segment.path.display()));
        let written = written.await.and_then(|written| written);
        self.file = Some(written.map_err(failed())?);
        self.unsynced_bytes = if syncs { 0 } else { self.unsynced_bytes + bytes };
        records.iter().for_each(|record| record.advance(&mut self.position));
        self.len_bytes += bytes;
        self.recorded_bytes += bytes;
        Ok(())
    }
}

/// Creates a segment and makes it durable.
fn create(
    directory: &FollowDirectory,
    number: u64,
    header: SegmentHeader,
) -> Result<(File, SegmentFile, u64), BackupError> {
    let (path, bytes) = (directory.segment_path(number), beginning(&header)?);
    let created = || {
        let new = NewFile::create(&path)?;
        let mut file = new.file().try_clone()?;
        file.write_all(&bytes)?;
        new.publish()?;
        Ok(file)
    };
    let file = created().map_err(BackupError::io(format!("cannot write {}", path.display())))?;
    Ok((file, SegmentFile { path, number, header }, bytes.len() as u64))
}
