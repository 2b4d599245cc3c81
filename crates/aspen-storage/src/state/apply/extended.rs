//! The open set of log commands: their declarations and their effects.
//!
//! Every command that is not an [`aspen_core::Command`] is a variant of [`ExtendedCommand`].
//! It responds with an existing [`Reply`], which sessions store for retries like any other.

use aspen_core::capability::{Capabilities, Capability};
use aspen_core::etcd::EtcdCommand;
use aspen_core::{
    Command, CommitStep, LeaseId, Reply, Revision, SessionStamp, ShardId, Transaction,
    TransactionId, TransactionOutcome,
};
use serde::{Deserialize, Serialize};

use super::delete_budget::DeleteBudget;
use super::{commit, etcd, load};
use crate::state::transactions::RangeLimit;
use crate::state::{StateError, Tables};

/// A replicated command that was added after version 0.1.1.
// Variants are encoded by position: only append, and never change a released one.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub enum ExtendedCommand {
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
    /// See [`aspen_core::request::etcd::DefragmentEtcd`].
    EtcdDefragment(Revision),
    /// See [`aspen_core::CommitStep::decides_prepared`].
    DecidePrepared {
        /// The transaction.
        id: TransactionId,
        /// This shard, which the prepare must have named as the deciding one.
        coordinator: ShardId,
        /// The other shards that have prepared it.
        participants: Vec<ShardId>,
    },
    /// Creates the TTL clock unless it exists, and responds like `Barrier`. From then on, the group
    /// accepts every [`aspen_core::expiry::KeyTtl`].
    StartTtlClock,
    /// Sets the TTL clock, and responds like `Barrier`. Only a leader proposes it, in its own term.
    TtlCheckpoint {
        /// The clock's value, in milliseconds.
        clock_ms: u64,
        /// Private leases that are new or were renewed, with their deadlines on that clock. An
        /// entry for [`LeaseId::TTL_CLOCK`] dates the clock: it has the Unix time of `clock_ms`.
        deadlines: Vec<(LeaseId, u64)>,
    },
    /// A prepare that may lock any number of ranges; see [`aspen_core::RANGE_LOCKS_MAX`].
    #[doc(hidden)]
    LockRanges(CommitStep),
    /// A command that may exceed [`aspen_core::LEASE_COUNT_MAX`] by a tenth.
    #[doc(hidden)]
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

/// The properties of a command. None of them has a default.
struct CommandSpec {
    capability: Capability,
    /// Whether it is applied while a restore or a resize has closed the shard.
    runs_while_closed: bool,
}

impl ExtendedCommand {
    /// Wraps a write to the etcd keyspace, with the highest limits that all replicas know.
    pub fn etcd(command: EtcdCommand, enabled: &Capabilities) -> Self {
        if command.deletes_range() && enabled.contains(Capability::ETCD_LARGE_DELETES) {
            Self::EtcdLargeDelete(command)
        } else {
            Self::Etcd(command)
        }
    }

    /// Returns the capability that must be enabled before the command is proposed. A replica that
    /// lacks it cannot decode the command, and stops.
    pub fn capability(&self) -> Capability {
        self.spec().capability
    }

    /// Returns the transaction that the command carries.
    pub fn transaction(&self) -> Option<&Transaction> {
        match self {
            Self::LockRanges(step) => step.transaction(),
            Self::UseLeaseReserve(command) => command.transaction(),
            _ => None,
        }
    }

    /// See [`Command::tagged_ttl`].
    #[doc(hidden)]
    pub fn tagged_ttl(&self) -> Option<u64> {
        match self {
            Self::UseLeaseReserve(command) => command.tagged_ttl(),
            _ => self.transaction()?.tagged_ttl(),
        }
    }

    /// Returns the bytes of the transaction or the load that the command carries, without framing.
    #[doc(hidden)]
    pub fn carried_bytes(&self) -> Option<usize> {
        match self {
            Self::UseLeaseReserve(Command::Load(step)) => Some(step.len_bytes()),
            _ => self.transaction().map(Transaction::len_bytes),
        }
    }

