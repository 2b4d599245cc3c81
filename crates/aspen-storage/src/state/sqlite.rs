//! The state machine on SQLite: a bounded in-memory head of recent changes over a SQLite body.
//!
//! * Applying an entry changes the head only (`head`, `tables`, `applier`); the Raft log makes it
//!   durable. Reads merge both (`scan`, `pool`).
//! * When the head is full, or has waited long enough, it is frozen, and the flush thread
//!   (`flusher`, `write`) moves it into the body in one large key-sorted transaction, together with
//!   the applied position, while a new head fills. A change costs the body far less there than in a
//!   transaction of its own: neighbouring keys share a page, and a key that changed often is
//!   written once.
//! * After a crash the body is at the position of its last flush, and the log is replayed from
//!   there. The log may be purged up to [`StateMachine::flushed`], never further: a flush is on
//!   stable storage when it is counted.
//!
//! Every read is a read *at a revision*, even the newest: it fixes the revision and looks at the
//! head first, then at the body. If a flush happens in between, the body is newer than the head
//! that was read, and its undo history leads back to the revision. So the result is the same either
//! way, and no lock is held over I/O.
//!
//! When the disk is full or a write fails, a flush is retried until it succeeds. Reads go on;
//! writes go on until both layers are full, and then wait, because consensus stops a replica whose
//! apply returns an error. After a sync that failed nothing is retried: the state stops, and is
//! written again when it is opened (`sync_mark`). A state that finds damage (`checksums`) also
//! stops, and cannot be opened again until it is rebuilt (`rebuild`).

mod apply;
mod body;
mod checksums;
mod compaction;
mod core;
mod digest;
mod files;
mod flush;
mod head;
mod open;
mod options;
mod query;
mod read;
mod rebuild;
mod rewrite;
mod snapshot;

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use aspen_core::runtime::watch;
use aspen_core::{
    Access, GroupId, Key, KeyValue, LeaseId, LockHeld, PartsReply, PartsRequest, ReadConflict,
    ReadReply, Reply, Revision, ScanPage, ScanRequest, SqlError, SqlReply, SqlRequest, Validation,
    runtime,
};
use async_trait::async_trait;
use tokio::sync::{mpsc, oneshot};

pub use body::integrity::check_dir;
pub use body::schema::{Checksums, STATE_FORMAT};
pub use body::stored_position::{StoredPosition, stored_position, stored_revision};
pub use digest::{DigestScan, StateDigest};
pub use options::{HEAD_BYTES_DEFAULT, HEAD_BYTES_MIN, READERS_MAX, StateOptions};
pub(crate) use query::Versions;
pub use query::{MemorySql, QueriedShards, ShardedSql};
pub use rebuild::StateRebuild;

use self::apply::applier::{Applier, ApplyJob};
use self::core::StateCore;
use self::flush::flusher::FlushJob;
use self::head::answers::HeadAnswers;
use self::query::QueryPermits;
use self::read::pool::{KeysJob, ReadJob, ReadPool};
use super::{
    AppliedState, Changes, ChangesRequest, Entry, LeaseFeed, LeaseTerms, LeasedKeys, SnapshotFile,
    SnapshotReader, StateError, StateMachine,
};

/// How many times a read of the newest state is tried when compaction overtakes it.
const READ_TRIES_MAX: usize = 8;

/// A state machine in memory and SQLite.
pub struct SqliteStateMachine {
    core: Arc<StateCore>,
    apply: mpsc::Sender<ApplyJob>,
    flush: mpsc::Sender<FlushJob>,
    pool: ReadPool,
    queries: QueryPermits,
    /// One snapshot is built or installed at a time.
    snapshots: tokio::sync::Mutex<()>,
    incoming: AtomicU64,
}

