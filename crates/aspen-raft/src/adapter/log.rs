//! Adapter from a group's log to openraft's log storage.

use std::fmt::Debug;
use std::io;
use std::ops::{Bound, Range, RangeBounds};
use std::sync::Arc;

use aspen_core::runtime::trace::Stage;
use aspen_core::{LogIndex, NodeId, codec, runtime};
use aspen_storage::{GroupLog, LogError};
use futures_util::FutureExt;
use futures_util::stream::{self, Stream};
use openraft::storage::{IOFlushed, LogState, RaftLogStorage};
use openraft::{OptionalSend, RaftLogReader};
use parking_lot::Mutex;

use crate::adapter::append_queue::{AppendQueue, QueuedAppends};
use crate::adapter::apply_backlog::ApplyBacklog;
use crate::adapter::durability::Durability;
use crate::adapter::entry_cache::{EntryCache, fitting};
use crate::adapter::entry_memory::{EntryMemory, EntryShare};
use crate::adapter::log_end::{LogEnd, end_of};
use crate::adapter::types::{LogId, RaftEntry, TypeConfig, Vote};
use crate::adapter::wire::{self, Malformed, WireVote};
use crate::peers::follower_acks::AcksByFollower;
use crate::reads::sole_member::SharedIndex;
use crate::writes::entry_timelines::EntryTimelines;

/// How many bytes of entries one read for a follower or for `apply` returns, unless a single entry
/// is larger. Two such reads stay below the message limit.
pub(crate) const LOG_READ_BYTES_MAX: usize = 4 * 1024 * 1024;

const _: () = assert!(2 * LOG_READ_BYTES_MAX < aspen_core::MESSAGE_BYTES_MAX);

/// openraft's log store over a [`GroupLog`]. Clones share everything.
#[derive(Clone)]
pub(crate) struct LogAdapter {
    log: Arc<dyn GroupLog>,
    cache: Arc<Mutex<EntryCache>>,
    durability: Arc<Durability>,
    shared_index: Arc<SharedIndex>,
    end: Arc<LogEnd>,
    queue: Arc<AppendQueue>,
    acks: Arc<AcksByFollower>,
    /// `None` unless openraft applies the entries.
    backlog: Option<Arc<ApplyBacklog>>,
    _share: Option<Arc<EntryShare>>,
    holds_off_votes: bool,
    /// This node; `None` waits for every append.
    node: Option<NodeId>,
    /// Whether this node's own entries are appended without waiting for them.
    overlaps: bool,
}

impl LogAdapter {
    pub(crate) fn new(log: Arc<dyn GroupLog>, cache_bytes_max: usize) -> Self {
        let cache = Arc::new(Mutex::new(EntryCache::new(cache_bytes_max)));
        Self {
            log,
            cache,
            durability: Arc::default(),
            shared_index: Arc::default(),
            end: Arc::default(),
            queue: Arc::default(),
            acks: Arc::default(),
            backlog: None,
            _share: None,
            holds_off_votes: true,
            node: None,
            overlaps: false,
        }
    }

    /// Reports begun and completed appends to `durability`.
    pub(crate) fn with_durability(self, durability: Arc<Durability>) -> Self {
        Self { durability, ..self }
    }

    /// Reports changes of the members to `shared_index`.
    pub(crate) fn with_shared_index(self, shared_index: Arc<SharedIndex>) -> Self {
        Self { shared_index, ..self }
    }

    /// Removes former members from `acks`.
    pub(crate) fn with_acks(self, acks: Arc<AcksByFollower>) -> Self {
        Self { acks, ..self }
    }

    /// Passes the entries for `apply` through `backlog`.
    pub(crate) fn with_backlog(self, backlog: Arc<ApplyBacklog>) -> Self {
        Self { backlog: Some(backlog), ..self }
    }

    /// Keeps the cache and the backlog within a share of `memory`.
    pub(crate) fn within(self, memory: &EntryMemory) -> Self {
        let share = memory.join(self.cache.clone(), self.backlog.clone().unwrap_or_default());
        Self { _share: Some(Arc::new(share)), ..self }
    }

    /// Hides that the stored vote has elected a leader, whose lease openraft would renew at the
    /// start.
    pub(crate) fn without_vote_holdoff(self) -> Self {
        Self { holds_off_votes: false, ..self }
    }