    fn spec(&self) -> CommandSpec {
        match self {
            Self::Barrier => {
                CommandSpec { capability: Capability::EXTENDED_COMMANDS, runs_while_closed: false }
            }
            Self::Digest { .. } | Self::Dispute { .. } => {
                CommandSpec { capability: Capability::INTEGRITY, runs_while_closed: true }
            }
            Self::EtcdLargeDelete(_) => {
                CommandSpec { capability: Capability::ETCD_LARGE_DELETES, runs_while_closed: false }
            }
            Self::EtcdDefragment(_) => {
                CommandSpec { capability: Capability::GROWTH, runs_while_closed: false }
            }
            Self::StartTtlClock | Self::TtlCheckpoint { .. } => {
                CommandSpec { capability: Capability::TTL_CLOCK, runs_while_closed: true }
            }
            Self::StartTtls { .. } => {
                CommandSpec { capability: Capability::RELEASE_0_2_0, runs_while_closed: true }
            }
            Self::DecidePrepared { .. } => {
                CommandSpec { capability: Capability::UNLOGGED_READS, runs_while_closed: false }
            }
            Self::LockRanges(_) => {
                CommandSpec { capability: Capability::RANGE_LOCKS, runs_while_closed: false }
            }
            // The command itself knows whether it may run.
            Self::UseLeaseReserve(_) => {
                CommandSpec { capability: Capability::LEASE_RESERVE, runs_while_closed: true }
            }
            Self::Etcd(_) => {
                CommandSpec { capability: Capability::ETCD_KEYSPACE, runs_while_closed: false }
            }
        }
    }
}

/// An extended command with the session that makes it apply at most once.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ExtendedProposal {
    /// The sender; `None` for the store's own commands.
    pub session: Option<SessionStamp>,
    /// The command.
    pub command: ExtendedCommand,
}

pub(super) fn apply<T: Tables + ?Sized>(
    tables: &mut T,
    command: ExtendedCommand,
) -> Result<Reply, StateError> {
    if !command.spec().runs_while_closed
        && let Some(mark) = tables.group().leases.load_mark()
    {
        return Ok(load::closed(mark));
    }
    match command {
        ExtendedCommand::Etcd(command) => etcd::apply(tables, command, DeleteBudget::ORDINARY),
        ExtendedCommand::EtcdLargeDelete(command) => {
            etcd::apply(tables, command, DeleteBudget::LARGE)
        }
        ExtendedCommand::EtcdDefragment(revision) => etcd::defragment(tables, revision),
        ExtendedCommand::StartTtlClock => {
            tables.group_mut().leases.start_ttl_clock();
            Ok(unchanged(tables))
        }
        ExtendedCommand::TtlCheckpoint { clock_ms, deadlines } => {
            let leases = &mut tables.group_mut().leases;
            leases.set_ttl_clock(clock_ms);
            for (lease, deadline_ms) in deadlines {
                leases.set_deadline(lease, deadline_ms);
            }
            Ok(unchanged(tables))
        }
        ExtendedCommand::StartTtls { clock_ms, unix_ms } => {
            tables.group_mut().leases.start_ttls(clock_ms, unix_ms);
            Ok(unchanged(tables))
        }
        ExtendedCommand::DecidePrepared { id, coordinator, participants } => {
            commit::decide_prepared(tables, id, coordinator, participants)
        }
        ExtendedCommand::LockRanges(step) => {
            super::apply_command(tables, Command::Commit(step), RangeLimit::Transactions)
        }
        ExtendedCommand::UseLeaseReserve(command) => {
            tables.group_mut().leases.is_reserve_open = true;
            let reply = super::apply_command(tables, command, RangeLimit::Transactions);
            tables.group_mut().leases.is_reserve_open = false;
            reply
        }
        ExtendedCommand::Barrier
        | ExtendedCommand::Digest { .. }
        | ExtendedCommand::Dispute { .. } => Ok(unchanged(tables)),
    }
}

fn unchanged<T: Tables + ?Sized>(tables: &T) -> Reply {
    let (revision, results) = (tables.group().revision, Vec::new());
    Reply::Transaction(TransactionOutcome { revision, succeeded: true, results })
}
