//! Planted bugs of more than a line, which a simulation's checks must find.

use std::time::Duration;

use aspen_core::{ProposalBatch, codec, runtime};
use openraft::errors::{ClientWriteError, RaftError};
use openraft::raft::ClientWriteResponse;

use crate::adapter::types::{EncodedBatch, TypeConfig};
use crate::replica::Replica;

type Written =
    Result<ClientWriteResponse<TypeConfig>, RaftError<TypeConfig, ClientWriteError<TypeConfig>>>;

/// How long the leader waits before it proposes a batch again.
const IMPATIENCE: Duration = Duration::from_millis(250);

/// Proposes a batch, and proposes it again when the answer takes long, without the session stamps
/// that would tell a retry from a new write. The first entry may be committed all the same.
pub(crate) async fn write_impatiently(replica: &Replica, batch: &EncodedBatch) -> Written {
    let first = replica.raft.client_write(batch.clone());
    match runtime::timeout(IMPATIENCE, first).await {
        Ok(written) => written,
        Err(_) => replica.raft.client_write(unstamped(batch)).await,
    }
}

fn unstamped(batch: &EncodedBatch) -> EncodedBatch {
    let decoded = codec::decode::<ProposalBatch>(&batch.bytes);
    let encoded = decoded.ok().and_then(|mut decoded| {
        decoded.proposals.iter_mut().for_each(|proposal| proposal.session = None);
        codec::encode(&decoded).ok()
    });
    encoded.map_or_else(|| batch.clone(), EncodedBatch::new)
}