    /// Reports the log's end to `end`.
    pub(crate) fn with_end(self, end: Arc<LogEnd>) -> Self {
        end.set(self.durable_end());
        Self { end, ..self }
    }

    /// Syncs other leaders' entries in the background. With `overlaps`, this node as a leader also
    /// sends its entries while its own log still syncs them.
    pub(crate) fn of_node(self, node: NodeId, overlaps: bool) -> Self {
        Self { node: Some(node), overlaps, ..self }
    }

    /// The entries of a range that exist, up to `bytes_max` but at least one.
    async fn read(&self, range: Range<u64>, bytes_max: usize) -> io::Result<Vec<RaftEntry>> {
        if range.is_empty() {
            return Ok(Vec::new());
        }
        let bytes_max = if runtime::buggify("raft-log-read-short") { 1 } else { bytes_max };
        if let Some(entries) = self.cache.lock().read(range.clone(), bytes_max) {
            return Ok(entries);
        }
        let records = self.log.read(range, bytes_max).await?;
        let entries: Result<Vec<_>, Malformed> = records.iter().map(wire::from_record).collect();
        Ok(entries?)
    }

    /// All existing entries of a range; the store may return them in several pieces.
    async fn read_all(&self, mut range: Range<u64>) -> io::Result<Vec<RaftEntry>> {
        let mut entries = self.read(range.clone(), usize::MAX).await?;
        while let Some(last) = entries.last() {
            range.start = last.log_id.index + 1;
            let more = self.read(range.clone(), usize::MAX).await?;
            if more.is_empty() {
                break;
            }
            entries.extend(more);
        }
        Ok(entries)
    }

    /// The part of a range that the log holds.
    fn clamp(&self, range: &impl RangeBounds<u64>) -> Range<u64> {
        let state = self.log.state();
        let first = state.purged.map_or(0, |(index, _)| index.get() + 1);
        let end = state.last.map_or(first, |index| index.get() + 1).max(self.cache.lock().end());
        let wanted_start = match range.start_bound() {
            Bound::Included(start) => *start,
            Bound::Excluded(before) => before.saturating_add(1),
            Bound::Unbounded => 0,
        };
        let wanted_end = match range.end_bound() {
            Bound::Included(last) => last.saturating_add(1),
            Bound::Excluded(end) => *end,
            Bound::Unbounded => u64::MAX,
        };
        wanted_start.max(first)..wanted_end.min(end)
    }

    /// Whether another node created any of the entries.
    fn are_received(&self, entries: &[RaftEntry]) -> bool {
        let creator = |entry: &RaftEntry| NodeId::new(entry.log_id.leader_id.node_id);
        self.node.is_some_and(|node| entries.iter().any(|entry| creator(entry) != node))
    }

    /// Writes entries; they are durable when it returns. Waits for room on a full disk: a replica
    /// that failed instead would need a restart.
    async fn write(&self, entries: &[RaftEntry]) -> Result<(), LogError> {
        let appended = loop {
            let records: Result<Vec<_>, Malformed> = entries.iter().map(wire::to_record).collect();
            match self.log.append(records.map_err(|error| LogError::Misuse(error.0))?).await {
                Err(LogError::DiskFull(detail)) => {
                    tracing::warn!(detail, "an append is waiting for disk space");
                    if !self.durability.wait_for_room().await {
                        break Err(LogError::DiskFull(detail));
                    }
                }
                appended => break appended,
            }
        };
        self.durability.resume();
        appended
    }

    /// Appends entries; they are durable when it returns.
    async fn append_now(&self, entries: Vec<RaftEntry>) -> io::Result<()> {
        let timelines = begin_sync(&entries);
        self.write(&entries).await?;
        end_sync(&timelines);
        let mut cache = self.cache.lock();
        cache.push(entries);
        let end = cache.end();
        cache.set_durable(end);
        Ok(())
    }

    /// Queues entries that can be read at once; `callback` is called when they are durable.
    fn append_queued(&self, entries: Vec<RaftEntry>, callback: IOFlushed<TypeConfig>) {
        self.cache.lock().push(entries.iter().cloned());
        self.durability.begin();
        if self.queue.push(entries, callback) {
            // Starts the sync now: a new task would run only after earlier entries are applied.
            let mut writer = Box::pin(self.clone().write_queued());
            if writer.as_mut().now_or_never().is_none() {
                runtime::spawn(writer);
            }
        }
    }

