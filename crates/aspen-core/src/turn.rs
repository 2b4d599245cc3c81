//! Turns, which order contending transactions so that they do not make each other fail.
//!
//! A transaction that has lost a conflict waits for its *turn* in a queue at a shard's leader, and
//! runs again once no other holder of a turn can invalidate it. If it loses even then, to a writer
//! that takes no turns, it has its reads *protected*: the leaders hold back other writes to them.
//!
//! Both are hints. They are not replicated, they expire, and commits are validated as usual.
//! `docs/protocol/commit.md` describes the rules.

mod footprint;

use async_trait::async_trait;
use serde::{Deserialize, Serialize};

pub use footprint::Footprint;

use crate::{ReadReply, Transaction, TransactionId};

/// The longest time for which a turn or a protection delays others, in milliseconds. It is well
/// below the timeout of the writes that wait.
pub const HOLD_MS_MAX: u64 = 5_000;

/// A transaction's request for a turn or for protection.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Claim {
    /// Identifies the claim. Of two protected transactions, the one with the lower id goes first.
    pub id: TransactionId,
    /// The keys that the transaction is expected to use.
    pub footprint: Footprint,
    /// How long the claim lasts once it is granted, in milliseconds, at most [`HOLD_MS_MAX`].
    pub hold_ms: u64,
}

/// A turn that has been granted.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Grant {
    /// The number of other turns that it waited for, one after another.
    pub waits: u32,
    /// The leader's values of [`Footprint::read_keys`], if it had them at hand. No quorum has
    /// confirmed that they are current.
    pub values: Option<ReadReply>,
}

/// Ends a claim when it is dropped.
pub type ClaimGuard = Box<dyn Send + Sync>;

/// The turns and protections of one shard.
#[async_trait]
pub trait Turns: Send + Sync {
    /// Returns whether a transaction uses keys for which this client has recently had to queue.
    fn is_contended(&self, part: &Transaction) -> bool;

    /// Must be called before a claim is made. Returns `None` if turns are unavailable for now.
    fn open_claim(&self, id: TransactionId) -> Option<ClaimGuard>;

    /// Waits for a turn. Returns `None` if the shard cannot grant one.
    async fn take(&self, claim: Claim) -> Option<Grant>;

    /// Returns whether the queue can serve transactions that do not use this shard.
    fn is_responsive(&self) -> bool {
        true
    }

    /// Like [`Turns::take`], for a transaction that does not use this shard. Returns `None` soon
    /// after the shard stops responding.
    async fn take_while_responsive(&self, claim: Claim) -> Option<Grant> {
        self.take(claim).await
    }

    /// Asks the leader to hold back other writes to the keys that a claim reads. A commit passes
    /// if its part in this shard has exactly the claim's footprint. Repeating the call replaces
    /// the footprint, but does not extend the protection.
    async fn protect(&self, claim: Claim);
}
