//! Proposals that wait for a log entry, and the bytes that they add to it.

use aspen_core::runtime::memory::Permit;
use aspen_core::runtime::trace::Timeline;
use aspen_core::runtime::{self, Instant};
use aspen_core::{Command, CommitStep, Proposal, Transaction, codec};
use tokio::sync::oneshot;

use crate::writes::proposer::WriteResults;

/// What a proposal adds to its batch beside its keys and values.
const PROPOSAL_OVERHEAD_BYTES: usize = 64;

/// What a step of a transaction over several shards adds to its batch beside its part: its id and
/// every shard that there can be.
const COMMIT_STEP_BYTES: usize = 1024;

/// What a lease that is to end adds to its batch.
const EXPIRING_LEASE_BYTES: usize = 18;

/// The proposals of one call.
pub(crate) struct WaitingProposals {
    pub(crate) proposals: Vec<Proposal>,
    pub(crate) len_bytes: usize,
    pub(crate) answer: oneshot::Sender<WriteResults>,
    pub(crate) permit: Permit,
    pub(crate) timeline: Option<Timeline>,
    pub(crate) queued_at: Instant,
}

impl WaitingProposals {
    pub(crate) fn new(
        proposals: Vec<Proposal>,
        answer: oneshot::Sender<WriteResults>,
        permit: Permit,
    ) -> Self {
        let len_bytes = proposals.iter().map(proposal_len_bytes).sum();
        let timeline = Timeline::current();
        Self { proposals, len_bytes, answer, permit, timeline, queued_at: runtime::now() }
    }

    /// Returns the number of proposals.
    pub(crate) fn count(&self) -> usize {
        self.proposals.len()
    }

    /// Whether they may be deferred: they finish committed transactions, and may forget others.
    pub(crate) fn is_deferrable(&self) -> bool {
        let mut others = self
            .proposals
            .iter()
            .map(|it| &it.command)
            .filter(|command| !matches!(command, Command::Commit(CommitStep::Forget { .. })));
        let is_patient = |it: &Command| matches!(it, Command::Commit(step) if step.is_patient());
        others.next().is_some_and(is_patient) && others.all(is_patient)
    }
}

/// The bytes that a proposal adds to its batch.
pub(crate) fn proposal_len_bytes(proposal: &Proposal) -> usize {
    PROPOSAL_OVERHEAD_BYTES
        + match &proposal.command {
            Command::Transaction(transaction) => transaction.len_bytes(),
            Command::Commit(CommitStep::Finish { .. } | CommitStep::Forget { .. }) => 0,
            Command::Commit(step) => {
                COMMIT_STEP_BYTES + step.transaction().map_or(0, Transaction::len_bytes)
            }
            Command::Load(step) => step.len_bytes() + step.len() * PROPOSAL_OVERHEAD_BYTES,
            Command::ExpireLeases { leases } => leases.len() * EXPIRING_LEASE_BYTES,
            Command::Internal(command) => codec::encoded_len(command).unwrap_or_default(),
            Command::OpenSession { .. }
            | Command::Compact { .. }
            | Command::GrantLease { .. }
            | Command::RevokeLease { .. }
            | Command::PinRevision { .. } => 0,
        }
}
