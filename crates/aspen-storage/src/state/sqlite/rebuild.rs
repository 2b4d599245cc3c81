//! The replacement of a damaged state with a snapshot, without opening the state.

use std::fs::File;
use std::path::{Path, PathBuf};

use aspen_core::GroupId;

use super::files::{Files, LOCK_TRIES, remove};
use super::snapshot::install::{became_disputed, load};
use crate::state::error::{from_io, sync_parent};
use crate::state::fault_point::FaultPoint;
use crate::state::{AppliedState, StateError};

/// The directory of a closed state that is being rebuilt. Its methods block on the disk.
#[derive(Debug)]
pub struct StateRebuild {
    files: Files,
    group: GroupId,
    is_disputed: bool,
    _lock: File,
}

impl StateRebuild {
    /// Locks the directory, and creates it if it is missing. The state's files stay as they are.
    ///
    /// # Errors
    /// `Incompatible` if the state is open.
    pub fn begin(dir: &Path, group: GroupId) -> Result<Self, StateError> {
        let files = Files::new(dir);
        files.create()?;
        Ok(Self { _lock: files.lock(LOCK_TRIES)?, is_disputed: files.is_disputed(), files, group })
    }

    /// Returns whether the state [is disputed](crate::state::StateIntegrity::is_disputed).
    pub fn is_disputed(&self) -> bool {
        self.is_disputed
    }

    /// Returns the path at which the caller writes the snapshot.
    pub fn snapshot_path(&self) -> PathBuf {
        self.files.incoming(0)
    }

    /// Verifies the snapshot and makes it the state, atomically. Then removes the damaged files.
    ///
    /// # Errors
    /// `Corrupt` if the snapshot is damaged, and `Stopped` if the state has become disputed since
    /// [`StateRebuild::begin`]. After any error the state can be rebuilt again.
    pub fn install(&self) -> Result<AppliedState, StateError> {
        let new = self.files.generation()?.map_or(1, |old| old + 1);
        let (building, path) = (self.files.building(new), self.files.database(new));
        // A write-ahead log whose database is missing would be replayed into the new one.
        self.files.remove_database(new)?;
        let loaded = load(&building, &self.snapshot_path(), self.group);
        // A verdict that arrived as the state was closing is recorded late.
        let is_newly_disputed = !self.is_disputed && self.files.is_disputed();
        let loaded = if is_newly_disputed { Err(became_disputed()) } else { loaded };
        let applied = loaded.inspect_err(|_| drop(remove(&building)))?;
        self.files.mark_copy()?;
        std::fs::rename(&building, &path).map_err(|error| from_io(&path, &error))?;
        FaultPoint::InstallNamed.reach();
        sync_parent(&path)?;
        self.files.remove_snapshots()?;
        self.files.clean(new)?;
        self.files.clear_damage()?;
        Ok(applied)
    }
}
