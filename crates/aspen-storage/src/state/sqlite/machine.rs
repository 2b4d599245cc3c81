//! The [`StateMachine`] interface of the SQLite state machine.

use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use aspen_core::access::{KeySet, LeaseOwner};
use aspen_core::runtime::watch;
use aspen_core::upkeep::UpkeepRecord;
use aspen_core::{
    Access, Key, LeaseId, LockHeld, PartsReply, PartsRequest, ReadConflict, ReadReply, Reply,
    Revision, ScanPage, ScanRequest, SqlError, SqlReply, SqlRequest, Validation, runtime,
};
use async_trait::async_trait;
use tokio::sync::oneshot;

use super::apply::applier::ApplyJob;
use super::disk::lease_rows::count_ttls;
use super::flush::flusher::FlushJob;
use super::flush::throttle;
use super::read::pool::ReadJob;
use super::read::reader::is_put_off;
use super::{
    DigestScan, DiskAccount, SqliteStateMachine, apply, broken_task, disk, snapshot, stopped,
};
use crate::state::{
    AppliedState, Changes, ChangesRequest, CopyId, Entry, LeaseFeed, LeaseTerms, LeasedKeys,
    SnapshotFile, SnapshotReader, StateError, StateFiles, StateIntegrity, StateLeases, StateLocks,
    StateMachine, StateSize, StateSnapshots, WriteDelays,
};

/// How many times a read of the newest state is tried when compaction overtakes it.
const READ_TRIES_MAX: usize = 8;

/// Whether a read of the newest state was overtaken by compaction, and is worth another try.
fn was_overtaken<T>(at: Option<Revision>, result: &Result<T, StateError>) -> bool {
    at.is_none() && matches!(result, Err(StateError::Compacted { .. }))
}

#[async_trait]
impl StateMachine for SqliteStateMachine {
    fn applied(&self) -> AppliedState {
        self.core.memtable.read().registers.applied.clone()
    }

    fn revision(&self) -> Revision {
        self.core.memtable.read().registers.revision
    }

    fn horizon(&self) -> Revision {
        self.core.memtable.read().registers.horizon
    }

    async fn apply(&self, entries: Vec<Entry>) -> Result<Vec<Vec<Reply>>, StateError> {
        throttle::admit(&self.core).await?;
        let entries = match apply::in_memory::try_apply(&self.core, &self.flush, entries) {
            Ok(applied) => return applied,
            Err(entries) => entries,
        };
        if self.core.waits_for_disk() {
            apply::prefetch::prefetch(&self.core, &self.pool, &entries).await;
        }
        let _turn = apply::large_deletes::take_turn(&self.core, &entries).await;
        let (reply, answer) = oneshot::channel();
        self.apply.send(ApplyJob { entries, reply }).await.map_err(|_| stopped())?;
        answer.await.map_err(|_| stopped())?
    }

    async fn read(
        &self,
        requests: Vec<(Vec<Key>, Option<Revision>)>,
    ) -> Vec<Result<ReadReply, StateError>> {
        let mut replies = self.read_first(&requests).await;
        while replies.len() < requests.len() {
            replies.extend(self.read_first(&requests[replies.len()..]).await);
        }
        replies
    }

    async fn read_first(
        &self,
        requests: &[(Vec<Key>, Option<Revision>)],
    ) -> Vec<Result<ReadReply, StateError>> {
        let mut replies = self.read_once(requests).await;
        // The first request of a job is never put off.
        replies.truncate(replies.iter().position(is_put_off).unwrap_or(replies.len()));
        for (request, reply) in requests.iter().zip(&mut replies) {
            let mut tries = 1;
            while was_overtaken(request.1, reply) && tries < READ_TRIES_MAX {
                let again = self.read_once(std::slice::from_ref(request)).await.pop();
                *reply = again.unwrap_or_else(|| Err(stopped()));
                tries += 1;
            }
        }
        replies
    }

