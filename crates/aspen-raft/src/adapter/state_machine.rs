//! Adapter from a group's state machine to openraft's.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use aspen_core::{GroupId, Reply, runtime};
use aspen_storage::state::apply::log_batch;
use aspen_storage::{AppliedState, Entry, EntryPayload, StateError, StateMachine};
use futures_util::stream::{Stream, StreamExt};
use openraft::storage::{ApplyResponder, EntryResponder, RaftStateMachine};
use openraft::{OptionalSend, RaftSnapshotBuilder};

use crate::adapter::apply_backlog::ApplyBacklog;
use crate::adapter::durability::Durability;
use crate::adapter::snapshot_data::{ReceivedFile, SnapshotData, file_covering, meta_of};
use crate::adapter::types::{
    LogId, RaftEntry, Replies, Snapshot, SnapshotMeta, StoredMembership, TypeConfig,
};
use crate::adapter::wire::{self, Malformed};
use crate::flow::apply_meter::ApplyMeter;
use crate::health::vitals::{Io, IoTimer, Vitals};
use crate::host_metrics::HostCounters;
use crate::integrity::digest_round::DigestRounds;
use crate::writes::applied_index::AppliedIndex;
use crate::writes::entry_timelines::EntryTimelines;

/// How many entries one call of `apply` takes. More pays its fixed cost less often; fewer answers
/// the first of them sooner.
const APPLY_ENTRIES_MAX: usize = 1_024;

/// The bytes after which a call takes no further entry. Short calls answer writers evenly, and keep
/// a long backlog from looking like a stall.
const APPLY_CALL_BYTES: usize = 256 * 1024;

/// The same while storage delays `apply`.
const DELAYED_CALL_BYTES: usize = 32 * 1024;

/// The shortest pause after a snapshot did not fit on the disk.
const INSTALL_RETRY_MIN: Duration = Duration::from_secs(5);

/// How long a simulation holds up `apply`.
const APPLY_DELAY: Duration = Duration::from_millis(100);

/// openraft's state machine over a [`StateMachine`].
#[derive(Clone)]
pub(crate) struct StateAdapter {
    state: Arc<dyn StateMachine>,
    applied: Arc<AppliedIndex>,
    /// Where the log begins: a snapshot older than this helps no follower.
    log: Arc<dyn aspen_storage::GroupLog>,
    counters: Arc<HostCounters>,
    vitals: Option<(Arc<Vitals>, GroupId)>,
    durability: Arc<Durability>,
    digests: Arc<DigestRounds>,
    backlog: Arc<ApplyBacklog>,
    meter: Arc<ApplyMeter>,
    /// Whether a snapshot must cover everything applied. Otherwise it covers what the state machine
    /// has flushed by then, which cannot fail.
    flush_first: bool,
}

impl StateAdapter {
    pub(crate) fn new(
        state: Arc<dyn StateMachine>,
        applied: Arc<AppliedIndex>,
        log: Arc<dyn aspen_storage::GroupLog>,
    ) -> Self {
        if let Some(position) = state.applied().position {
            applied.advance(position.index.get());
        }
        Self {
            state,
            applied,
            log,
            counters: Arc::default(),
            vitals: None,
            durability: Arc::default(),
            digests: Arc::default(),
            backlog: Arc::default(),
            meter: Arc::default(),
            flush_first: false,
        }
    }

    /// The same, measured.
    pub(crate) fn with_counters(self, counters: Arc<HostCounters>) -> Self {
        Self { counters, ..self }
    }

    /// The same, watched for stalls.
    pub(crate) fn with_vitals(self, vitals: Arc<Vitals>, group: GroupId) -> Self {
        Self { vitals: Some((vitals, group)), ..self }
    }

    pub(crate) fn with_durability(self, durability: Arc<Durability>) -> Self {
        Self { durability, ..self }
    }

    pub(crate) fn digests(&self) -> Arc<DigestRounds> {
        self.digests.clone()
    }

    pub(crate) fn backlog(&self) -> Arc<ApplyBacklog> {
        self.backlog.clone()
    }

    pub(crate) fn meter(&self) -> Arc<ApplyMeter> {
        self.meter.clone()
    }