impl SqliteStateMachine {
    /// Opens the state of `group` in a directory, creating it when there is none, and removes what
    /// interrupted steps left behind. Must run within the async runtime; blocks while it opens.
    ///
    /// # Errors
    /// `Incompatible` when the directory is in use, belongs to another group or was written by a
    /// newer program; `Corrupt` when the database is damaged.
    pub fn open(
        dir: &Path,
        group: GroupId,
        options: StateOptions,
    ) -> Result<Arc<Self>, StateError> {
        Self::open_with(dir, group, options, Checksums::Off)
    }

    /// Like [`SqliteStateMachine::open`], which creates a state without checksums. `checksums`
    /// applies only to a new state; see [`StateMachine::add_checksums`].
    ///
    /// # Errors
    /// As [`SqliteStateMachine::open`].
    pub fn open_with(
        dir: &Path,
        group: GroupId,
        options: StateOptions,
        checksums: Checksums,
    ) -> Result<Arc<Self>, StateError> {
        open::open(dir, group, options, checksums)
    }

    fn new(
        core: Arc<StateCore>,
        apply: mpsc::Sender<ApplyJob>,
        flush: mpsc::Sender<FlushJob>,
        pool: ReadPool,
    ) -> Self {
        let snapshots = tokio::sync::Mutex::new(());
        let (queries, incoming) = (QueryPermits::default(), AtomicU64::new(0));
        Self { core, apply, flush, pool, queries, snapshots, incoming }
    }

    /// Waits until the head has room.
    async fn room(&self) -> Result<(), StateError> {
        let mut progress = self.core.progress.subscribe();
        let woken = progress.wait_for(|now| now.closed || !self.core.is_full()).await;
        match woken {
            Ok(now) if !now.closed => Ok(()),
            _ => Err(self.core.why_stopped()),
        }
    }

    /// Looks at the state while no entry is being applied; entries wait meanwhile.
    async fn between_entries<R: Send + 'static>(
        &self,
        look: impl FnOnce(&StateCore, &mut Applier) -> Result<R, StateError> + Send + 'static,
    ) -> Result<R, StateError> {
        let core = self.core.clone();
        let look = move || {
            core.check_sound()?;
            let mut applier = core.applier.lock();
            applier.check_running()?;
            look(&core, &mut applier).map_err(|error| core.note_error(error))
        };
        runtime::spawn_blocking(look).await.unwrap_or_else(broken_task)
    }

    async fn ask_flush<T>(
        &self,
        job: impl FnOnce(oneshot::Sender<Result<T, StateError>>) -> FlushJob,
    ) -> Result<T, StateError> {
        let (reply, answer) = oneshot::channel();
        self.flush.send(job(reply)).await.map_err(|_| stopped())?;
        answer.await.map_err(|_| stopped())?
    }

    /// Caches what was read from the body.
    fn keep_warm(
        &self,
        replies: &[Result<ReadReply, StateError>],
        places: &[(usize, usize)],
        found: &[Result<Option<KeyValue>, StateError>],
    ) {
        let mut head = self.core.head.write();
        for ((request, _), found) in places.iter().zip(found) {
            if let (Ok(reply), Ok(Some(entry))) = (&replies[*request], found) {
                head.keep_warm(entry, reply.revision);
            }
        }
    }

    async fn read_once(
        &self,
        requests: &[(Vec<Key>, Option<Revision>)],
    ) -> Vec<Result<ReadReply, StateError>> {
        if let Err(error) = self.core.check_sound() {
            return requests.iter().map(|_| Err(error.clone())).collect();
        }
        // The head answers what it can; the rest is looked up in the body.
        let HeadAnswers { mut replies, wanted, places, found } =
            HeadAnswers::new(&self.core.head.read(), requests);
        if wanted.is_empty() {
            return replies;
        }
        let (reply, answer) = oneshot::channel();
        let sent = self.pool.send(ReadJob::Keys(KeysJob { wanted, found, reply })).await;
        let found = match sent {
            Ok(()) => answer.await.map_err(|_| stopped()),
            Err(error) => Err(error),
        };
        let found =
            found.unwrap_or_else(|error| places.iter().map(|_| Err(error.clone())).collect());
        self.keep_warm(&replies, &places, &found);
        for ((request, place), found) in places.into_iter().zip(found) {
            match (found, &mut replies[request]) {
                (Ok(entry), Ok(reply)) => reply.values[place] = entry,
                (Err(error), slot @ Ok(_)) => *slot = Err(self.core.note_error(error)),
                (_, Err(_)) => {}
            }
        }
        replies
    }
}

