//! Requests for [turns](crate::turn), and for the keys that transactions contend for.

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use crate::turn::Claim;
use crate::{GroupId, KeyRange, TransactionId};

/// How long a node lets [`TakeTurn`] wait, in milliseconds.
pub const TURN_POLL_MS: u64 = 1_000;

/// Joins a shard's queue and waits for a turn. The response is `None` if the turn has not come
/// within [`TURN_POLL_MS`]; repeat the request at once to keep the place in the queue.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct TakeTurn {
    /// The shard whose queue to join. It need not own the keys.
    pub group: GroupId,
    /// The transaction.
    pub claim: Claim,
}

/// Holds back other writes to what a transaction reads; see [`crate::turn::Turns::protect`]. The
/// response follows the writes that were already in flight.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ProtectReads {
    /// The shard.
    pub group: GroupId,
    /// The transaction's part in that shard.
    pub claim: Claim,
}

/// Ends one of the caller's claims: its turn or its place in the queue, and its protection.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct EndClaim {
    /// The shard.
    pub group: GroupId,
    /// The claim.
    pub id: TransactionId,
}

/// Lists the most contended keys of the cluster, the most contended first.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct GetContendedKeys {
    /// Only keys in this range are listed. The caller must be allowed to read it.
    pub range: KeyRange,
}

/// A key that transactions have contended for. The counts are estimates for the last minute.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ContendedKey {
    /// The key, or the start of a contended range.
    pub key: Bytes,
    /// The attempts that failed because the key had changed.
    pub conflicts: u64,
    /// The transactions that had to wait for their turn because of it.
    pub waits: u64,
}