    /// Writes queued appends until none is left. After a failure, the others fail too.
    async fn write_queued(self) {
        let mut outcome = Ok(());
        while let Some(QueuedAppends { entries, callbacks }) = self.queue.take() {
            if outcome.is_ok() {
                outcome = self.write(&entries).await;
            }
            if outcome.is_ok() {
                self.cache.lock().set_durable(end_of(entries.last().map(|entry| entry.log_id)));
            }
            for callback in callbacks {
                self.durability.complete(&outcome);
                callback.io_completed(outcome.clone().map_err(io::Error::from));
            }
        }
    }

    /// Waits for queued appends, which every other write must follow.
    async fn drain_queue(&self) -> io::Result<()> {
        if self.queue.is_busy() {
            self.durability.wait_durable().await?;
        }
        Ok(())
    }

    /// Appends entries that can be read at once; `callback` is called when they are durable.
    async fn append_begin(
        &self,
        entries: Vec<RaftEntry>,
        callback: IOFlushed<TypeConfig>,
    ) -> io::Result<()> {
        let records: Result<Vec<_>, Malformed> = entries.iter().map(wire::to_record).collect();
        let records = records?;
        let end = entries.last().map_or(0, |entry| entry.log_id.index + 1);
        let timelines = begin_sync(&entries);
        self.cache.lock().push(entries);
        self.durability.begin();
        let (cache, durability) = (self.cache.clone(), self.durability.clone());
        let completion = move |outcome: Result<(), LogError>| {
            if outcome.is_ok() {
                cache.lock().set_durable(end);
            }
            end_sync(&timelines);
            durability.complete(&outcome);
            callback.io_completed(outcome.map_err(io::Error::from));
        };
        self.log.append_begin(records, Box::new(completion)).await;
        Ok(())
    }

    /// Waits until the entries before `end` are durable.
    async fn wait_durable(&self, end: u64) -> io::Result<()> {
        self.durability.wait_for(|| self.durable_end() >= end).await
    }

    /// The index after the last entry that a restart would find.
    fn durable_end(&self) -> u64 {
        let state = self.log.state();
        let last = state.last.or(state.purged.map(|(index, _)| index));
        last.map_or(0, |last| last.get() + 1)
    }
}

fn begin_sync(entries: &[RaftEntry]) -> Vec<EntryTimelines> {
    let timelines = entries.iter().filter_map(EntryTimelines::of);
    timelines.inspect(|timelines| timelines.enter(Stage::Sync)).cloned().collect()
}

fn end_sync(timelines: &[EntryTimelines]) {
    timelines.iter().for_each(|timelines| timelines.enter(Stage::Replicate));
}

impl RaftLogReader<TypeConfig> for LogAdapter {
    async fn try_get_log_entries<RB>(&mut self, range: RB) -> io::Result<Vec<RaftEntry>>
    where
        RB: RangeBounds<u64> + Clone + Debug + OptionalSend,
    {
        let range = self.clamp(&range);
        self.read_all(range).await
    }

    async fn limited_get_log_entries(
        &mut self,
        start: u64,
        end: u64,
    ) -> io::Result<Vec<RaftEntry>> {
        let mut entries = self.read(start..end, LOG_READ_BYTES_MAX).await?;
        // The log may count bytes a little differently.
        let count = fitting(entries.iter(), LOG_READ_BYTES_MAX).count();
        entries.truncate(count);
        Ok(entries)
    }

    /// Entries for `apply`, read piece by piece: a node that replays much of its log does not hold
    /// all of it in memory.
    async fn entries_stream<RB>(
        &mut self,
        range: RB,
    ) -> impl Stream<Item = io::Result<RaftEntry>> + OptionalSend
    where
        RB: RangeBounds<u64> + Clone + Debug + OptionalSend,
    {
        let range = self.clamp(&range);
        let pieces = stream::try_unfold((self.clone(), range), |(log, mut range)| async move {
            // What is applied must never be ahead of what a restart would find in the log.
            if !range.is_empty() && !runtime::planted("apply-ahead-of-log") {
                log.wait_durable(range.end).await?;
            }
            let mut piece = log.read(range.clone(), LOG_READ_BYTES_MAX).await?;
            let Some(last) = piece.last() else { return Ok::<_, io::Error>(None) };
            range.start = last.log_id.index + 1;
            if let Some(backlog) = &log.backlog {
                piece.iter_mut().for_each(|entry| backlog.admit(entry));
            }
            Ok(Some((stream::iter(piece.into_iter().map(Ok)), (log, range))))
        });
        Box::pin(futures_util::TryStreamExt::try_flatten(pieces))
    }

