//! The node's durable state: one log for all groups, a state machine for each.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::Arc;

use aspen_core::{GroupId, runtime};
use aspen_raft::OpenError;
use aspen_storage::own_files::OpenedPath;
use aspen_storage::{GroupLog, RedbLogStore, StateError, StateMachine};
use async_trait::async_trait;
use parking_lot::Mutex;

use super::memory::NodeMemory;
use crate::compose::{GroupParts, GroupSource};
use crate::disk::data_dir::{DataDir, RemovedGroups, sibling_count};
use crate::process::error::StartError;
use crate::process::recovery::check;
use crate::replicas::integrity::NO_OTHER_REPLICA;

/// The log and the state machines, open.
pub(crate) struct Storage {
    path: PathBuf,
    /// The directory and the log.
    opened: [OpenedPath; 2],
    /// Makes a second call of `close` wait for the first.
    closing: tokio::sync::Mutex<()>,
    removed: RemovedGroups,
    memory: Arc<NodeMemory>,
    log: Arc<RedbLogStore>,
    states: Mutex<BTreeMap<GroupId, Arc<dyn StateMachine>>>,
    /// Why the states that failed to open are damaged.
    damaged: Mutex<BTreeMap<GroupId, String>>,
}

impl Storage {
    /// Opens or creates the log, the meta group's state, and those that the log has entries for;
    /// off the async workers, since they read the disk. A damaged state stays closed, and is an
    /// error only if there is no peer to rebuild it from.
    pub(crate) async fn open(dir: &DataDir, memory: Arc<NodeMemory>) -> Result<Self, StartError> {
        let allows_damage = dir.peers().iter().any(|peer| peer.id != dir.identity().node);
        let path = dir.log_file();
        let open = move || {
            let log = RedbLogStore::open_with_reserve(&path)?;
            Ok((log, OpenedPath::new(&path)?))
        };
        let (log, log_file) = runtime::spawn_blocking(open).await?.map_err(check::with_advice)?;
        let (path, removed) = (dir.path().to_owned(), dir.removed_groups());
        let (states, damaged) = Default::default();
        let (opened, closing) = ([dir.opened.clone(), log_file], Default::default());
        let storage = Self { opened, closing, path, removed, memory, log, states, damaged };
        match storage.open_held(dir, allows_damage).await {
            Ok(()) => Ok(storage),
            Err(error) => {
                storage.close().await;
                Err(error)
            }
        }
    }

    async fn open_held(&self, dir: &DataDir, allows_damage: bool) -> Result<(), StartError> {
        check::require_log(dir, &self.log)?;
        self.finish_removals().await?;
        let held = self.log.groups();
        let others = held.iter().copied().filter(|group| *group != GroupId::META);
        for group in [GroupId::META].into_iter().chain(others) {
            if !allows_damage && held.contains(&group) {
                let (dir, log) = (self.path.join(group.to_string()), self.log.group(group));
                crate::replicas::integrity::clear_passed_damage(dir, group, &*log).await;
            }
            match self.open_state(group, sibling_count(group, &held)).await? {
                Ok(state) => drop(self.states.lock().insert(group, state)),
                Err(StateError::Corrupt(_)) if allows_damage => {}
                Err(StateError::Corrupt(reason)) => {
                    let reason = format!("{reason}; {NO_OTHER_REPLICA}");
                    return Err(StartError::State { group, error: StateError::Corrupt(reason) });
                }
                Err(error) => return Err(StartError::State { group, error }),
            }
        }
        Ok(())
    }

    /// Removes the groups whose removal was interrupted.
    async fn finish_removals(&self) -> Result<(), StartError> {
        let (removed, held) = (self.removed.clone(), self.log.groups());
        let is_left = move |group: &GroupId| removed.has(*group);
        let left = move || held.into_iter().filter(is_left).collect::<Vec<_>>();
        for group in runtime::spawn_blocking(left).await? {
            self.log.forget(group).await?;
        }
        let removed = self.removed.clone();
        if let Err(error) = runtime::spawn_blocking(move || removed.clear()).await? {
            tracing::warn!(%error, "removed groups still use disk space");
        }
        Ok(())
    }

