//! Opening a group's state.

use std::path::Path;
use std::sync::atomic::{AtomicBool, AtomicUsize};
use std::sync::{Arc, OnceLock};

use aspen_core::GroupId;
use aspen_core::runtime::{self, watch};
use parking_lot::{Mutex, RwLock};
use rusqlite::Connection;
use tokio::sync::mpsc;

use super::apply::applier::{self, Applier};
use super::close::OpenConnections;
use super::compaction::vacuum::size_on_disk;
use super::core::{FlushProgress, StateCore};
use super::database_lock::DatabaseLock;
use super::disk::format::STATE_FORMAT;
use super::disk::registers::Registers;
use super::disk::schema::{self, Role, foreign};
use super::files::{Files, LOCK_TRIES};
use super::flush::checkpoint::is_wal_long;
use super::flush::flusher::Flusher;
use super::flush::space::SpaceSample;
use super::flush::throttle::Throttle;
use super::flush::{stuck_checkpoint, timer};
use super::memtable::layers::Memtable;
use super::read::disk_waits::DiskWaits;
use super::read::pool::ReadPool;
use super::rewrite::{require_room_for_rewrite, rewrite};
use super::snapshot::install::{finish, group_state};
use super::{SqliteStateMachine, StateOptions};
use crate::state::error::{from_io, sync_parent};
use crate::state::fault_point::FaultPoint;
use crate::state::{LeaseFeed, StateError};

/// Apply calls that may wait; consensus has one under way, so this never fills.
const APPLY_QUEUE_MAX: usize = 64;

/// Apply calls that one step takes.
const APPLY_BATCH_MAX: usize = 16;

/// Requests that may wait for the flush thread.
const FLUSH_QUEUE_MAX: usize = 64;

/// The file's first generation.
const GENERATION_FIRST: u64 = 1;

pub(super) fn open(
    dir: &Path,
    group: GroupId,
    options: StateOptions,
) -> Result<Arc<SqliteStateMachine>, StateError> {
    options.validate()?;
    let files = Files::new(dir);
    files.create()?;
    let lock = files.lock(LOCK_TRIES)?;
    files.check_damage()?;
    let (generation, database_lock, writer) = open_newest(&files, dir, group, &options)?;
    let (snapshot, path) = (files.newest_snapshot()?, files.database(generation));
    let registers = Registers::load(&writer).map_err(|error| explain(&path, error))?;
    stuck_checkpoint::finish(&writer, &path, database_lock.file(), || files.free_bytes())?;
    let reader = schema::open(&path, Role::Reader, &options)?;
    files.held.hold_database(&path, database_lock)?;
    let group_state = group_state(&writer, &registers)?;
    schema::checkpoint_on_close(&writer)?;
    let locks = group_state.transactions.locks().clone();
    let resize_number = RwLock::new(group_state.leases.resize_number());
    let is_restoring_whole = AtomicBool::new(group_state.leases.is_restoring_whole());
    let has_private_leases = group_state.leases.has_private().into();
    let lease_count = group_state.leases.len().into();
    let applier = Applier::new(group_state, registers.applied.clone(), reader);
    let revisions = watch::Sender::new(registers.revision);
    let prepared = AtomicUsize::new(locks.len());
    let memtable = Memtable::new(registers, locks, generation, (&options).into());
    let core = Arc::new(StateCore {
        group,
        limits: Mutex::new((&options).into()),
        options,
        is_copy: AtomicBool::new(files.is_copy()),
        is_disputed: AtomicBool::new(files.is_disputed()),
        space: SpaceSample::new(files.free_bytes()),
        failures: Mutex::default(),
        upkeep: files.read_upkeep(),
        files,
        memtable: RwLock::new(memtable),
        applier: Mutex::new(applier),
        prepared,
        resize_number,
        is_restoring_whole,
        lease_count,
        has_private_leases,
        revisions,
        leases: LeaseFeed::default(),
        progress: watch::Sender::new(FlushProgress {
            dirty: is_wal_long(&path),
            ..FlushProgress::default()
        }),
        throttle: Mutex::new(Throttle::new()),
        size: Mutex::new(size_on_disk(&writer)?),
        pending_digest: Mutex::new(None),
        snapshot: Mutex::new(snapshot),
        connections: OpenConnections::new(),
        pool_connections: 0.into(),
        disk_waits: DiskWaits::default(),
        read_ahead_pause: Default::default(),
        lock: Mutex::new(Some(lock)),
        flush_queue: OnceLock::new(),
        damage: OnceLock::new(),
    });
    core.join_account(&Arc::default());
    core.sample_space();
    start(core, writer)
}