    async fn read_vote(&mut self) -> io::Result<Option<Vote>> {
        let Some(bytes) = self.log.vote() else { return Ok(None) };
        let vote: WireVote = codec::decode(&bytes).map_err(Malformed::from)?;
        let vote = Vote::from(vote);
        Ok(Some(Vote { committed: vote.committed && self.holds_off_votes, ..vote }))
    }
}

impl RaftLogStorage<TypeConfig> for LogAdapter {
    type LogReader = Self;

    async fn get_log_state(&mut self) -> io::Result<LogState<TypeConfig>> {
        let state = self.log.state();
        let purged = state.purged.map(|(_, marker)| wire::decode_log_id(&marker)).transpose()?;
        let last = match state.last {
            Some(last) => {
                let entries = self.read(last.get()..last.get() + 1, usize::MAX).await?;
                entries.last().map(|entry| entry.log_id)
            }
            None => None,
        };
        Ok(LogState { last_purged_log_id: purged, last_log_id: last.or(purged) })
    }

    async fn get_log_reader(&mut self) -> Self {
        self.clone()
    }

    async fn save_vote(&mut self, vote: &Vote) -> io::Result<()> {
        let bytes = codec::encode(&WireVote::from(*vote)).map_err(Malformed::from)?;
        self.drain_queue().await?;
        Ok(self.log.save_vote(bytes).await?)
    }

    async fn save_committed(&mut self, committed: Option<LogId>) -> io::Result<()> {
        let bytes = committed.map(wire::encode_log_id).transpose()?;
        Ok(self.log.save_committed(bytes).await?)
    }

    /// An entry may be committed before the leader's own disk has it: after a crash the stored
    /// position can lie beyond the log. It is only a hint, and is ignored then.
    async fn read_committed(&mut self) -> io::Result<Option<LogId>> {
        let Some(bytes) = self.log.committed() else { return Ok(None) };
        let committed = wire::decode_log_id(&bytes)?;
        Ok(Some(committed).filter(|committed| committed.index < self.durable_end()))
    }

    /// Usually returns once the entries have their place in the order of writes: see
    /// [`Durability`].
    async fn append<I>(&mut self, entries: I, callback: IOFlushed<TypeConfig>) -> io::Result<()>
    where
        I: IntoIterator<Item = RaftEntry> + OptionalSend,
        I::IntoIter: OptionalSend,
    {
        let entries: Vec<RaftEntry> = entries.into_iter().collect();
        debug_assert!(entries.is_sorted_by(|a, b| a.log_id.index + 1 == b.log_id.index), "a gap");
        for entry in &entries {
            if let openraft::EntryPayload::Membership(members) = &entry.payload {
                self.shared_index.raise(entry.log_id.index);
                self.acks.retain(members);
            }
        }
        let last = entries.last().map(|entry| entry.log_id);
        self.end.inspect(&entries);
        if self.are_received(&entries) || self.queue.is_busy() {
            self.append_queued(entries, callback);
        } else if self.overlaps {
            self.append_begin(entries, callback).await?;
        } else {
            self.append_now(entries).await?;
            callback.io_completed(Ok(()));
        }
        self.end.set(self.end.get().max(end_of(last)));
        Ok(())
    }

    async fn truncate_after(&mut self, last: Option<LogId>) -> io::Result<()> {
        let from = end_of(last);
        self.drain_queue().await?;
        self.end.truncate(from);
        self.cache.lock().truncate(from);
        self.log.truncate(LogIndex::new(from)).await?;
        // Appends that were under way have completed meanwhile, and are gone.
        self.cache.lock().truncate(from);
        Ok(())
    }

    async fn purge(&mut self, upto: LogId) -> io::Result<()> {
        self.drain_queue().await?;
        self.end.set(self.end.get().max(end_of(Some(upto))));
        self.cache.lock().purge(upto.index);
        let marker = wire::encode_log_id(upto)?;
        Ok(self.log.purge(LogIndex::new(upto.index), marker).await?)
    }
}
