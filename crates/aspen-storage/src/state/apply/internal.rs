//! The effects of the commands that only a node proposes.

use aspen_core::{Command, InternalCommand, Reply, TransactionOutcome};

use super::delete_budget::DeleteBudget;
use super::{commit, etcd};
use crate::state::transactions::RangeLimit;
use crate::state::{StateError, Tables};

pub(super) fn apply<T: Tables + ?Sized>(
    tables: &mut T,
    command: InternalCommand,
) -> Result<Reply, StateError> {
    match command {
        InternalCommand::Etcd(command) => etcd::apply(tables, command, DeleteBudget::ORDINARY),
        InternalCommand::EtcdLargeDelete(command) => {
            etcd::apply(tables, command, DeleteBudget::LARGE)
        }
        InternalCommand::EtcdDefragment(revision) => etcd::defragment(tables, revision),
        InternalCommand::StartTtlClock => {
            tables.group_mut().leases.start_ttl_clock();
            Ok(unchanged(tables))
        }
        InternalCommand::TtlCheckpoint { clock_ms, deadlines } => {
            let leases = &mut tables.group_mut().leases;
            leases.set_ttl_clock(clock_ms);
            for (lease, deadline_ms) in deadlines {
                leases.set_deadline(lease, deadline_ms);
            }
            Ok(unchanged(tables))
        }
        InternalCommand::StartTtls { clock_ms, unix_ms } => {
            tables.group_mut().leases.start_ttls(clock_ms, unix_ms);
            Ok(unchanged(tables))
        }
        InternalCommand::DecidePrepared { id, coordinator, participants } => {
            commit::decide_prepared(tables, id, coordinator, participants)
        }
        InternalCommand::LockRanges(step) => {
            super::apply_command(tables, Command::Commit(step), RangeLimit::Transactions)
        }
        InternalCommand::UseLeaseReserve(command) => {
            tables.group_mut().leases.is_reserve_open = true;
            let reply = super::apply_command(tables, command, RangeLimit::Transactions);
            tables.group_mut().leases.is_reserve_open = false;
            reply
        }
        InternalCommand::Barrier
        | InternalCommand::Digest { .. }
        | InternalCommand::Dispute { .. } => Ok(unchanged(tables)),
    }
}

fn unchanged<T: Tables + ?Sized>(tables: &T) -> Reply {
    let (revision, results) = (tables.group().revision, Vec::new());
    Reply::Transaction(TransactionOutcome { revision, succeeded: true, results })
}
