//! The node's part in commits that write no log entry in the shards that they only read.

use aspen_core::capability::Capability;
use aspen_core::request::RequestError;
use aspen_core::request::commit::ValidateNow;
use aspen_core::{
    Caller, ClientRequest, ClientResponse, Command, InvalidRequest, Proposal, ReadError, Reply,
    Validation, WriteError,
};
use aspen_raft::Group;
use aspen_storage::state::apply::{ExtendedCommand, ExtendedProposal};
use futures_util::future::{join, join_all};

use super::checks::BatchChecks;
use super::data;
use crate::core::Core;

/// Returns `None` if the shard cannot check the reads. The prepare that follows reports why.
pub(super) async fn validate_now(
    core: &Core,
    _: Caller,
    ValidateNow { group, reads }: ValidateNow,
) -> Result<Option<Validation>, RequestError> {
    if group.shard_id().is_none() {
        return Err(ReadError::from(InvalidRequest::new("group: expected a shard")).into());
    }
    let needed = Capability::UNLOGGED_READS;
    if !core.registry().enabled.contains(needed) {
        let detail = format!("`{needed}` is not enabled until the upgrade is finished");
        return Err(RequestError::not_enabled(detail));
    }
    let mut checks = BatchChecks::new(core);
    let checked = checks.check(0, ClientRequest::Validate { group, reads });
    let Ok(ClientRequest::Validate { reads, .. }) = checked else { return Ok(None) };
    let result = data::validate(core, group, |replica| replica.validate_now(reads)).await;
    let mut responses = [ClientResponse::Validate(result)];
    checks.recheck(&mut responses);
    match responses {
        [ClientResponse::Validate(Ok(validation))] => Ok(Some(validation)),
        [ClientResponse::Validate(Err(ReadError::NotLeader(hint)))] => Err(hint.into()),
        _ => Ok(None),
    }
}

/// Proposes clients' commands, and returns their results in order. The decide of a prepared
/// transaction is logged as an extended command, because older replicas would reject it.
pub(super) async fn propose(
    core: &Core,
    group: &Group,
    proposals: Vec<Proposal>,
) -> Vec<Result<Reply, WriteError>> {
    if proposals.iter().all(|proposal| extended(proposal).is_none()) {
        return group.propose(proposals).await;
    }
    let registry = core.registry();
    let (mut ordinary, mut decides, mut is_decide) = (Vec::new(), Vec::new(), Vec::new());
    for proposal in proposals {
        let decide = extended(&proposal);
        is_decide.push(decide.is_some());
        match decide {
            Some(decide) => decides.push(group.propose_extended(decide, &registry.enabled)),
            None => ordinary.push(proposal),
        }
    }
    let (ordinary, decides) = join(group.propose(ordinary), join_all(decides)).await;
    let (mut ordinary, mut decides) = (ordinary.into_iter(), decides.into_iter());
    let next = |is_decide| if is_decide { decides.next() } else { ordinary.next() };
    is_decide.into_iter().filter_map(next).collect()
}

fn extended(proposal: &Proposal) -> Option<ExtendedProposal> {
    let Command::Commit(step) = &proposal.command else { return None };
    let (id, coordinator, participants) = step.decides_prepared()?;
    let command = ExtendedCommand::DecidePrepared { id, coordinator, participants };
    Some(ExtendedProposal { session: proposal.session, command })
}
