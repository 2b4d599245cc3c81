//! The state machine on SQLite: a bounded memtable of recent changes over an on-disk state.
//!
//! * Applying an entry changes the memtable only (`memtable`, `tables`, `applier`); the Raft log
//!   makes it durable. Reads merge both (`scan`, `pool`).
//! * When the memtable is full, or has waited long enough, it is frozen, and the flush thread
//!   (`flusher`, `write`) moves it into the on-disk state in one large key-sorted transaction,
//!   together with the applied position, while a new memtable fills. The keys are appended as
//!   sorted runs, which the same thread merges later (`runs`). Writers that are faster than that
//!   are slowed (`throttle`).
//! * After a crash the on-disk state is at the position of its last flush, and the log is replayed
//!   from there. The log may be purged up to [`super::StateMachine::flushed`], never further: a
//!   flush is on stable storage when it is counted.
//!
//! Every read is a read *at a revision*, even the newest: it fixes the revision and looks at the
//! memtable first, then at the on-disk state. If a flush happens in between, the on-disk state is
//! newer than the memtable that was read, and its undo history leads back to the revision. So the
//! result is the same either way, and no lock is held over I/O.
//!
//! When the disk is full or a write fails, a flush is retried until it succeeds. Reads go on;
//! writes go on until both layers are full, and then wait, because consensus stops a replica whose
//! apply returns an error. After a sync that failed nothing is retried: the state stops, and is
//! written again when it is opened (`sync_mark`). A state that finds damage (`checksums`) also
//! stops, and cannot be opened again until it is rebuilt (`rebuild`).

mod account;
mod apply;
mod checksums;
mod close;
mod compaction;
mod core;
mod database_lock;
mod digest;
mod disk;
mod files;
mod flush;
mod held_files;
mod machine;
mod memtable;
mod open;
mod options;
mod query;
mod read;
mod rebuild;
mod rewrite;
mod runs;
mod snapshot;

use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::AtomicU64;

use aspen_core::{GroupId, Key, KeyValue, ReadReply, Revision, runtime};
use aspen_sql::local::QueryPermits;
use tokio::sync::{mpsc, oneshot};

pub use account::{DiskAccount, DiskCharge, Measurement};
pub use digest::{DigestScan, StateDigest};
pub use disk::format::StateFormat;
pub use disk::integrity::{check_dir, check_state, clear_passed_damage, is_disputed};
pub use disk::stored_position::{StoredPosition, index_in_files, stored_position, stored_revision};
pub use memtable::limits::MemoryLimits;
pub use options::{HEAD_BYTES_DEFAULT, HEAD_BYTES_MIN, StateOptions};
pub use query::MemorySql;
pub(crate) use query::Versions;
pub use rebuild::StateRebuild;
pub use rewrite::require_room_for_rewrite;

use self::apply::applier::{Applier, ApplyJob};
use self::core::StateCore;
use self::flush::flusher::FlushJob;
use self::memtable::answers::MemtableAnswers;
use self::read::pool::ReadPool;
use super::StateError;

/// A state machine in memory and SQLite.
pub struct SqliteStateMachine {
    core: Arc<StateCore>,
    apply: mpsc::Sender<ApplyJob>,
    flush: mpsc::Sender<FlushJob>,
    pool: ReadPool,
    queries: QueryPermits,
    /// Shared by running queries, and taken exclusively for an overdue checkpoint.
    query_gate: tokio::sync::RwLock<()>,
    /// One snapshot is built or installed at a time.
    snapshots: tokio::sync::Mutex<()>,
    incoming: AtomicU64,
}

impl SqliteStateMachine {
    /// Opens the state of `group` in a directory, creating it when there is none, and removes what
    /// interrupted steps left behind. Must run within the async runtime; blocks while it opens.
    ///
    /// A state of an older format is rewritten first, which needs room for a copy. A crash or a
    /// full disk leaves it as it was.
    ///
    /// # Errors
    /// `Incompatible` when the directory is in use, belongs to another group or was written by a
    /// newer program; `Corrupt` when the database is damaged; `DiskFull` when a rewrite has no
    /// room.
    pub fn open_in_format(
        dir: &Path,
        group: GroupId,
        options: StateOptions,
        format: StateFormat,
    ) -> Result<Arc<Self>, StateError> {
        match format {
            StateFormat::SortedRuns => open::open(dir, group, options),
        }
    }

    fn new(
        core: Arc<StateCore>,
        apply: mpsc::Sender<ApplyJob>,
        flush: mpsc::Sender<FlushJob>,
        pool: ReadPool,
    ) -> Self {
        let snapshots = tokio::sync::Mutex::new(());
        let (queries, incoming) = (QueryPermits::default(), AtomicU64::new(0));
        Self {
            core,
            apply,
            flush,
            pool,
            queries,
            query_gate: Default::default(),
            snapshots,
            incoming,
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

    /// Caches what was read from the on-disk state.
    fn keep_warm(
        &self,
        replies: &[Result<ReadReply, StateError>],
        places: &[(usize, usize)],
        found: &[Result<Option<KeyValue>, StateError>],
    ) {
        let mut memtable = self.core.memtable.write();
        for ((request, _), found) in places.iter().zip(found) {
            if let (Ok(reply), Ok(Some(entry))) = (&replies[*request], found) {
                memtable.keep_warm(entry, reply.revision);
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
        // The memtable answers what it can; the rest is looked up in the on-disk state.
        let MemtableAnswers { mut replies, wanted, places, found } =
            MemtableAnswers::new(&self.core.memtable.read(), requests);
        if wanted.is_empty() {
            return replies;
        }
        let found = self.pool.keys(wanted, found).await;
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

fn broken_task<T>(error: std::io::Error) -> Result<T, StateError> {
    Err(StateError::Stopped(error.to_string()))
}

#[cfg(test)]
mod tests;
