//! Replica of a stopped node: how it was left, and its separation from lost voters.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::sync::Arc;

use aspen_core::{
    Command, GroupId, InternalCommand, LogIndex, NodeId, NodeRecord, Proposal, Reply, Term,
};
use aspen_storage::state::apply::log_batch;
use aspen_storage::{AppliedState, GroupLog, StateMachine};
use futures_util::future::BoxFuture;
use futures_util::stream::{Stream, TryStreamExt};
use openraft::storage::{RaftLogReader, RaftLogStorage};

use crate::adapter::log::LogAdapter;
use crate::adapter::state_machine::to_entry;
use crate::adapter::types::{LeaderId, LogId, Member, Membership, Payload, RaftEntry, Vote};
use crate::adapter::wire::{self, Malformed};
use crate::error::OpenError;
use crate::writes::proposer::encode_batch;

/// How a replica was left.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ReplicaStatus {
    /// Term and index of the last entry that it has; `None` when it never had any.
    pub last_log: Option<(Term, LogIndex)>,
    /// When the last entry with proposals was proposed, of those that the state lacks; in Unix
    /// milliseconds.
    pub last_write_ms: Option<u64>,
    /// The leader of the last term that it knows, which may be this node; `None` when that term had
    /// no leader, as far as it knows.
    pub leader: Option<NodeId>,
    /// The voters by its newest membership, committed or not.
    pub voters: BTreeSet<NodeId>,
}

/// One group's replica, whose node does not run. Nothing else may use its log.
#[derive(Clone)]
pub struct ClosedReplica {
    group: GroupId,
    log: Arc<dyn GroupLog>,
    applied: AppliedState,
}

impl ClosedReplica {
    /// A replica with its log, and how far its state has come.
    pub fn new(group: GroupId, log: Arc<dyn GroupLog>, applied: AppliedState) -> Self {
        Self { group, log, applied }
    }