fn stopped() -> StateError {
    StateError::Stopped("closed".to_owned())
}

/// Whether a read of the newest state was overtaken by compaction, and is worth another try.
fn was_overtaken<T>(at: Option<Revision>, result: &Result<T, StateError>) -> bool {
    at.is_none() && matches!(result, Err(StateError::Compacted { .. }))
}

#[async_trait]
impl StateMachine for SqliteStateMachine {
    fn applied(&self) -> AppliedState {
        self.core.head.read().registers.applied.clone()
    }

    fn revision(&self) -> Revision {
        self.core.head.read().registers.revision
    }

    async fn apply(&self, entries: Vec<Entry>) -> Result<Vec<Vec<Reply>>, StateError> {
        self.room().await?;
        let entries = match apply::in_memory::try_apply(&self.core, &self.flush, entries) {
            Ok(applied) => return applied,
            Err(entries) => entries,
        };
        let (reply, answer) = oneshot::channel();
        self.apply.send(ApplyJob { entries, reply }).await.map_err(|_| stopped())?;
        answer.await.map_err(|_| stopped())?
    }

    async fn read(
        &self,
        requests: Vec<(Vec<Key>, Option<Revision>)>,
    ) -> Vec<Result<ReadReply, StateError>> {
        let mut replies = self.read_once(&requests).await;
        for (request, reply) in requests.into_iter().zip(&mut replies) {
            let mut tries = 1;
            while was_overtaken(request.1, reply) && tries < READ_TRIES_MAX {
                let again = self.read_once(std::slice::from_ref(&request)).await.pop();
                *reply = again.unwrap_or_else(|| Err(stopped()));
                tries += 1;
            }
        }
        replies
    }

    fn read_in_memory(&self, keys: &[Key], at: Option<Revision>) -> Option<ReadReply> {
        self.core.check_sound().ok()?;
        self.core.head.read().read(keys, at)
    }

    async fn scan(
        &self,
        request: ScanRequest,
        at: Option<Revision>,
    ) -> Result<ScanPage, StateError> {
        self.core.check_sound()?;
        let mut tries = 0;
        loop {
            let revision = self.core.head.read().registers.resolve(at)?;
            if let Ok(page) = self.core.head.read().page(&request, revision) {
                return Ok(page);
            }
            let (reply, answer) = oneshot::channel();
            self.pool.send(ReadJob::Page(Box::new(request.clone()), revision, reply)).await?;
            let page = answer.await.map_err(|_| stopped())?;
            tries += 1;
            if !was_overtaken(at, &page) || tries == READ_TRIES_MAX {
                return page.map_err(|error| self.core.note_error(error));
            }
        }
    }

    fn lock_on(
        &self,
        accesses: &mut dyn Iterator<Item = Access>,
        prepares: u64,
    ) -> Option<LockHeld> {
        match self.prepared_transactions() {
            0 => None,
            _ => self.core.head.read().locks.check_first(prepares, accesses).err(),
        }
    }

    fn is_restoring_whole(&self) -> bool {
        self.core.is_restoring_whole.load(Ordering::Acquire)
    }

    fn resize_number(&self) -> Option<u64> {
        *self.core.resize_number.read()
    }

    fn prepares(&self) -> u64 {
        self.core.head.read().locks.prepares()
    }

    fn prepared_transactions(&self) -> usize {
        self.core.prepared.load(Ordering::Acquire)
    }

