//! Requests for cross-shard commits.

use serde::{Deserialize, Serialize};

use super::{BatchClass, Request, RequestId, RequestSpec};
use crate::codec::bounded::bounded_by;
use crate::{
    CommitStep, GroupId, ReadConflict, Rights, TRANSACTION_OPERATIONS_MAX, TransactionId,
    Validation,
};

/// How many steps one [`EndTransactions`] has.
pub const TRANSACTION_ENDS_MAX: usize = 1_000;

bounded_by!(reads_bound, TRANSACTION_OPERATIONS_MAX);
bounded_by!(ends_bound, TRANSACTION_ENDS_MAX);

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

/// One of the steps that follow a commit. Anyone may repeat them at any time.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum TransactionEnd {
    /// Applies the shard's part of a committed transaction.
    Finish(TransactionId),
    /// Removes the record of a finished transaction whose coordinator knows the outcome.
    Forget(TransactionId),
}

impl From<TransactionEnd> for CommitStep {
    fn from(end: TransactionEnd) -> Self {
        match end {
            TransactionEnd::Finish(id) => Self::Finish { id, commit: true },
            TransactionEnd::Forget(id) => Self::Forget { id, told: true },
        }
    }
}

/// See [`crate::Participant::end_transactions`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct EndTransactions {
    /// The shard's group.
    pub group: GroupId,
    /// At most [`TRANSACTION_ENDS_MAX`] steps.
    #[serde(with = "ends_bound")]
    pub ends: Vec<TransactionEnd>,
}

impl Request for EndTransactions {
    /// Whether all steps were applied.
    type Response = bool;
    const SPEC: RequestSpec = RequestSpec {
        id: RequestId(52),
        label: "end_transactions",
        rights: Rights::Write,
        batch: BatchClass::Write,
        // The steps are logged as the commands that every version knows.
        capability: None,
    };

    fn leader_of(&self) -> Option<GroupId> {
        Some(self.group)
    }
}
