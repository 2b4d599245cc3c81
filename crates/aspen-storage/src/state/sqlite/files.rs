//! The files of one group's state.
//!
//! `state-<generation>.db` is the database; installing a snapshot writes the next generation beside
//! it and gives it its name when it is complete, so that at any instant the highest generation is a
//! complete state. `snapshots/` holds the newest snapshot and what is being received. Whatever else
//! an interrupted step left is removed at open.

use std::fs::{self, File, OpenOptions};
use std::io::Write;
use std::os::unix::fs::DirBuilderExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use aspen_core::upkeep::UpkeepRecord;
use aspen_core::wording;
use rustix::fs::{FlockOperation, flock};

use super::held_files::HeldFiles;
use crate::own_files::{absolute, free_bytes, reserve_standard_streams};
use crate::state::error::{from_io, sync_parent};
use crate::state::fault_point::FaultPoint;
use crate::state::{SnapshotFile, SnapshotReader, StateError};
use crate::sync_mark::{SyncMark, write_again};

/// How many times opening tries the lock. The simulator has only one thread, so that no other could
/// release it.
pub(super) const LOCK_TRIES: u32 = if cfg!(madsim) { 1 } else { 100 };

/// The time between two tries, in milliseconds.
const LOCK_WAIT_MS: u64 = 50;

const UPKEEP_FILE: &str = "upkeep";

/// The paths of a group's files.
#[derive(Clone, Debug)]
pub(super) struct Files {
    dir: PathBuf,
    pub(super) held: Arc<HeldFiles>,
}

impl Files {
    pub(super) fn new(dir: &Path) -> Self {
        Self { dir: absolute(dir), held: Arc::default() }
    }

    pub(super) fn database(&self, generation: u64) -> PathBuf {
        self.dir.join(format!("state-{generation}.db"))
    }

    /// The path at which the next generation is built.
    pub(super) fn building(&self, generation: u64) -> PathBuf {
        self.dir.join(format!("state-{generation}.db.tmp"))
    }

    pub(super) fn snapshots(&self) -> PathBuf {
        self.dir.join("snapshots")
    }

    pub(super) fn snapshot(&self, index: u64) -> PathBuf {
        self.snapshots().join(format!("{index:020}.snapshot"))
    }

    pub(super) fn incoming(&self, number: u64) -> PathBuf {
        self.snapshots().join(format!("incoming-{number}"))
    }

    /// Creates the directories. They are private, so the modes of their files do not matter.
    pub(super) fn create(&self) -> Result<(), StateError> {
        let snapshots = self.snapshots();
        let created = fs::DirBuilder::new().recursive(true).mode(0o700).create(&snapshots);
        created.map_err(|error| from_io(&snapshots, &error))?;
        sync_parent(&snapshots)?;
        sync_parent(&self.dir)
    }

    /// Locks the directory against a second user, until the file is dropped. Tries several times,
    /// because a predecessor in this process may be about to release it.
    pub(super) fn lock(&self, mut tries: u32) -> Result<File, StateError> {
        let path = self.dir.join("state.lock");
        reserve_standard_streams();
        let file = OpenOptions::new().create(true).truncate(false).write(true).open(&path);
        let file = file.map_err(|error| from_io(&path, &error))?;
        loop {
            tries = tries.saturating_sub(1);
            match flock(&file, FlockOperation::NonBlockingLockExclusive) {
                Ok(()) => return self.held.hold_directory(&self.dir).map(|()| file),
                Err(rustix::io::Errno::WOULDBLOCK) if tries > 0 => pause(),
                Err(error) => return Err(StateError::in_use(&self.dir, error)),
            }
        }
    }

    /// Returns the free space of the disk, or the maximum if that is unknown.
    pub(super) fn free_bytes(&self) -> u64 {
        free_bytes(&self.dir).unwrap_or(u64::MAX)
    }

    /// The marker of failed syncs of these files.
    pub(super) fn sync_mark(&self) -> SyncMark {
        SyncMark::at(&self.dir.join("state"))
    }