    fn held_transactions(&self) -> Vec<LockHeld> {
        self.core.head.read().locks.held()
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

    async fn sql(&self, request: SqlRequest) -> Result<SqlReply, SqlError> {
        self.query(request).await
    }

    async fn changes(&self, request: ChangesRequest) -> Result<Changes, StateError> {
        self.core.check_sound()?;
        if let Some(changes) = self.core.head.read().changes(&request)? {
            return Ok(changes);
        }
        let (reply, answer) = oneshot::channel();
        self.pool.send(ReadJob::Changes(Box::new(request), reply)).await?;
        answer.await.map_err(|_| stopped())?.map_err(|error| self.core.note_error(error))
    }

    fn revisions(&self) -> watch::Receiver<Revision> {
        self.core.revisions.subscribe()
    }

    fn lease_feed(&self) -> &LeaseFeed {
        &self.core.leases
    }

    async fn leases(&self) -> Result<Vec<(LeaseId, LeaseTerms)>, StateError> {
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

    async fn flush(&self) -> Result<AppliedState, StateError> {
        self.ask_flush(FlushJob::Barrier).await
    }

    fn flushed(&self) -> AppliedState {
        self.core.head.read().flushed.clone()
    }

    async fn build_snapshot(&self) -> Result<SnapshotFile, StateError> {
        let _one = self.snapshots.lock().await;
        self.flush().await?;
        let core = self.core.clone();
        let build = move || snapshot::build::build(&core).map_err(|error| core.note_error(error));
        runtime::spawn_blocking(build).await.unwrap_or_else(broken_task)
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

    fn damage(&self) -> Option<String> {
        self.core.damage.get().cloned()
    }

    fn mark_damaged(&self, reason: &str) {
        self.core.note_damage(reason);
    }

    fn checksums(&self) -> Option<Checksums> {
        Some(self.core.checksums())
    }

    async fn add_checksums(&self) -> Result<(), StateError> {
        let _one = self.snapshots.lock().await;
        self.ask_flush(FlushJob::AddChecksums).await
    }

    async fn begin_digest(&self) -> Result<DigestScan, StateError> {
        let ((frozen, is_frozen), (reply, scanner)) = (oneshot::channel(), oneshot::channel());
        self.flush.send(FlushJob::Digest { frozen, reply }).await.map_err(|_| stopped())?;
        // After a failure the scan reports the reason.
        let _ = is_frozen.await;
        Ok(DigestScan::new(self.core.clone(), scanner))
    }

    fn incoming_path(&self) -> PathBuf {
        self.core.files.incoming(self.incoming.fetch_add(1, Ordering::Relaxed))
    }

    async fn install_snapshot(&self, path: PathBuf) -> Result<AppliedState, StateError> {
        let _one = self.snapshots.lock().await;
        self.ask_flush(|reply| FlushJob::Install(path, reply)).await
    }

    async fn check_integrity(&self) -> Result<Vec<String>, StateError> {
        let _one = self.snapshots.lock().await;
        self.flush().await?;
        let leases = self.between_entries(|core, applier| applier.check_leases(core)).await?;
        let (_, path) = self.core.body();
        let snapshot = self.core.snapshot.lock().clone();
        let check = move || {
            let mut faults = body::integrity::check_database(&path)?;
            faults.extend(leases);
            let verified = snapshot.map(|file| SnapshotReader::verify(&file.path));
            faults.extend(verified.and_then(Result::err).map(|error| error.to_string()));
            Ok(faults)
        };
        runtime::spawn_blocking(check).await.unwrap_or_else(broken_task)
    }

    fn head_bytes(&self) -> usize {
        self.core.head.read().bytes()
    }

    async fn close(&self) -> Result<(), StateError> {
        self.ask_flush(FlushJob::Close).await
    }
}

fn broken_task<T>(error: std::io::Error) -> Result<T, StateError> {
    Err(StateError::Stopped(error.to_string()))
}

#[cfg(test)]
mod tests;
