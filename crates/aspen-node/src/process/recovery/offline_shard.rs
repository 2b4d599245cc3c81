//! A shard of a node under recovery, which takes commands without a running group.

use std::sync::Arc;

use aspen_core::{Command, GroupId, LoadId, LoadStep, Rejection, Reply, Revision};
use aspen_raft::{ClosedReplica, OpenError};
use aspen_storage::{RedbLogStore, StateError, StateMachine, StateOptions};

use super::generations::RECOVERY_LOAD;
use super::state_copy::open_applied;
use crate::disk::data_dir::{DataDir, state_options};
use crate::process::error::StartError;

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
        let options = state_options(group, StateOptions::default().head_bytes_max, count);
        let state = open_applied(&dir.group_dir(group), log, group, options).await?;
        let replica = ClosedReplica::new(group, log.group(group), state.applied());
        Ok(Self { group, state, replica })
    }

    /// Runs steps as one log entry, so that a crash leaves all of them or none.
    pub(super) async fn load(&self, steps: Vec<LoadStep>) -> Result<(), StartError> {
        self.try_load(steps).await?.map_or(Ok(()), |rejection| Err(self.refused(&rejection)))
    }

    /// The same, but returns the first rejection.
    pub(super) async fn try_load(
        &self,
        steps: Vec<LoadStep>,
    ) -> Result<Option<Rejection>, StartError> {
        let commands = steps.into_iter().map(Command::Load).collect();
        let replies = self.replica.run(&*self.state, commands).await?;
        Ok(replies.into_iter().find_map(|reply| match reply {
            Reply::Rejected(rejection) => Some(rejection),
            _ => None,
        }))
    }

    pub(super) fn refused(&self, rejection: &Rejection) -> StartError {
        OpenError::Storage { group: self.group, detail: rejection.to_string() }.into()
    }

    /// Moves the shard to a revision, compacts its history and opens it. A shard that is being
    /// restored stays closed, so that the restore can be finished. Returns whether it is open.
    pub(super) async fn jump_to(&self, revision: Revision) -> Result<bool, StartError> {
        let leases = self.state.leases().all().await.map_err(self.failed())?;
        let mut marks = leases.iter().map(|(lease, _)| *lease).filter(|it| LoadId::is_mark(*it));
        let restore = marks.find(|mark| LoadId::resize_number(*mark).is_none());
        let steps = match restore {
            Some(restore) => vec![LoadStep::Advance { load: LoadId::new(restore.get()), revision }],
            None => {
                let load = RECOVERY_LOAD;
                vec![LoadStep::Close { load }, LoadStep::Open { load, revision }]
            }
        };
        self.load(steps).await?;
        Ok(restore.is_none())
    }

    pub(super) async fn close(self) -> Result<(), StartError> {
        self.state.close().await.map_err(self.failed())
    }

    pub(super) fn failed(&self) -> impl Fn(StateError) -> StartError + use<> {
        let group = self.group;
        move |error| StartError::State { group, error }
    }
}