    /// Fails if the directory or the log was moved, removed or replaced.
    async fn check_directory(&self) -> std::io::Result<()> {
        let opened = self.opened.clone();
        runtime::spawn_blocking(move || opened.iter().try_for_each(OpenedPath::check)).await?
    }

    /// Describes an open file that was moved, removed or replaced, if there is one.
    pub(crate) async fn lost_file(&self) -> Option<std::io::Error> {
        let (opened, states) = (self.opened.clone(), self.states.lock().clone());
        let find = move || match opened.iter().try_for_each(OpenedPath::check) {
            Ok(()) => states
                .into_values()
                .find_map(|state| Some((state.integrity().check_files().err()?, Some(state)))),
            Err(error) => Some((error, None)),
        };
        let (error, state) = runtime::spawn_blocking(find).await.ok()??;
        // The node itself may have removed the group meanwhile.
        let is_open = |state| self.states.lock().values().any(|open| Arc::ptr_eq(open, &state));
        state.is_none_or(is_open).then_some(error)
    }

    async fn delete(&self, group: GroupId) -> std::io::Result<()> {
        self.check_directory().await?;
        let removed = self.removed.clone();
        runtime::spawn_blocking(move || removed.add(group)).await??;
        self.log.forget(group).await?;
        let removed = self.removed.clone();
        runtime::spawn_blocking(move || removed.delete(group)).await?
    }

    /// The log of all groups.
    pub(crate) fn log(&self) -> Arc<RedbLogStore> {
        self.log.clone()
    }

    /// Flushes and closes the files. A failure costs only time at the next start.
    pub(crate) async fn close(&self) {
        let _closing = self.closing.lock().await;
        let states = std::mem::take(&mut *self.states.lock());
        for (group, state) in states {
            close_state(group, &*state).await;
        }
        if let Err(error) = self.log.close().await {
            tracing::warn!(%error, "failed to close the log cleanly");
        }
    }

    async fn open_state(
        &self,
        group: GroupId,
        shards: usize,
    ) -> std::io::Result<Result<Arc<dyn StateMachine>, StateError>> {
        self.check_directory().await?;
        let memory = self.memory.clone();
        let dir = self.path.join(group.to_string());
        let open = move || memory.open(&dir, group, shards);
        let opened = match runtime::spawn_blocking(open).await? {
            Ok(state) => self.require_log_after(group, state).await,
            Err(error) => Err(error),
        };
        let mut damaged = self.damaged.lock();
        match &opened {
            Err(StateError::Corrupt(reason)) => damaged.insert(group, reason.clone()),
            _ => damaged.remove(&group),
        };
        Ok(opened)
    }

    /// A state that has lost its files or its last commits may be older than the start of the log.
    async fn require_log_after(
        &self,
        group: GroupId,
        state: Arc<dyn StateMachine>,
    ) -> Result<Arc<dyn StateMachine>, StateError> {
        let applied = state.applied().position.map(|position| position.index);
        // Asking for a group's log would add the group to it.
        let log = self.log.groups().contains(&group).then(|| self.log.group(group));
        let purged = log.and_then(|log| log.state().purged).map(|(index, _)| index);
        let Some(gap) = check::gap(purged, applied) else { return Ok(state) };
        close_state(group, &*state).await;
        Err(StateError::Corrupt(gap))
    }
}

#[async_trait]
impl GroupSource for Storage {
    async fn open(&self, group: GroupId, shards: usize) -> Result<GroupParts, OpenError> {
        let known = self.states.lock().get(&group).cloned();
        let state = match known {
            Some(state) => state,
            None => {
                let failed = |detail: String| OpenError::Storage { group, detail };
                let opened = self.open_state(group, shards).await;
                let opened = opened.map_err(|error| failed(error.to_string()))?;
                let state = opened.map_err(|error| failed(error.to_string()))?;
                self.states.lock().insert(group, state.clone());
                state
            }
        };
        Ok(GroupParts { group, log: self.log.group(group), state })
    }

