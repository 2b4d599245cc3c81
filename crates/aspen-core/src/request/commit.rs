//! Requests for cross-shard commits.

use serde::{Deserialize, Serialize};

use crate::codec::bounded::bounded_by;
use crate::{CommitStep, GroupId, ReadConflict, TRANSACTION_OPERATIONS_MAX, TransactionId};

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

/// See [`crate::Participant::renew_locks`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RenewLocks {
    /// The shard's group.
    pub group: GroupId,
    /// The transaction, which need not have reached the shard yet.
    pub id: TransactionId,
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

/// See [`crate::Participant::end_transactions`]. The response is whether all steps were applied.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct EndTransactions {
    /// The shard's group.
    pub group: GroupId,
    /// At most [`TRANSACTION_ENDS_MAX`] steps.
    #[serde(with = "ends_bound")]
    pub ends: Vec<TransactionEnd>,
}