    pub(super) fn read_upkeep(&self) -> UpkeepRecord {
        let bytes = fs::read(self.dir.join(UPKEEP_FILE)).unwrap_or_default();
        UpkeepRecord::decode(&bytes).unwrap_or_default()
    }

    /// Without this file, periodic jobs only run later. So it is not synced, and failures are
    /// ignored. It is overwritten in place, which works on a full disk.
    pub(super) fn write_upkeep(&self, upkeep: &UpkeepRecord) {
        let Some(bytes) = upkeep.encode().filter(|_| self.held.require().is_ok()) else { return };
        reserve_standard_streams();
        let path = self.dir.join(UPKEEP_FILE);
        let file = OpenOptions::new().create(true).truncate(false).write(true).open(path);
        let _ = file.and_then(|mut it| it.write_all(&bytes).and(it.set_len(bytes.len() as u64)));
    }

    fn damage_mark(&self) -> PathBuf {
        self.dir.join("damaged")
    }

    /// Keeps the state from being opened again until it is rebuilt.
    pub(super) fn mark_damage(&self, reason: &str) -> Result<(), StateError> {
        self.held.require()?;
        let path = self.damage_mark();
        fs::write(&path, reason).map_err(|error| from_io(&path, &error))?;
        sync_parent(&path)
    }

    /// Returns the reason if the state was marked as damaged.
    pub(super) fn damage(&self) -> Result<Option<String>, StateError> {
        let path = self.damage_mark();
        match fs::read(&path) {
            Ok(reason) => Ok(Some(String::from_utf8_lossy(&reason).into_owned())),
            Err(error) if error.kind() == std::io::ErrorKind::NotFound => Ok(None),
            Err(error) => Err(from_io(&path, &error)),
        }
    }

    pub(super) fn check_damage(&self) -> Result<(), StateError> {
        let error =
            |it: String| StateError::Corrupt(wording::quarantined(&it, &self.damage_mark()));
        self.damage()?.map(error).map_or(Ok(()), Err)
    }

    pub(super) fn clear_damage(&self) -> Result<(), StateError> {
        remove(&self.damage_mark())?;
        sync_parent(&self.damage_mark())
    }

    fn copy_mark(&self) -> PathBuf {
        self.dir.join("copied")
    }

    /// Records that the state comes from another replica, before it does.
    pub(super) fn mark_copy(&self) -> Result<(), StateError> {
        self.held.require()?;
        create_mark(&self.copy_mark())
    }

    pub(super) fn is_copy(&self) -> bool {
        self.copy_mark().try_exists().unwrap_or(true)
    }

    pub(super) fn clear_copy(&self) -> Result<(), StateError> {
        self.held.require()?;
        remove(&self.copy_mark())
    }

    fn dispute_mark(&self) -> PathBuf {
        self.dir.join("disputed")
    }

    pub(super) fn is_disputed(&self) -> bool {
        self.dispute_mark().try_exists().unwrap_or(true)
    }

    pub(super) fn set_disputed(&self, is_disputed: bool) -> Result<(), StateError> {
        self.held.require()?;
        let path = self.dispute_mark();
        match is_disputed {
            true => create_mark(&path),
            false => remove(&path).and_then(|()| sync_parent(&path)),
        }
    }

    /// Makes sure that a generation is on the disk as it is read.
    pub(super) fn ensure_synced(&self, generation: u64) -> Result<(), StateError> {
        let database = self.database(generation);
        let doubtful: &[&str] = if self.sync_mark().is_bad() { &["", "-wal"] } else { &[] };
        for suffix in doubtful {
            let mut path = database.as_os_str().to_owned();
            path.push(suffix);
            let path = Path::new(&path);
            write_again(path).map_err(|error| from_io(path, &error))?;
        }
        // A process that was killed may have committed a flush without syncing it.
        let log = super::checksums::wal::path_of(&database);
        if let Ok(file) = File::open(&log) {
            let synced = file.sync_data().inspect_err(|_| self.sync_mark().set_bad());
            synced.map_err(|error| from_io(&log, &error))?;
        }
        self.sync_mark().set_good();
        Ok(())
    }

