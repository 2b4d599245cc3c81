//! The payload of a log entry, with its extended commands.

use aspen_core::codec::bounded::bounded_by;
use aspen_core::codec::{self, CodecError};
use aspen_core::{BATCH_PROPOSALS_MAX, ProposalBatch};
use bytes::Bytes;
use serde::{Deserialize, Serialize};

use super::ExtendedProposal;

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
    use super::super::ExtendedCommand;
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

    /// Skipping a command would make the replica diverge from the others.
    #[test]
    fn a_command_that_a_version_does_not_know_fails_to_decode() {
        LogBatch::decode(&[7, 0, 1, 0, 200]).unwrap_err();
        codec::decode::<ProposalBatch>(&[7, 0, 1, 0, 0]).unwrap_err();
    }
}
