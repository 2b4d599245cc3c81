//! The commands that only a node proposes.

use serde::{Deserialize, Serialize};

use crate::etcd::EtcdCommand;
use crate::{
    Command, CommitStep, LeaseId, Proposal, Revision, ShardId, Transaction, TransactionId,
};

/// A replicated command that no client can send. Sessions store its [`crate::Reply`] for retries
/// like any other.
// Variants are encoded by position: only append, and never change a released one.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum InternalCommand {
    /// Changes nothing. Responds like an empty transaction, with the revision at its position in
    /// the log.
    Barrier,
    /// Changes nothing, and responds like `Barrier`. Replicas that expect this round take a digest
    /// of their state after the entry.
    Digest {
        /// Identifies the comparison.
        round: u64,
    },
    /// Changes no key, and responds like `Barrier`. Replicas record that a dispute has started or
    /// ended, including those that were down during the comparison. It must be last in its entry.
    Dispute {
        /// Whether the replicas differ, and none can be overruled.
        is_open: bool,
    },
    /// A write to the etcd keyspace.
    Etcd(EtcdCommand),
    /// Like `Etcd`, with a higher limit on the keys that it deletes.
    EtcdLargeDelete(EtcdCommand),
    /// See [`crate::request::etcd::DefragmentEtcd`].
    EtcdDefragment(Revision),
    /// See [`crate::CommitStep::decides_prepared`].
    DecidePrepared {
        /// The transaction.
        id: TransactionId,
        /// This shard, which the prepare must have named as the deciding one.
        coordinator: ShardId,
        /// The other shards that have prepared it.
        participants: Vec<ShardId>,
    },
    /// Creates the TTL clock unless it exists, and responds like `Barrier`. From then on, the group
    /// accepts every [`crate::expiry::KeyTtl`].
    StartTtlClock,
    /// Sets the TTL clock, and responds like `Barrier`. Only a leader proposes it, in its own term.
    TtlCheckpoint {
        /// The clock's value, in milliseconds.
        clock_ms: u64,
        /// Private leases that are new or were renewed, with their deadlines on that clock. An
        /// entry for [`LeaseId::TTL_CLOCK`] dates the clock: it has the Unix time of `clock_ms`.
        deadlines: Vec<(LeaseId, u64)>,
    },
    /// A prepare that may lock any number of ranges; see [`crate::RANGE_LOCKS_MAX`].
    LockRanges(CommitStep),
    /// A command that may exceed [`crate::LEASE_COUNT_MAX`] by a tenth.
    UseLeaseReserve(Command),
    /// Sets and dates the TTL clock, and lets every key's TTL that has no deadline count from
    /// there. Responds like `Barrier`. A leader ends each entry that can set a TTL with it.
    StartTtls {
        /// The clock's value, in milliseconds.
        clock_ms: u64,
        /// The Unix time of that value, in milliseconds.
        unix_ms: u64,
    },
}

impl InternalCommand {
    /// Wraps a write to the etcd keyspace, with the limits that suit it.
    pub fn etcd(command: EtcdCommand) -> Self {
        if command.deletes_range() { Self::EtcdLargeDelete(command) } else { Self::Etcd(command) }
    }

    /// Returns whether the command must wait until the upgrade is finished. A replica of the
    /// previous release cannot decode it, and would stop.
    pub fn needs_finished_upgrade(&self) -> bool {
        match self {
            Self::StartTtls { .. } => true,
            Self::Barrier
            | Self::Digest { .. }
            | Self::Dispute { .. }
            | Self::Etcd(_)
            | Self::EtcdLargeDelete(_)
            | Self::EtcdDefragment(_)
            | Self::DecidePrepared { .. }
            | Self::StartTtlClock
            | Self::TtlCheckpoint { .. }
            | Self::LockRanges(_)
            | Self::UseLeaseReserve(_) => false,
        }
    }

    /// Returns the transaction that the command carries.
    pub fn transaction(&self) -> Option<&Transaction> {
        match self {
            Self::LockRanges(step) => step.transaction(),
            Self::UseLeaseReserve(command) => command.transaction(),
            _ => None,
        }
    }
}

impl From<InternalCommand> for Command {
    fn from(command: InternalCommand) -> Self {
        Self::Internal(Box::new(command))
    }
}

impl From<InternalCommand> for Proposal {
    fn from(command: InternalCommand) -> Self {
        Self { session: None, command: command.into() }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::codec::{decode, encode};

    /// Otherwise a client could open a dispute, or nest `UseLeaseReserve` without limit.
    #[test]
    fn an_internal_command_has_no_encoding_as_a_command() {
        let error = encode(&Command::from(InternalCommand::Barrier)).unwrap_err().to_string();
        assert!(error.contains("Internal cannot be serialized"), "{error}");
        for error in [
            decode::<Command>(&[9, 0]).unwrap_err(),
            decode::<InternalCommand>(&[10, 9, 0]).unwrap_err(),
        ] {
            assert!(error.to_string().contains("variant index 0 <= i < 9"), "{error}");
        }
    }
}