    /// Takes the entries for one call of `apply`; `None` at the end.
    async fn next_batch(
        &self,
        entries: &mut (impl Stream<Item = io::Result<EntryResponder<TypeConfig>>> + Unpin),
        count_max: usize,
    ) -> io::Result<Option<Vec<EntryResponder<TypeConfig>>>> {
        let (mut batch, mut len_bytes) = (Vec::new(), 0);
        let bytes_max = if self.meter.is_delayed() { DELAYED_CALL_BYTES } else { APPLY_CALL_BYTES };
        while batch.len() < count_max && len_bytes < bytes_max {
            let Some((entry, responder)) = entries.next().await.transpose()? else { break };
            let entry = self.backlog.take(entry, &*self.log).await?;
            len_bytes += wire::entry_len_bytes(&entry);
            batch.push((entry, responder));
        }
        Ok((!batch.is_empty()).then_some(batch))
    }

    /// Waits for disk space, because an error would stop the replica and restart its node.
    async fn install_when_it_fits(&self, file: &ReceivedFile) -> Result<AppliedState, StateError> {
        loop {
            let began = runtime::now();
            let error = match self.state.snapshots().install_snapshot(file.0.clone()).await {
                Err(error @ StateError::DiskFull(_)) => error,
                installed => return installed.inspect(|_| self.durability.resume()),
            };
            tracing::warn!(%error, "a snapshot is waiting for disk space");
            // Each attempt takes what is free, so it must be rare.
            let retry = runtime::now() + INSTALL_RETRY_MIN.max(10 * runtime::elapsed(began));
            while runtime::now() < retry {
                if !self.durability.wait_for_room().await {
                    return Err(error);
                }
            }
        }
    }

    fn apply_timer(&self) -> Option<IoTimer> {
        self.vitals.as_ref().map(|(vitals, group)| vitals.begin(Io::Apply, *group))
    }

    async fn apply_batch(&self, batch: Vec<EntryResponder<TypeConfig>>) -> io::Result<()> {
        let mut entries = Vec::with_capacity(batch.len());
        let mut responders = Vec::with_capacity(batch.len());
        let len_bytes = batch.iter().map(|(entry, _)| wire::entry_len_bytes(entry)).sum();
        for (entry, responder) in batch {
            if let Some(timelines) = EntryTimelines::of(&entry) {
                timelines.enter_apply();
            }
            entries.push(to_entry(entry)?);
            responders.push(responder);
        }
        let Some(last) = entries.last().map(|entry| entry.position.index.get()) else {
            return Ok(());
        };
        debug_assert!(!self.applied.has(entries[0].position.index.get()), "applied twice");
        debug_assert!(entries.is_sorted_by(|a, b| a.position.index < b.position.index));
        let _timer = self.apply_timer();
        // Before the entries, so that no read and no flush can pass a dispute without the mark.
        if let Some(is_open) = entries.iter().rev().find_map(dispute_in)
            && let Err(error) = self.state.integrity().set_disputed(is_open).await
        {
            tracing::warn!(%error, "failed to record the result of a comparison");
        }
        let (began, delays) = (runtime::now(), self.state.files().write_delays());
        let replies = self.state.apply(entries).await?;
        self.counters.count_apply(began);
        let was_delayed =
            self.counters.slowdowns.count_storage(delays, self.state.files().write_delays());
        self.meter.record(len_bytes, runtime::elapsed(began), was_delayed);
        self.applied.advance(last);
        answer(responders, replies)
    }

    fn snapshot_at(&self, applied: &AppliedState) -> io::Result<Snapshot> {
        Ok(Snapshot { meta: meta_of(applied)?, snapshot: SnapshotData::Local(self.state.clone()) })
    }

    /// What a finished snapshot file covers, if a follower can continue from it with the log and it
    /// is not newer than this replica's own durable state, which is all that a restart finds.
    async fn reusable_file(&self, flushed: &AppliedState) -> Option<AppliedState> {
        let index = |applied: &AppliedState| applied.position.as_ref().map(|at| at.index);
        let purged = self.log.state().purged.map(|(index, _)| index);
        let file = match self.state.snapshots().latest_snapshot().await {
            Ok(file) => file.map(|file| file.applied),
            Err(error) => {
                tracing::warn!(%error, "no snapshot file can be reused");
                None
            }
        };
        file.filter(|file| index(file) >= purged && index(file) <= index(flushed))
    }
}

/// An entry as the state machine takes it.
pub(crate) fn to_entry(entry: RaftEntry) -> Result<Entry, Malformed> {
    let payload = match entry.payload {
        openraft::EntryPayload::Blank => EntryPayload::Blank,
        openraft::EntryPayload::Normal(batch) => EntryPayload::Batch(batch.bytes),
        openraft::EntryPayload::Membership(membership) => {
            EntryPayload::Membership(wire::encode_membership(&membership)?)
        }
    };
    Ok(Entry { position: wire::to_position(entry.log_id)?, payload })
}

