//! Fencing of resizes: a shard that has obeyed a coordinator obeys no earlier one.

use aspen_core::{Command, LoadId, LoadStep, ProposalBatch, Reply, Revision, codec};
use parking_lot::Mutex;

use crate::check::Violation;

/// The highest number of a coordinator that a replica has obeyed since it was opened, and the
/// revision of the first such step.
#[derive(Default)]
pub(crate) struct ObeyedCoordinator(Mutex<(u64, Revision)>);

impl ObeyedCoordinator {
    /// Checks an entry with its replies.
    pub(crate) fn applied(&self, batch: &[u8], replies: &[Reply]) -> Result<(), Violation> {
        let is_obeyed = |reply: &Reply| matches!(reply, Reply::Loaded { .. });
        if !replies.iter().any(is_obeyed) {
            return Ok(());
        }
        // Extended proposals may follow; their replies come last.
        let (batch, _): (ProposalBatch, _) = codec::decode_prefix(batch).expect("it was applied");
        let mut obeyed = self.0.lock();
        for (proposal, reply) in batch.proposals.iter().zip(replies) {
            let Reply::Loaded { revision, .. } = *reply else { continue };
            let Some(number) = coordinator(&proposal.command) else { continue };
            let (highest, since) = *obeyed;
            if number > highest {
                *obeyed = (number, revision);
            }
            // A retry gets the reply that its session has stored, with an earlier revision.
            if number < highest && revision > since {
                let detail = format!("a step of number {number} was obeyed after {highest}");
                return Err(Violation::new("a replaced coordinator changes nothing", detail));
            }
        }
        Ok(())
    }
}

/// The number in a step that needs its coordinator's mark. A late step that sets a mark on an open
/// shard is void, and the shard's leader takes it back.
fn coordinator(command: &Command) -> Option<u64> {
    match command {
        Command::Load(
            LoadStep::Add { load, .. }
            | LoadStep::Advance { load, .. }
            | LoadStep::EndLeases { load, .. },
        ) => LoadId::resize_number(load.mark()),
        _ => None,
    }
}
