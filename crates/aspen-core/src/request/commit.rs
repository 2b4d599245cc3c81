//! Requests for cross-shard commits. Nodes before version 0.1.4 do not support them.

use serde::{Deserialize, Serialize};

use super::{BatchClass, Request, RequestId, RequestSpec};
use crate::codec::bounded::bounded_by;
use crate::{GroupId, ReadConflict, Rights, TRANSACTION_OPERATIONS_MAX, TransactionId, Validation};

bounded_by!(reads_bound, TRANSACTION_OPERATIONS_MAX);

/// See [`crate::Participant::validate_now`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ValidateNow {
    /// The shard's group.
    pub group: GroupId,
    /// At most [`TRANSACTION_OPERATIONS_MAX`] reads.
    #[serde(with = "reads_bound")]
    pub reads: Vec<ReadConflict>,
}

impl Request for ValidateNow {
    type Response = Option<Validation>;
    const SPEC: RequestSpec = RequestSpec {
        id: RequestId(45),
        label: "validate_now",
        rights: Rights::Read,
        batch: BatchClass::Read,
        // The handler checks it without asking other nodes, because the caller holds locks.
        capability: None,
    };

    fn leader_of(&self) -> Option<GroupId> {
        Some(self.group)
    }
}

/// See [`crate::Participant::renew_locks`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RenewLocks {
    /// The shard's group.
    pub group: GroupId,
    /// The transaction, which need not have reached the shard yet.
    pub id: TransactionId,
}

impl Request for RenewLocks {
    type Response = ();
    const SPEC: RequestSpec = RequestSpec {
        id: RequestId(48),
        label: "renew_locks",
        rights: Rights::Write,
        batch: BatchClass::Local,
        capability: None,
    };

    fn leader_of(&self) -> Option<GroupId> {
        Some(self.group)
    }
}