/// Opens the newest generation, after rewriting it if it has an older format.
fn open_newest(
    files: &Files,
    dir: &Path,
    group: GroupId,
    options: &StateOptions,
) -> Result<(u64, DatabaseLock, Connection), StateError> {
    loop {
        let generation = existing_or_new(files, group)?;
        files.clean(generation)?;
        files.ensure_synced(generation)?;
        let lock = DatabaseLock::acquire(&files.database(generation))?;
        let (writer, format) = open_database(&files.database(generation), group, options)?;
        if format == STATE_FORMAT {
            return Ok((generation, lock, writer));
        }
        drop(writer);
        require_room_for_rewrite(dir, 0)?;
        rewrite(files, generation, group, format)?;
    }
}

fn existing_or_new(files: &Files, group: GroupId) -> Result<u64, StateError> {
    if let Some(generation) = files.generation()? {
        return Ok(generation);
    }
    let building = files.building(GENERATION_FIRST);
    super::files::remove(&building)?;
    // A write-ahead log whose database was moved away would be replayed into the new one.
    files.remove_database(GENERATION_FIRST)?;
    finish(schema::create(&building, group)?, &building)?;
    FaultPoint::CreateSynced.reach();
    let path = files.database(GENERATION_FIRST);
    std::fs::rename(&building, &path).map_err(|error| from_io(&path, &error))?;
    FaultPoint::CreateNamed.reach();
    sync_parent(&path)?;
    Ok(GENERATION_FIRST)
}

fn open_database(
    path: &Path,
    group: GroupId,
    options: &StateOptions,
) -> Result<(Connection, u32), StateError> {
    let open = schema::check_log(path).and_then(|()| schema::open(path, Role::Writer, options));
    let writer = open.map_err(|error| explain(path, error))?;
    // A state that turns out to be damaged or outdated keeps its files as they are.
    schema::keep_log_on_close(&writer);
    let format = schema::check_identity(&writer, path, Some(group))?;
    Ok((writer, format))
}

fn explain(path: &Path, error: StateError) -> StateError {
    match error {
        StateError::Corrupt(what) => foreign(path, &what),
        other => other,
    }
}

fn start(core: Arc<StateCore>, writer: Connection) -> Result<Arc<SqliteStateMachine>, StateError> {
    let thread = |error: std::io::Error| StateError::Io(format!("state thread: {error}"));
    let mut flusher = Flusher::new(&core, writer);
    let flush = runtime::spawn_worker("state-flush", FLUSH_QUEUE_MAX, 1, move |jobs| {
        flusher.step(jobs);
    })
    .map_err(thread)?;
    core.flush_queue.get_or_init(|| flush.downgrade());
    let (shared, to_flush) = (core.clone(), flush.clone());
    let apply: mpsc::Sender<_> =
        runtime::spawn_worker("state-apply", APPLY_QUEUE_MAX, APPLY_BATCH_MAX, move |jobs| {
            applier::step(&shared, &to_flush, jobs);
        })
        .map_err(thread)?;
    let pool = ReadPool::start(&core)?;
    timer::start(&core, flush.downgrade());
    Ok(Arc::new(SqliteStateMachine::new(core, apply, flush, pool)))
}
