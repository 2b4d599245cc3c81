//! States of groups that the node gives up for good.
//!
//! A state is moved aside, then the log forgets the group, then the state is deleted. So wherever a
//! crash interrupts that, the next start can tell that the group is to go.

use std::fs::{self, File};
use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};

use aspen_core::GroupId;

/// The states that were moved aside, in a directory of their own.
#[derive(Clone, Debug)]
pub(crate) struct RemovedGroups {
    node: PathBuf,
}

impl RemovedGroups {
    /// Those of a node's directory.
    pub(crate) fn new(node: &Path) -> Self {
        Self { node: node.to_owned() }
    }

    /// Moves a group's state aside, durably.
    pub(crate) fn add(&self, group: GroupId) -> io::Result<()> {
        fs::create_dir_all(self.path())?;
        let (state, aside) = (self.state(group), self.aside(group));
        if state.exists() {
            // An earlier state of a group that has come back may be left there.
            delete(&aside)?;
            fs::rename(state, aside)?;
        } else {
            fs::create_dir_all(aside)?;
        }
        File::open(self.path())?.sync_all()?;
        File::open(&self.node)?.sync_all()
    }

    /// Whether the log may not have forgotten a group that is to go. One that has a state has come
    /// back.
    pub(crate) fn has(&self, group: GroupId) -> bool {
        self.aside(group).exists() && !self.state(group).exists()
    }

    /// Deletes what is left of a group, which the log has forgotten.
    pub(crate) fn delete(&self, group: GroupId) -> io::Result<()> {
        delete(&self.aside(group))
    }

    /// Deletes what is left of all of them.
    pub(crate) fn clear(&self) -> io::Result<()> {
        delete(&self.path())
    }

    fn path(&self) -> PathBuf {
        self.node.join("removed")
    }

    fn aside(&self, group: GroupId) -> PathBuf {
        self.path().join(group.to_string())
    }

    fn state(&self, group: GroupId) -> PathBuf {
        self.node.join(group.to_string())
    }
}

fn delete(path: &Path) -> io::Result<()> {
    match fs::remove_dir_all(path) {
        Err(error) if error.kind() != ErrorKind::NotFound => Err(error),
        _ => Ok(()),
    }
}