fn dispute_in(entry: &Entry) -> Option<bool> {
    let EntryPayload::Batch(bytes) = &entry.payload else { return None };
    log_batch::dispute_in(bytes)
}

fn answer(
    responders: Vec<Option<ApplyResponder<TypeConfig>>>,
    replies: Vec<Vec<Reply>>,
) -> io::Result<()> {
    if responders.len() != replies.len() {
        let (entries, replies) = (responders.len(), replies.len());
        return Err(io::Error::other(format!("{replies} replies to {entries} entries")));
    }
    for (responder, replies) in responders.into_iter().zip(replies) {
        if let Some(responder) = responder {
            responder.send(Replies(replies));
        }
    }
    Ok(())
}

impl RaftSnapshotBuilder<TypeConfig> for StateAdapter {
    type SnapshotData = SnapshotData;

    /// Reports how far the state is durable without the log, so that the log up to there can be
    /// purged. The file is built when it is needed. A failure here would stop the replica, so a
    /// caller that needs more to be durable flushes the state first and handles the failure.
    async fn build_snapshot(&mut self) -> io::Result<Snapshot> {
        let flushed = match self.flush_first {
            true => self.state.flush().await?,
            false => self.state.flushed(),
        };
        self.snapshot_at(&flushed)
    }
}

impl RaftStateMachine<TypeConfig> for StateAdapter {
    type SnapshotData = SnapshotData;
    type SnapshotBuilder = Self;

    async fn applied_state(&mut self) -> io::Result<(Option<LogId>, StoredMembership)> {
        let SnapshotMeta { last_log_id, last_membership } = meta_of(&self.state.applied())?;
        Ok((last_log_id, last_membership))
    }

    async fn apply<S>(&mut self, entries: S) -> io::Result<()>
    where
        S: Stream<Item = io::Result<EntryResponder<TypeConfig>>> + Unpin + OptionalSend,
    {
        let few = runtime::buggify("raft-apply-one-by-one");
        let (mut entries, count_max) = (entries.fuse(), if few { 1 } else { APPLY_ENTRIES_MAX });
        while let Some(mut batch) = self.next_batch(&mut entries, count_max).await? {
            if runtime::buggify("raft-apply-late") {
                runtime::sleep(APPLY_DELAY).await;
            }
            let entries = batch.iter().map(|(entry, _)| entry);
            if let Some((round, position)) = self.digests.find(entries) {
                self.apply_batch(batch.drain(..=position).collect()).await?;
                // It waits for a running flush, and later entries wait for it.
                let _timer = self.apply_timer();
                self.digests.start(round, &*self.state).await;
            }
            self.apply_batch(batch).await?;
        }
        Ok(())
    }

    async fn try_create_snapshot_builder(&mut self, force: bool) -> Option<Self> {
        Some(Self { flush_first: force, ..self.clone() })
    }

    async fn get_snapshot_builder(&mut self) -> Self {
        self.clone()
    }

    async fn install_snapshot(
        &mut self,
        meta: &SnapshotMeta,
        snapshot: SnapshotData,
    ) -> io::Result<()> {
        let installed = match snapshot {
            SnapshotData::Received(file) => self.install_when_it_fits(&file).await?,
            SnapshotData::Local(source) => {
                let file = file_covering(&*source, meta.last_log_id).await?;
                let copy = ReceivedFile(self.state.snapshots().incoming_path());
                let target = copy.0.clone();
                runtime::spawn_blocking(move || std::fs::copy(file.path, target)).await??;
                self.state.snapshots().install_snapshot(copy.0.clone()).await?
            }
        };
        self.counters.count_snapshot_installed();
        if let Some(position) = installed.position {
            self.applied.advance(position.index.get());
        }
        Ok(())
    }

    /// Returns at once, from what is durable: this runs on the task that applies entries, which
    /// would have to wait while a file is built.
    async fn get_current_snapshot(&mut self) -> io::Result<Option<Snapshot>> {
        let flushed = self.state.flushed();
        if flushed.position.is_none() {
            return Ok(None);
        }
        let covered = self.reusable_file(&flushed).await.unwrap_or(flushed);
        self.snapshot_at(&covered).map(Some)
    }
}
