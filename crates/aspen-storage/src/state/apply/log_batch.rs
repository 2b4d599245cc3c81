//! The payload of a log entry, with its extended commands.

use aspen_core::codec::bounded::bounded_by;
use aspen_core::codec::{self, CodecError};
use aspen_core::{BATCH_PROPOSALS_MAX, ProposalBatch};
use bytes::Bytes;
use serde::{Deserialize, Serialize};

use super::{ExtendedCommand, ExtendedProposal};

bounded_by!(proposals_bound, BATCH_PROPOSALS_MAX);

/// A [`ProposalBatch`], followed by the extended proposals if there are any.
///
/// Without them the bytes are those of the batch alone, which every release reads.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct LogBatch {
    pub(crate) batch: ProposalBatch,
    pub(crate) extended: Trailer,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Trailer(#[serde(with = "proposals_bound")] pub(crate) Vec<ExtendedProposal>);

impl LogBatch {
    /// Creates a payload. The `extended` proposals are applied and answered after the others.
    pub fn new(batch: ProposalBatch, extended: Vec<ExtendedProposal>) -> Self {
        Self { batch, extended: Trailer(extended) }
    }

    /// Returns the leader's wall clock when it proposed the entry, in Unix milliseconds.
    pub fn time_ms(&self) -> u64 {
        self.batch.time_ms
    }

    /// Returns the extended proposals.
    pub fn extended(&self) -> &[ExtendedProposal] {
        &self.extended.0
    }

    /// Returns whether the dispute is open, if an encoded payload ends with
    /// [`ExtendedCommand::Dispute`].
    pub fn dispute_in(bytes: &[u8]) -> Option<bool> {
        // This runs for every entry, so only one that ends with the command's bytes is decoded.
        let [.., 2, 0 | 1] = bytes else { return None };
        match Self::decode(bytes).ok()?.extended().last()?.command {
            ExtendedCommand::Dispute { is_open } => Some(is_open),
            _ => None,
        }
    }

    /// Encodes the payload.
    ///
    /// # Errors
    /// If it exceeds a limit.
    pub fn encode(&self) -> Result<Bytes, CodecError> {
        if self.extended.0.is_empty() {
            return codec::encode(&self.batch);
        }
        codec::encode(&(&self.batch, &self.extended))
    }

    /// Decodes a payload.
    ///
    /// # Errors
    /// If it is malformed, or contains a command of a later release.
    pub fn decode(bytes: &[u8]) -> Result<Self, CodecError> {
        let (batch, rest) = codec::decode_prefix(bytes)?;
        let extended = if rest.is_empty() { Trailer::default() } else { codec::decode(rest)? };
        Ok(Self { batch, extended })
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, clippy::panic)]
    use super::*;

    #[test]
    fn the_bytes_are_pinned_and_unchanged_without_extended_commands() {
        let batch = ProposalBatch { time_ms: 7, proposals: Vec::new() };
        let plain = LogBatch::new(batch.clone(), Vec::new());
        assert_eq!(plain.encode().unwrap(), codec::encode(&batch).unwrap());
        assert_eq!(LogBatch::decode(&[7, 0]).unwrap(), plain);

        let barrier = ExtendedProposal { session: None, command: ExtendedCommand::Barrier };
        let extended = LogBatch::new(batch, vec![barrier]);
        assert_eq!(extended.encode().unwrap(), [7, 0, 1, 0, 0][..]);
        assert_eq!(LogBatch::decode(&[7, 0, 1, 0, 0]).unwrap(), extended);
    }

    #[test]
    fn a_dispute_is_found_and_similar_bytes_are_not_taken_for_one() {
        for is_open in [false, true] {
            let command = ExtendedCommand::Dispute { is_open };
            let extended = vec![ExtendedProposal { session: None, command }];
            let bytes = LogBatch::new(ProposalBatch::default(), extended).encode().unwrap();
            assert_eq!(LogBatch::dispute_in(&bytes), Some(is_open));
        }
        let plain = ProposalBatch { time_ms: 2, proposals: Vec::new() };
        assert_eq!(LogBatch::dispute_in(&codec::encode(&plain).unwrap()), None);
    }

    /// Skipping a command would make the replica diverge from the others.
    #[test]
    fn a_command_that_a_version_does_not_know_fails_to_decode() {
        LogBatch::decode(&[7, 0, 1, 0, 200]).unwrap_err();
        codec::decode::<ProposalBatch>(&[7, 0, 1, 0, 0]).unwrap_err();
    }
}