    /// The highest generation there is.
    pub(super) fn generation(&self) -> Result<Option<u64>, StateError> {
        let names = names(&self.dir)?;
        Ok(names.iter().filter_map(|name| generation_of(name)).max())
    }

    /// Removes what interrupted steps left, and all generations but `keep`.
    pub(super) fn clean(&self, keep: u64) -> Result<(), StateError> {
        for name in names(&self.dir)? {
            let stem = name.trim_end_matches("-wal").trim_end_matches("-shm");
            let old = generation_of(stem).is_some_and(|generation| generation != keep);
            if old || (name.starts_with("state-") && name.contains(".db.tmp")) {
                remove(&self.dir.join(&name))?;
                FaultPoint::LeftoverRemoved.reach();
            }
        }
        for name in names(&self.snapshots())? {
            if !name.ends_with(".snapshot") {
                remove(&self.snapshots().join(&name))?;
                FaultPoint::LeftoverRemoved.reach();
            }
        }
        Ok(())
    }

    /// Removes one generation's files.
    pub(super) fn remove_database(&self, generation: u64) -> Result<(), StateError> {
        self.held.require()?;
        let path = self.database(generation);
        for suffix in ["", "-wal", "-shm"] {
            let mut file = path.as_os_str().to_owned();
            file.push(suffix);
            remove(Path::new(&file))?;
            FaultPoint::ReplacedRemoved.reach();
        }
        Ok(())
    }

    /// The newest complete snapshot with a sound header.
    pub(super) fn newest_snapshot(&self) -> Result<Option<SnapshotFile>, StateError> {
        let mut names = self.snapshot_names()?;
        names.sort();
        let readable = names.iter().rev().find_map(|name| {
            SnapshotReader::open(&self.snapshots().join(name))
                .map_err(|error| tracing::warn!(%error, name, "snapshot is unreadable"))
                .ok()
        });
        Ok(readable.map(|reader| reader.to_file()))
    }

    /// Removes every complete snapshot but one. A reader that has one open keeps reading it.
    pub(super) fn remove_other_snapshots(&self, keep: &Path) -> Result<(), StateError> {
        self.held.require()?;
        for name in self.snapshot_names()? {
            let path = self.snapshots().join(name);
            if path != keep {
                remove(&path)?;
            }
        }
        Ok(())
    }

    pub(super) fn remove_snapshots(&self) -> Result<(), StateError> {
        self.remove_other_snapshots(Path::new(""))
    }

    pub(super) fn snapshot_names(&self) -> Result<Vec<String>, StateError> {
        let mut names = names(&self.snapshots())?;
        names.retain(|name| name.ends_with(".snapshot"));
        Ok(names)
    }
}

fn generation_of(name: &str) -> Option<u64> {
    name.strip_prefix("state-")?.strip_suffix(".db")?.parse().ok()
}

fn names(dir: &Path) -> Result<Vec<String>, StateError> {
    if !dir.try_exists().map_err(|error| from_io(dir, &error))? {
        return Ok(Vec::new());
    }
    let entries = fs::read_dir(dir).map_err(|error| from_io(dir, &error))?;
    let mut names = Vec::new();
    for entry in entries {
        let entry = entry.map_err(|error| from_io(dir, &error))?;
        names.extend(entry.file_name().into_string().ok());
    }
    Ok(names)
}

/// Removes a file that may be gone already.
pub(super) fn remove(path: &Path) -> Result<(), StateError> {
    match fs::remove_file(path) {
        Err(error) if error.kind() != std::io::ErrorKind::NotFound => Err(from_io(path, &error)),
        _ => Ok(()),
    }
}

/// Waits a moment on the opening thread: opening is blocking as a whole.
pub(super) fn pause() {
    sleep(Duration::from_millis(LOCK_WAIT_MS));
}

/// Blocks a thread that is not an async worker.
pub(super) fn sleep(time: Duration) {
    if !time.is_zero() {
        let nothing = parking_lot::Mutex::new(());
        let _ = parking_lot::Condvar::new().wait_for(&mut nothing.lock(), time);
    }
}

fn create_mark(path: &Path) -> Result<(), StateError> {
    File::create(path).map_err(|error| from_io(path, &error))?;
    sync_parent(path)
}