    /// Reads how it was left.
    ///
    /// # Errors
    /// When log and state cannot be read, or contradict each other.
    pub fn status(&self) -> BoxFuture<'_, Result<ReplicaStatus, OpenError>> {
        Box::pin(async { self.read_status().await.map_err(|error| self.failed(&error)) })
    }

    /// Applies every entry that the log has after the replica's state to `state`, which is a copy
    /// of that, whether the entry is known to be committed or not.
    ///
    /// # Errors
    /// As [`ClosedReplica::status`], and those of `state`.
    pub fn apply_to<'a>(
        &'a self,
        state: &'a dyn StateMachine,
    ) -> BoxFuture<'a, Result<(), OpenError>> {
        Box::pin(async { self.apply_all(state).await.map_err(|error| self.failed(&error)) })
    }

    /// Makes this node the only voter, durably, without asking the others, and then lets it run
    /// `commands`. When the replica is opened again, it elects itself and applies everything that
    /// its log holds, entries included that it does not know to be committed: any of them may have
    /// been acknowledged.
    ///
    /// The other voters may do the same or go on without this one, so neither side may ever hear
    /// from the other again. A call that was interrupted can be repeated.
    ///
    /// # Errors
    /// As [`ClosedReplica::status`], and those of a write to the log.
    pub fn separate(
        &self,
        own: NodeRecord,
        commands: Vec<Command>,
    ) -> BoxFuture<'_, Result<(), OpenError>> {
        Box::pin(async { self.append(own, commands).await.map_err(|error| self.failed(&error)) })
    }

    /// Appends `commands` to the log as one entry and applies it; returns their replies. The
    /// replica must be [separated](Self::separate), and `state` its own with the whole log applied.
    ///
    /// # Errors
    /// As [`ClosedReplica::separate`], and those of `state`.
    pub fn run<'a>(
        &'a self,
        state: &'a dyn StateMachine,
        commands: Vec<Command>,
    ) -> BoxFuture<'a, Result<Vec<Reply>, OpenError>> {
        Box::pin(async { self.commit(state, commands).await.map_err(|error| self.failed(&error)) })
    }

    async fn commit(
        &self,
        state: &dyn StateMachine,
        commands: Vec<Command>,
    ) -> io::Result<Vec<Reply>> {
        if commands.iter().any(|command| command.tagged_ttl().is_some()) {
            let start = InternalCommand::StartTtlClock.into();
            let batch = encode_batch(vec![start]).map_err(io::Error::other)?;
            self.commit_entry(state, Payload::Normal(batch)).await?;
        }
        let Some(payload) = batch_of(commands)? else { return Ok(Vec::new()) };
        self.commit_entry(state, payload).await
    }

    async fn commit_entry(
        &self,
        state: &dyn StateMachine,
        payload: Payload,
    ) -> io::Result<Vec<Reply>> {
        let last = self.entries().get_log_state().await?.last_log_id;
        let last = last
            .ok_or_else(|| io::Error::other("the replica has not been separated from its group"))?;
        let entry = RaftEntry { log_id: LogId { index: last.index + 1, ..last }, payload };
        self.log.append(vec![wire::to_record(&entry)?]).await?;
        Ok(state.apply(vec![to_entry(entry)?]).await?.concat())
    }

    async fn read_status(&self) -> io::Result<ReplicaStatus> {
        let last = self.entries().get_log_state().await?.last_log_id;
        let last = self.applied_after(last)?.or(last);
        let vote = self.entries().read_vote().await?;
        let membership = wire::stored_membership(self.applied.membership.as_ref())?;
        let mut status = ReplicaStatus {
            last_log: last.map(|id| (Term::new(id.leader_id.term), LogIndex::new(id.index))),
            last_write_ms: None,
            leader: vote.filter(|vote| vote.committed).map(|it| NodeId::new(it.leader_id.node_id)),
            voters: membership.voter_ids().map(NodeId::new).collect(),
        };
        let mut entries = self.entries();
        let mut missing = self.missing_in_state(&mut entries).await?;
        while let Some(entry) = missing.try_next().await? {
            match &entry.payload {
                Payload::Blank => {}
                Payload::Normal(batch) => {
                    let batch = log_batch::decode(&batch.bytes).map_err(Malformed::from)?;
                    status.last_write_ms = status.last_write_ms.max(Some(batch.time_ms));
                }
                Payload::Membership(membership) => {
                    status.voters = membership.voter_ids().map(NodeId::new).collect();
                }
            }
        }
        Ok(status)
    }

    async fn apply_all(&self, state: &dyn StateMachine) -> io::Result<()> {
        let mut entries = self.entries();
        let mut missing = self.missing_in_state(&mut entries).await?;
        while let Some(entry) = missing.try_next().await? {
            state.apply(vec![to_entry(entry)?]).await?;
        }
        Ok(())
    }

    async fn append(&self, own: NodeRecord, commands: Vec<Command>) -> io::Result<()> {
        let mut last = self.entries().get_log_state().await?.last_log_id;
        if let Some(applied) = self.applied_after(last)? {
            // A snapshot was installed, and what it replaced is still in the log.
            self.entries().purge(applied).await?;
            last = Some(applied);
        }
        let voted = self.entries().read_vote().await?.map_or(0, |vote| vote.leader_id.term);
        let term = last.map_or(0, |last| last.leader_id.term).max(voted) + 1;
        let leader_id = LeaderId { term, node_id: own.id.get() };
        // First, since a replica must not have entries of a term in which it could still vote.
        self.entries().save_vote(&Vote { leader_id, committed: false }).await?;
        let payloads = [membership_of(own)?].into_iter().chain(batch_of(commands)?);
        let next = last.map_or(0, |last| last.index + 1);
        let entries = (next..).zip(payloads).map(|(index, payload)| {
            wire::to_record(&RaftEntry { log_id: LogId { leader_id, index }, payload })
        });
        Ok(self.log.append(entries.collect::<Result<_, _>>()?).await?)
    }

    fn entries(&self) -> LogAdapter {
        LogAdapter::new(self.log.clone(), 0)
    }

    /// The state's position, if it is beyond the last entry of the log.
    fn applied_after(&self, last: Option<LogId>) -> Result<Option<LogId>, Malformed> {
        let applied = self.applied.position.as_ref().map(wire::from_position).transpose()?;
        Ok(applied.filter(|applied| last.is_none_or(|last| last.index < applied.index)))
    }

    /// The entries that the log has after the state's position.
    async fn missing_in_state<'a>(
        &self,
        entries: &'a mut LogAdapter,
    ) -> io::Result<impl Stream<Item = io::Result<RaftEntry>> + Unpin + use<'a>> {
        let applied = self.applied.position.as_ref().map(|position| position.index);
        let purged = self.log.state().purged.map(|(index, _)| index);
        if purged > applied {
            return Err(io::Error::other("its state is missing or older than its log"));
        }
        let first = applied.map_or(0, |index| index.get() + 1);
        Ok(Box::pin(entries.entries_stream(first..).await))
    }

    fn failed(&self, error: &io::Error) -> OpenError {
        OpenError::Storage { group: self.group, detail: error.to_string() }
    }
}

/// A membership with one voter.
fn membership_of(own: NodeRecord) -> io::Result<Payload> {
    let id = own.id.get();
    let members = BTreeMap::from([(id, Member(own))]);
    let membership = Membership::new(vec![[id].into()], members);
    membership.map(Payload::Membership).map_err(io::Error::other)
}

/// One batch of the store's own commands; none without any.
fn batch_of(commands: Vec<Command>) -> io::Result<Option<Payload>> {
    if commands.is_empty() {
        return Ok(None);
    }
    let proposals = commands.into_iter().map(|command| Proposal { session: None, command });
    Ok(Some(Payload::Normal(encode_batch(proposals.collect()).map_err(io::Error::other)?)))
}
