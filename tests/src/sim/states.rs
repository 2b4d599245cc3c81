//! Where a node's state machines live beyond its processes.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use aspen_core::{GroupId, NodeId};
use aspen_storage::state::StateFormat;
use aspen_storage::{MemoryDisk, MemoryStateMachine, SqliteStateMachine, StateError, StateMachine};

use super::cluster::Crash;
use super::disk::Volume;
use super::files;
use super::setup::StateKind;

/// The state machines' disks of one node.
pub(crate) struct States {
    kind: StateKind,
    root: PathBuf,
    memory: BTreeMap<GroupId, MemoryDisk>,
    /// Which copy of the directory is the node's disk.
    copy: u64,
    volume: Option<Arc<Volume>>,
}

impl States {
    /// Empty disks below `root`.
    pub(crate) fn new(kind: StateKind, node: NodeId, root: &Path) -> Self {
        let root = root.join(format!("node-{node}"));
        let states = Self { kind, root, memory: BTreeMap::new(), copy: 0, volume: None };
        files::watch(&states.directory());
        states
    }

    /// Opens a group's state machine; blocks, and must run in a task of the node.
    pub(crate) fn open(&mut self, group: GroupId) -> Result<Arc<dyn StateMachine>, StateError> {
        match &self.kind {
            StateKind::Memory => {
                let directory = self.root.join(group.to_string());
                let disk = || MemoryDisk::new(group, directory);
                Ok(MemoryStateMachine::open(self.memory.entry(group).or_insert_with(disk)))
            }
            StateKind::Sqlite(options) => {
                let directory = self.directory().join(group.to_string());
                Ok(SqliteStateMachine::open_in_format(
                    &directory,
                    group,
                    options.clone(),
                    StateFormat::SortedRuns,
                )?)
            }
        }
    }

    /// Returns the directory of a group's state, if states are files.
    pub(crate) fn directory_of(&self, group: GroupId) -> Option<PathBuf> {
        matches!(self.kind, StateKind::Sqlite(_)).then(|| self.directory().join(group.to_string()))
    }

    /// The process is about to die. It still closes its files in order, as no killed process would;
    /// so its successor goes on with a copy of what there is now.
    pub(crate) fn process_dies(&mut self, how: Crash) {
        if matches!(self.kind, StateKind::Memory) {
            return;
        }
        let from = self.directory();
        self.copy += 1;
        let to = self.directory();
        match how {
            Crash::Killed => files::copy_after_kill(&from, &to),
            Crash::PowerFailed => files::copy_after_power_failure(&from, &to),
        }
        files::watch(&to);
        files::set_volume(&to, self.volume.clone());
    }

    /// Copies the files of states beside them; answers where to. The process must have ended.
    pub(crate) fn copy_files(&self) -> PathBuf {
        let to = self.root.join(format!("old-{}", self.copy));
        files::copy_after_kill(&self.directory(), &to);
        to
    }

    /// Gives the next process the files of such a copy.
    pub(crate) fn set_files_back(&mut self, copy: &Path) {
        self.copy += 1;
        files::copy_after_kill(copy, &self.directory());
        files::watch(&self.directory());
    }

    /// Lets the power fail after so many more changes of files; `None` calls it off.
    pub(crate) fn set_power_failure(&self, after: Option<u64>) {
        files::set_power_failure(&self.directory(), after);
    }

    /// Lets a sync of files fail after so many more; `None` calls it off.
    pub(crate) fn set_sync_failure(&self, after: Option<u64>) {
        files::set_sync_failure(&self.directory(), after);
    }

    /// Makes every read of the running process fail, or work again.
    pub(crate) fn set_unreadable(&self, is_unreadable: bool) {
        files::set_unreadable(&self.directory(), is_unreadable);
    }

    pub(crate) fn set_volume(&mut self, volume: Option<Arc<Volume>>) {
        files::set_volume(&self.directory(), volume.clone());
        self.volume = volume;
    }

    /// Whether one has failed under the running process.
    pub(crate) fn sync_has_failed(&self) -> bool {
        files::sync_has_failed(&self.directory())
    }

    /// Whether the power has failed under the running process.
    pub(crate) fn power_has_failed(&self) -> bool {
        files::has_failed(&self.directory())
    }

    fn directory(&self) -> PathBuf {
        self.root.join(format!("copy-{}", self.copy))
    }
}
