//! Parts of transactions over several shards, from which watches put these together.
//!
//! A shard applies its part of such a transaction as one revision. It keeps the list of these
//! revisions as long as their history, up to [`PARTS_KEPT_MAX`].

use serde::{Deserialize, Serialize};

use crate::codec::bounded::bounded_by;
use crate::{InvalidRequest, KeyRange, PARTICIPANTS_MAX, Revision, ShardId, TransactionId};

/// The maximum number of parts in a shard's list. A watch that resumes from before the oldest part
/// is told that the history is compacted. A higher limit lets a watch stay disconnected longer when
/// there are many cross-shard transactions, but each part takes memory on every replica.
pub const PARTS_KEPT_MAX: usize = 100_000;

/// The maximum number of parts in a reply, and of transactions in a request.
pub const PARTS_LISTED_MAX: usize = 10_000;

bounded_by!(participants_bound, PARTICIPANTS_MAX);
bounded_by!(parts_bound, PARTS_LISTED_MAX);

/// One shard's part of a committed cross-shard transaction.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct TransactionPart {
    /// The revision that the part created, or the preceding revision if it changed nothing.
    pub revision: Revision,
    /// The transaction.
    pub transaction: TransactionId,
    /// The shard that decided it.
    pub deciding_shard: ShardId,
    /// The other shards that it touched. Only the deciding shard lists them.
    #[serde(with = "participants_bound")]
    pub participants: Vec<ShardId>,
    /// Whether it changed anything here.
    pub has_changes: bool,
}

/// A request for the parts that one shard has applied.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PartsRequest {
    /// Parts with changes above this revision are listed …
    pub after: Revision,
    /// … up to this one, which the shard has reached.
    pub through: Revision,
    /// Transactions whose part here is asked for, at most [`PARTS_LISTED_MAX`].
    #[serde(with = "parts_bound")]
    pub transactions: Vec<TransactionId>,
    /// For these transactions, only changes in this range count.
    pub range: KeyRange,
}

impl PartsRequest {
    /// Creates a request for only the states of the given transactions.
    pub fn of_transactions(transactions: Vec<TransactionId>, range: KeyRange) -> Self {
        // No shard reaches this revision, so that no part is listed and none is compacted.
        let newest = Revision::OF_SEVERAL_SHARDS;
        Self { after: newest, through: newest, transactions, range }
    }

    /// Checks the limits.
    ///
    /// # Errors
    /// Returns an error that names the exceeded limit.
    pub fn validate(&self) -> Result<(), InvalidRequest> {
        let asked = self.transactions.len();
        InvalidRequest::check_limit("PARTS_LISTED_MAX", PARTS_LISTED_MAX, asked)
    }
}

/// The answer to a [`PartsRequest`].
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct PartsReply {
    /// Parts with changes, in the order of revisions.
    #[serde(with = "parts_bound")]
    pub parts: Vec<TransactionPart>,
    /// The revision up to which the list is complete. It is lower than requested if the list would
    /// be too long.
    pub through: Revision,
    /// The state of each transaction that was asked for, in the same order.
    #[serde(with = "parts_bound")]
    pub states: Vec<PartState>,
}

impl PartsReply {
    /// The answer of a shard that keeps no list.
    pub fn without_list(request: &PartsRequest) -> Self {
        let states = vec![PartState::Unlisted; request.transactions.len()];
        Self { parts: Vec::new(), through: request.through, states }
    }
}

/// A shard's progress with a committed transaction.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum PartState {
    /// It is prepared here, and its changes are still to come.
    Prepared,
    /// It is applied here.
    Applied {
        /// The revision that changed keys of the range; `None` when it changed none.
        revision: Option<Revision>,
        /// The other shards that it touched, if this one decided it.
        #[serde(with = "participants_bound")]
        participants: Vec<ShardId>,
    },
    /// The shard has no record of it: it changed nothing here, or its part is too old to be listed.
    Unlisted,
}
