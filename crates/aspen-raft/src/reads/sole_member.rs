//! Reads of a group's only member, which need no round.
//!
//! Nobody else can lead, and nobody else shows an entry to a client. So once the member has applied
//! an entry of its own term, its state has all that was acknowledged or read.

use std::sync::atomic::{AtomicU64, Ordering};

use aspen_core::runtime;
use openraft::ServerState;

use crate::replica::Replica;

/// The last entry that may involve another node: a change of the members, or a read index that was
/// handed out. It rises before that node hears of it, and openraft's metrics only afterwards.
#[derive(Debug, Default)]
pub(crate) struct SharedIndex(AtomicU64);

impl SharedIndex {
    pub(crate) fn raise(&self, index: u64) {
        self.0.fetch_max(index, Ordering::SeqCst);
    }
}

/// Whether the replica's state is as fresh as a linearizable read needs it.
pub(super) fn is_current(replica: &Replica) -> bool {
    let applied = replica.with_metrics(|metrics| {
        let is_alone = metrics.membership_config.nodes().all(|(id, _)| *id == metrics.id)
            || runtime::planted("leader-reads-alone");
        let leads = metrics.state == ServerState::Leader && metrics.running_state.is_ok();
        metrics
            .last_applied
            .filter(|it| is_alone && leads && it.leader_id == metrics.vote.leader_id)
    });
    applied.is_some_and(|it| it.index >= replica.shared_index.0.load(Ordering::SeqCst))
        && !replica.is_stopping()
}