    fn read_in_memory(&self, keys: &[Key], at: Option<Revision>) -> Option<ReadReply> {
        self.core.check_sound().ok()?;
        self.core.memtable.read().read(keys, at)
    }

    async fn scan(
        &self,
        request: ScanRequest,
        at: Option<Revision>,
    ) -> Result<ScanPage, StateError> {
        self.core.check_sound()?;
        let mut tries = 0;
        loop {
            let revision = self.core.memtable.read().registers.resolve(at)?;
            if let Ok(page) = self.core.memtable.read().page(&request, revision) {
                return Ok(page);
            }
            let page = self.pool.page(&request, revision).await;
            tries += 1;
            if !was_overtaken(at, &page) || tries == READ_TRIES_MAX {
                return page.map_err(|error| self.core.note_error(error));
            }
        }
    }

    fn is_restoring_whole(&self) -> bool {
        self.core.is_restoring_whole.load(Ordering::Acquire)
    }

    fn resize_number(&self) -> Option<u64> {
        *self.core.resize_number.read()
    }

    async fn sql(&self, request: SqlRequest) -> Result<SqlReply, SqlError> {
        self.query(request).await
    }

    async fn changes(&self, request: ChangesRequest) -> Result<Changes, StateError> {
        self.core.check_sound()?;
        if let Some(changes) = self.core.memtable.read().changes(&request)? {
            return Ok(changes);
        }
        let (reply, answer) = oneshot::channel();
        self.pool.send(ReadJob::Changes(Box::new(request), reply)).await?;
        answer.await.map_err(|_| stopped())?.map_err(|error| self.core.note_error(error))
    }

    fn compacted_changes(&self, request: &ChangesRequest) -> Option<Changes> {
        self.core.check_sound().ok()?;
        self.core.memtable.read().compacted_changes(request)
    }

    fn revisions(&self) -> watch::Receiver<Revision> {
        self.core.revisions.subscribe()
    }

    async fn flush(&self) -> Result<AppliedState, StateError> {
        self.ask_flush(FlushJob::Barrier).await
    }

    fn flushed(&self) -> AppliedState {
        self.core.memtable.read().flushed.clone()
    }

    fn size(&self) -> StateSize {
        *self.core.size.lock()
    }

    async fn close(&self) -> Result<(), StateError> {
        let flushed = self.ask_flush(FlushJob::Close).await;
        flushed.and(self.release().await)
    }

    fn locks(&self) -> &dyn StateLocks {
        self
    }

    fn leases(&self) -> &dyn StateLeases {
        self
    }

    fn snapshots(&self) -> &dyn StateSnapshots {
        self
    }

    fn integrity(&self) -> &dyn StateIntegrity {
        self
    }

    fn files(&self) -> &dyn StateFiles {
        self
    }
}

#[async_trait]
impl StateLocks for SqliteStateMachine {
    fn lock_on(
        &self,
        accesses: &mut dyn Iterator<Item = Access>,
        prepares: u64,
    ) -> Option<LockHeld> {
        match self.prepared_transactions() {
            0 => None,
            _ => self.core.memtable.read().locks.check_first(prepares, accesses).err(),
        }
    }

    fn clean_revision(&self, accesses: &[Access]) -> Result<Revision, LockHeld> {
        let memtable = self.core.memtable.read();
        memtable.locks.check(accesses.iter().cloned()).map(|()| memtable.registers.revision)
    }

    fn prepares(&self) -> u64 {
        self.core.memtable.read().locks.prepares()
    }

    fn prepared_transactions(&self) -> usize {
        self.core.prepared.load(Ordering::Acquire)
    }

    fn held_transactions(&self) -> Vec<LockHeld> {
        self.core.memtable.read().locks.held()
    }

