//! Requests for [turns](crate::turn), and for the keys that transactions contend for.

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use super::{BatchClass, Request, RequestId, RequestSpec};
use crate::turn::{Claim, Grant};
use crate::{GroupId, KeyRange, Rights, TransactionId};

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

impl Request for TakeTurn {
    type Response = Option<Grant>;
    const SPEC: RequestSpec = RequestSpec {
        id: RequestId(23),
        label: "take_turn",
        rights: Rights::Write,
        batch: BatchClass::Alone,
        capability: None,
    };

    fn leader_of(&self) -> Option<GroupId> {
        Some(self.group)
    }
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

impl Request for ProtectReads {
    type Response = ();
    const SPEC: RequestSpec = RequestSpec {
        id: RequestId(24),
        label: "protect_reads",
        rights: Rights::Write,
        batch: BatchClass::Write,
        capability: None,
    };

    fn leader_of(&self) -> Option<GroupId> {
        Some(self.group)
    }
}

/// Ends one of the caller's claims: its turn or its place in the queue, and its protection.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct EndClaim {
    /// The shard.
    pub group: GroupId,
    /// The claim.
    pub id: TransactionId,
}

impl Request for EndClaim {
    type Response = ();
    const SPEC: RequestSpec = RequestSpec {
        id: RequestId(25),
        label: "end_claim",
        rights: Rights::Write,
        batch: BatchClass::Local,
        capability: None,
    };

    fn leader_of(&self) -> Option<GroupId> {
        Some(self.group)
    }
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

impl Request for GetContendedKeys {
    type Response = Vec<ContendedKey>;
    const SPEC: RequestSpec = RequestSpec {
        id: RequestId(26),
        label: "get_contended_keys",
        rights: Rights::Read,
        batch: BatchClass::Alone,
        capability: None,
    };

    fn leader_of(&self) -> Option<GroupId> {
        None
    }
}
