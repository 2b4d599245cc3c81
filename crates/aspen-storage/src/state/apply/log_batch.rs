//! The encoding of a log entry's proposals.
//!
//! The bytes are those of a [`ProposalBatch`] without its internal commands. If there are any, they
//! follow as a *trailer*, and are applied after the others.

use aspen_core::codec::bounded::bounded_by;
use aspen_core::codec::{self, CodecError};
use aspen_core::{
    BATCH_PROPOSALS_MAX, Command, InternalCommand, Proposal, ProposalBatch, SessionStamp,
};
use bytes::Bytes;
use serde::{Deserialize, Serialize};

bounded_by!(proposals_bound, BATCH_PROPOSALS_MAX);

#[derive(Serialize, Deserialize)]
struct Trailer(#[serde(with = "proposals_bound")] Vec<TrailerItem>);

type TrailerItem = (Option<SessionStamp>, Box<InternalCommand>);

/// The parts of an entry, in the order in which they are applied.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum EntrySection {
    /// The commands that clients can send.
    Ordinary,
    /// The internal commands, except for disputes.
    Internal,
    /// Replicas look for a dispute only at the very end of an entry.
    Dispute,
}

impl EntrySection {
    /// Returns the section of a proposal.
    pub fn of(proposal: &Proposal) -> Self {
        match proposal.command.internal() {
            None => Self::Ordinary,
            Some(InternalCommand::Dispute { .. }) => Self::Dispute,
            Some(_) => Self::Internal,
        }
    }
}

/// Encodes a batch. Its proposals will be applied and answered by [`EntrySection`], and within each
/// in their given order.
///
/// # Errors
/// If it exceeds a limit.
pub fn encode(mut batch: ProposalBatch) -> Result<Bytes, CodecError> {
    batch.proposals.sort_by_key(EntrySection::of);
    let end = batch.proposals.partition_point(|it| EntrySection::of(it) == EntrySection::Ordinary);
    let item = |Proposal { session, command }| match command {
        Command::Internal(command) => Some((session, command)),
        _ => None,
    };
    let trailer = Trailer(batch.proposals.drain(end..).filter_map(item).collect());
    if trailer.0.is_empty() { codec::encode(&batch) } else { codec::encode(&(batch, trailer)) }
}

/// Decodes a batch, with its proposals in the order in which they are applied.
///
/// # Errors
/// If it is malformed, or contains a command of a later release.
pub fn decode(bytes: &[u8]) -> Result<ProposalBatch, CodecError> {
    let (mut batch, rest): (ProposalBatch, _) = codec::decode_prefix(bytes)?;
    if !rest.is_empty() {
        let Trailer(items) = codec::decode(rest)?;
        let proposal =
            |(session, command)| Proposal { session, command: Command::Internal(command) };
        batch.proposals.extend(items.into_iter().map(proposal));
    }
    Ok(batch)
}

/// Returns whether the dispute is open, if an encoded batch ends with [`InternalCommand::Dispute`].
pub fn dispute_in(bytes: &[u8]) -> Option<bool> {
    // This runs for every entry, so only one that ends with the command's bytes is decoded.
    let [.., 2, 0 | 1] = bytes else { return None };
    match decode(bytes).ok()?.proposals.last()?.command.internal()? {
        InternalCommand::Dispute { is_open } => Some(*is_open),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, clippy::panic)]
    use aspen_core::{ClientId, Revision};

    use super::*;

    fn batch(proposals: &[&Proposal]) -> ProposalBatch {
        ProposalBatch { time_ms: 7, proposals: proposals.iter().copied().cloned().collect() }
    }

    #[test]
    fn the_bytes_and_the_order_are_pinned() {
        let command = Command::Compact { horizon: Revision::new(5) };
        let compact = Proposal { session: None, command };
        let plain = [7, 1, 0, 2, 5];
        assert_eq!(encode(batch(&[&compact])).unwrap(), plain[..]);
        assert_eq!(decode(&plain).unwrap(), batch(&[&compact]));

        let stamp = SessionStamp { client: ClientId::new([9; 16]), sequence: 3, settled_below: 4 };
        let barrier = Proposal { session: Some(stamp), command: InternalCommand::Barrier.into() };
        let digest = InternalCommand::Digest { round: 6 }.into();
        let dispute = InternalCommand::Dispute { is_open: true }.into();
        let trailer = [&[3, 0, 1, 6, 1][..], &[9; 16], &[3, 4, 0, 0, 2, 1]].concat();
        let bytes = encode(batch(&[&dispute, &digest, &compact, &barrier])).unwrap();
        assert_eq!(bytes, [&plain[..], &trailer].concat());
        assert_eq!(decode(&bytes).unwrap(), batch(&[&compact, &digest, &barrier, &dispute]));
    }

    #[test]
    fn a_dispute_is_found_and_similar_bytes_are_not_taken_for_one() {
        for is_open in [false, true] {
            let bytes = encode(batch(&[&InternalCommand::Dispute { is_open }.into()])).unwrap();
            assert_eq!(dispute_in(&bytes), Some(is_open));
        }
        let plain = ProposalBatch { time_ms: 2, proposals: Vec::new() };
        assert_eq!(dispute_in(&codec::encode(&plain).unwrap()), None);
    }

    /// Skipping a command would make the replica diverge from the others.
    #[test]
    fn a_command_that_a_version_does_not_know_fails_to_decode() {
        decode(&[7, 0, 1, 0, 200]).unwrap_err();
        codec::decode::<ProposalBatch>(&[7, 0, 1, 0, 0]).unwrap_err();
    }
}