    fn future_outcomes(&self, after_ms: u64, id: aspen_core::TransactionId) -> usize {
        let memtable = self.core.memtable.read();
        let (clock_ms, floor_ms) = (memtable.registers.clock_ms, memtable.registers.abort_floor_ms);
        let is_ahead = id.begun_ms > clock_ms.max(floor_ms.saturating_add(1));
        if is_ahead { memtable.locks.outcomes_after(after_ms.max(clock_ms)) } else { 0 }
    }

    async fn validate(
        &self,
        reads: Vec<ReadConflict>,
        prepares: u64,
    ) -> Result<Validation, StateError> {
        self.between_entries(move |core, applier| applier.validate(core, &reads, prepares)).await
    }

    async fn parts(&self, request: PartsRequest) -> Result<PartsReply, StateError> {
        self.between_entries(move |_, applier| applier.list_parts(&request)).await
    }
}

#[async_trait]
impl StateLeases for SqliteStateMachine {
    fn has_private(&self) -> bool {
        self.core.has_private_leases.load(Ordering::Relaxed)
    }

    fn leases_in_memory(&self) -> usize {
        self.core.lease_count.load(Ordering::Relaxed)
    }

    fn pinning_leases(&self) -> Vec<LeaseId> {
        self.core.memtable.read().registers.pins.iter().map(|(_, lease)| lease).collect()
    }

    async fn count_leases(
        &self,
        owner: LeaseOwner,
        keys: KeySet,
        exact_from: usize,
    ) -> Result<usize, StateError> {
        let scope = keys.clone();
        let counting = self.between_entries(move |_, it| Ok(it.count_leases(owner, &scope)));
        let (own, others) = counting.await?;
        if own + others < exact_from {
            return Ok(own + others);
        }
        // Only the on-disk state knows the key of each TTL.
        self.flush().await?;
        let core = self.core.clone();
        let count = move || {
            let _permit = core.connections.permit()?;
            let connection = core.open_reader(&core.disk().path)?;
            count_ttls(&connection, &keys).map_err(|error| core.note_error(error))
        };
        Ok(own + runtime::spawn_blocking(count).await.unwrap_or_else(broken_task)?)
    }

    fn lease_feed(&self) -> &LeaseFeed {
        &self.core.leases
    }

    async fn all(&self) -> Result<Vec<(LeaseId, LeaseTerms)>, StateError> {
        self.between_entries(|_, applier| applier.leases()).await
    }

    async fn granted_ttls(&self, leases: Vec<LeaseId>) -> Result<Vec<Option<u64>>, StateError> {
        self.between_entries(move |core, applier| applier.granted_ttls(core, &leases)).await
    }

    async fn leased(
        &self,
        lease: LeaseId,
        keys_max: usize,
    ) -> Result<Option<LeasedKeys>, StateError> {
        self.between_entries(move |core, applier| applier.leased(core, lease, keys_max)).await
    }
}

#[async_trait]
impl StateSnapshots for SqliteStateMachine {
    async fn build_snapshot(&self) -> Result<SnapshotFile, StateError> {
        let _one = self.snapshots.lock().await;
        self.flush().await?;
        let core = self.core.clone();
        let build = move || snapshot::build::build(&core).map_err(|error| core.note_error(error));
        runtime::spawn_background(build).await.unwrap_or_else(broken_task)
    }

    async fn latest_snapshot(&self) -> Result<Option<SnapshotFile>, StateError> {
        self.core.check_sound()?;
        Ok(self.core.snapshot.lock().clone())
    }

    async fn remove_snapshots(&self) -> Result<(), StateError> {
        let Ok(_one) = self.snapshots.try_lock() else { return Ok(()) };
        self.core.snapshot.lock().take();
        let files = self.core.files.clone();
        runtime::spawn_blocking(move || files.remove_snapshots()).await.unwrap_or_else(broken_task)
    }

    fn incoming_path(&self) -> PathBuf {
        self.core.files.incoming(self.incoming.fetch_add(1, Ordering::Relaxed))
    }