    async fn close(&self, group: GroupId) {
        let state = self.states.lock().remove(&group);
        if let Some(state) = state {
            close_state(group, &*state).await;
        }
        let memory = self.memory.clone();
        if let Err(error) = runtime::spawn_blocking(move || memory.release(group)).await {
            tracing::warn!(%group, %error, "failed to reuse the memory of a closed group");
        }
    }

    fn entry_bytes_max(&self) -> Option<usize> {
        Some(self.memory.entry_bytes())
    }

    fn leases_max(&self) -> Option<usize> {
        self.memory.leases_max()
    }

    async fn remove(&self, group: GroupId) {
        GroupSource::close(self, group).await;
        match self.delete(group).await {
            Ok(()) => tracing::info!(%group, "the files of a group are removed"),
            Err(error) => {
                tracing::warn!(%group, %error, "a removed group uses disk space until a restart");
            }
        }
    }

    fn damage(&self, group: GroupId) -> Option<String> {
        self.damaged.lock().get(&group).cloned()
    }

    async fn files(&self, group: GroupId) -> Option<(Arc<dyn GroupLog>, PathBuf)> {
        self.check_directory().await.ok()?;
        Some((self.log.group(group), self.path.join(group.to_string())))
    }
}

async fn close_state(group: GroupId, state: &dyn StateMachine) {
    if let Err(error) = state.close().await {
        tracing::warn!(%group, %error, "failed to close the state cleanly");
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;
    use aspen_core::{NodeId, ShardId};
    use aspen_storage::LogOptions;
    use bytes::Bytes;

    /// Opens the storage of a node and both groups, each with a vote in its log.
    async fn open(dir: &DataDir, groups: [GroupId; 2]) -> Storage {
        let storage = Storage::open(dir, NodeMemory::new(0, 1 << 20)).await.unwrap();
        for group in groups {
            let parts = GroupSource::open(&storage, group, 2).await.unwrap();
            parts.log.save_vote(Bytes::from_static(b"vote")).await.unwrap();
        }
        storage
    }

    #[tokio::test]
    async fn a_group_that_is_removed_leaves_nothing_wherever_that_is_interrupted() {
        let path = tempfile::tempdir().unwrap();
        let dir = DataDir::open(path.path(), NodeId::new(1)).unwrap();
        let groups = [0, 1].map(|shard| GroupId::of_generation(1, ShardId::new(shard)).unwrap());
        let [gone, stays] = groups;
        let has_nothing_of_it = |storage: &Storage| {
            assert_eq!(storage.log.groups(), [stays]);
            assert!(dir.group_dir(stays).exists() && !dir.group_dir(gone).exists());
            assert!(!path.path().join("removed").join(gone.to_string()).exists());
        };
        let storage = open(&dir, groups).await;
        storage.remove(gone).await;
        has_nothing_of_it(&storage);
        storage.remove(gone).await;
        has_nothing_of_it(&storage);
        storage.close().await;

        for steps in 1..=2 {
            // It has come back, and begins empty.
            let storage = open(&dir, groups).await;
            storage.close().await;
            dir.removed_groups().add(gone).unwrap();
            if steps == 2 {
                let log = RedbLogStore::open(&dir.log_file(), LogOptions::default()).unwrap();
                log.forget(gone).await.unwrap();
                log.close().await.unwrap();
            }
            let storage = Storage::open(&dir, NodeMemory::new(0, 1 << 20)).await.unwrap();
            has_nothing_of_it(&storage);
            storage.close().await;
        }
    }

    /// What is left of its former self must not take the new one along.
    #[tokio::test]
    async fn a_group_that_has_come_back_stays() {
        let path = tempfile::tempdir().unwrap();
        let dir = DataDir::open(path.path(), NodeId::new(1)).unwrap();
        let groups = [0, 1].map(|shard| GroupId::shard(ShardId::new(shard)));
        dir.removed_groups().add(groups[0]).unwrap();
        let storage = open(&dir, groups).await;
        dir.removed_groups().add(groups[1]).unwrap();
        std::fs::create_dir_all(dir.group_dir(groups[1])).unwrap();
        storage.close().await;
        let storage = Storage::open(&dir, NodeMemory::new(0, 1 << 20)).await.unwrap();
        assert_eq!(storage.log.groups(), groups);
        storage.close().await;
    }
}
