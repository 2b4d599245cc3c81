//! The node's part in commits, snapshots and queries that span shards.

pub(crate) mod all_shards_sql;
pub(crate) mod client_clocks;
pub(crate) mod end_lists;
pub(crate) mod layer_tables;
pub(crate) mod logged_forms;
pub(crate) mod renewed_locks;
pub(crate) mod resolve_transactions;
pub(crate) mod shared_snapshots;
pub(crate) mod unlogged_reads;
pub(crate) mod waiting_snapshots;

#[derive(Default)]
pub(crate) struct CrossShardState {
    pub(crate) renewed_locks: renewed_locks::RenewedLocks,
    pub(crate) shared_snapshots: shared_snapshots::SharedSnapshots,
    pub(crate) waiting_snapshots: waiting_snapshots::WaitingSnapshots,
}