    async fn install_snapshot(&self, path: PathBuf) -> Result<AppliedState, StateError> {
        let _one = self.snapshots.lock().await;
        self.ask_flush(|reply| FlushJob::Install(path, reply)).await
    }
}

#[async_trait]
impl StateIntegrity for SqliteStateMachine {
    fn check_files(&self) -> std::io::Result<()> {
        self.core.files.held.check()
    }

    fn damage(&self) -> Option<String> {
        self.core.damage.get().cloned()
    }

    fn mark_damaged(&self, reason: &str) {
        self.core.note_damage(reason);
    }

    fn unconfirmed_copy(&self) -> Option<CopyId> {
        let generation = self.core.memtable.read().generation;
        self.core.is_copy.load(Ordering::Acquire).then_some(CopyId(generation))
    }

    async fn confirm_copy(&self, copy: CopyId) -> Result<(), StateError> {
        let _one = self.snapshots.lock().await;
        self.core.check_sound()?;
        if self.unconfirmed_copy() != Some(copy) {
            return Ok(());
        }
        self.core.is_copy.store(false, Ordering::Release);
        let files = self.core.files.clone();
        runtime::spawn_blocking(move || files.clear_copy()).await.unwrap_or_else(broken_task)
    }

    fn is_disputed(&self) -> bool {
        self.core.is_disputed.load(Ordering::Acquire)
    }

    async fn set_disputed(&self, is_disputed: bool) -> Result<(), StateError> {
        let was_disputed = self.core.is_disputed.swap(is_disputed, Ordering::AcqRel);
        if !was_disputed && !is_disputed {
            return Ok(());
        }
        let (_one, files) = (self.snapshots.lock().await, self.core.files.clone());
        let write = move || files.set_disputed(is_disputed);
        runtime::spawn_blocking(write).await.unwrap_or_else(broken_task)
    }

    fn has_digest(&self) -> bool {
        true
    }

    async fn begin_digest(&self) -> Result<DigestScan, StateError> {
        let scan = self.freeze_for_digest().await?;
        self.flush.send(FlushJob::Digest).await.map_err(|_| stopped())?;
        Ok(scan)
    }

    async fn check_integrity(&self) -> Result<Vec<String>, StateError> {
        let _one = self.snapshots.lock().await;
        self.flush().await?;
        let leases = self.between_entries(|core, applier| applier.check_leases(core)).await?;
        let core = self.core.clone();
        let snapshot = self.core.snapshot.lock().clone();
        let check = move || {
            let _permit = core.connections.permit()?;
            let mut faults =
                core.files.held.checked(|| disk::integrity::check_database(&core.disk().path))?;
            faults.extend(leases);
            let verified = snapshot.map(|file| SnapshotReader::verify(&file.path));
            faults.extend(verified.and_then(Result::err).map(|error| error.to_string()));
            Ok(faults)
        };
        runtime::spawn_blocking(check).await.unwrap_or_else(broken_task)
    }
}

#[async_trait]
impl StateFiles for SqliteStateMachine {
    fn owed_bytes(&self) -> u64 {
        self.core.owed_bytes()
    }

    fn join_account(&self, account: &Arc<DiskAccount>) {
        self.core.join_account(account);
    }

    fn flush_failure(&self) -> Option<StateError> {
        self.core.failures.lock().any().cloned()
    }

    async fn settle(&self) {
        // The flush thread logs a failure, and what it could not write stays owed.
        let _ = self.ask_flush(FlushJob::Settle).await;
    }

    fn upkeep(&self) -> Option<&UpkeepRecord> {
        Some(&self.core.upkeep)
    }

    fn save_upkeep(&self) {
        let _ = self.flush.try_send(FlushJob::SaveUpkeep);
    }

    fn head_bytes(&self) -> usize {
        self.core.memtable.read().bytes()
    }

    fn write_delays(&self) -> WriteDelays {
        self.core.throttle.lock().delays
    }
}
