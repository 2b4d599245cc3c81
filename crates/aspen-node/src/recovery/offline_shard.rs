//! A shard of a node under recovery, which takes commands without a running group.

use std::sync::Arc;

use aspen_core::{Command, GroupId, LoadId, LoadStep, Reply, Revision};
use aspen_raft::{ClosedReplica, OpenError};
use aspen_storage::{RedbLogStore, StateError, StateMachine, StateOptions};

use super::generations::RECOVERY_LOAD;
use super::state_copy::open_applied;
use crate::StartError;
use crate::data_dir::DataDir;
use crate::start::storage::options;

/// A separated replica with its whole log applied.
pub(super) struct OfflineShard {
    pub(super) group: GroupId,
    pub(super) state: Arc<dyn StateMachine>,
    replica: ClosedReplica,
}

impl OfflineShard {
    /// Opens one of `count` shards that share the memory.
    pub(super) async fn open(
        (dir, log): (&DataDir, &RedbLogStore),
        group: GroupId,
        count: usize,
    ) -> Result<Self, StartError> {
        let options = options(group, StateOptions::default().head_bytes_max, count);
        let state = open_applied(&dir.group_dir(group), log, group, options).await?;
        let replica = ClosedReplica::new(group, log.group(group), state.applied());
        Ok(Self { group, state, replica })
    }

    /// Runs steps as one log entry, so that a crash leaves all of them or none.
    pub(super) async fn load(&self, steps: Vec<LoadStep>) -> Result<(), StartError> {
        let commands = steps.into_iter().map(Command::Load).collect();
        for reply in self.replica.run(&*self.state, commands).await? {
            if let Reply::Rejected(rejection) = reply {
                let (group, detail) = (self.group, rejection.to_string());
                return Err(OpenError::Storage { group, detail }.into());
            }
        }
        Ok(())
    }

    /// Moves the shard to a revision, compacts its history and opens it. A shard that is being
    /// restored stays closed, so that the restore can be finished.
    pub(super) async fn jump_to(&self, revision: Revision) -> Result<(), StartError> {
        let leases = self.state.leases().await.map_err(self.failed())?;
        let mut marks = leases.iter().map(|(lease, _)| *lease).filter(|it| LoadId::is_mark(*it));
        let steps = match marks.find(|mark| LoadId::resize_number(*mark).is_none()) {
            Some(restore) => vec![LoadStep::Advance { load: LoadId::new(restore.get()), revision }],
            None => {
                let load = RECOVERY_LOAD;
                vec![LoadStep::Close { load }, LoadStep::Open { load, revision }]
            }
        };
        self.load(steps).await
    }

    pub(super) async fn close(self) -> Result<(), StartError> {
        self.state.close().await.map_err(self.failed())
    }

    pub(super) fn failed(&self) -> impl Fn(StateError) -> StartError + use<> {
        let group = self.group;
        move |error| StartError::State { group, error }
    }
}
