//! Requests that compare replicas and report damage.

use serde::{Deserialize, Serialize};

use crate::{GroupId, LogIndex, NodeId};

/// Compares a digest of each of a group's replicas at one log index. A replica that differs from a
/// majority of the voters is quarantined and rebuilt.
///
/// The response is `None` while the comparison runs. Send the same request until it has ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct VerifyGroup {
    /// The group.
    pub group: GroupId,
    /// A random number that identifies this comparison.
    pub id: u64,
    /// How fast the replicas read.
    pub pace: Pace,
}

/// How fast replicas read their state for a digest.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Pace {
    /// Without pauses. This replaces a running background comparison.
    Full,
    /// With pauses that leave the CPU and the disk to clients.
    Background,
}

/// The result of [`VerifyGroup`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Verification {
    /// The index at which the digests were taken; `None` if there are none.
    pub index: Option<LogIndex>,
    /// Every voter and learner, by id.
    pub replicas: Vec<ReplicaCheck>,
}

impl Verification {
    /// Returns the most serious verdict. `Agrees` means that every replica was compared and agrees.
    pub fn verdict(&self) -> Verdict {
        self.replicas.iter().map(|replica| replica.verdict).max().unwrap_or(Verdict::NotCompared)
    }
}

/// One replica's part of a [`Verification`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReplicaCheck {
    /// The replica's node.
    pub node: NodeId,
    /// What the comparison found.
    pub verdict: Verdict,
    /// The digest in hexadecimal, or the reason why there is none.
    pub detail: String,
}

/// What a comparison found for one replica, from the least to the most serious.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Verdict {
    /// Its digest is that of all compared replicas, or of a majority of the voters.
    Agrees,
    /// It did not provide a digest.
    NotCompared,
    /// Its files are damaged. It is quarantined.
    Damaged,
    /// A majority of the voters has another digest. It is quarantined.
    Differs,
    /// The digests differ and none has a majority, so nothing is repaired.
    Disputed,
}

impl Verdict {
    /// Returns the name used in metrics and JSON output.
    pub fn name(self) -> &'static str {
        match self {
            Self::Agrees => "agrees",
            Self::NotCompared => "not_compared",
            Self::Damaged => "damaged",
            Self::Differs => "differs",
            Self::Disputed => "disputed",
        }
    }
}

/// Asks every node about damage and checksums. Nodes that do not respond are left out.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct GetIntegrity;

/// One node's response to [`GetIntegrity`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct NodeIntegrity {
    /// The node.
    pub node: NodeId,
    /// Its damaged replicas.
    pub quarantined: Vec<Quarantine>,
    /// Its replicas whose files have no checksums yet.
    pub without_checksums: Vec<GroupId>,
    /// Its replicas that were found [`Verdict::Disputed`], until a comparison settles that.
    pub disputed: Vec<GroupId>,
}

/// A damaged replica, which is closed until it has been rebuilt from another one.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Quarantine {
    /// The replica's group.
    pub group: GroupId,
    /// The damage.
    pub reason: String,
    /// Why the last attempt to rebuild it failed, and what to do. Attempts continue.
    pub blocked_by: Option<String>,
}

impl std::fmt::Display for Quarantine {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{} is damaged ({})", self.group, self.reason)?;
        match &self.blocked_by {
            Some(obstacle) => write!(f, " and cannot be rebuilt: {obstacle}"),
            None => write!(f, " and is being rebuilt"),
        }
    }
}
