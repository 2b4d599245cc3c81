//! Damaged replicas: finding them and rebuilding them.

mod repair;
mod verification;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::AtomicU64;
use std::time::Duration;

use aspen_core::request::RequestError;
use aspen_core::request::integrity::{GetIntegrity, NodeIntegrity, Verdict};
use aspen_core::runtime::Instant;
use aspen_core::{Caller, GroupId, Transport};
use aspen_raft::Group;
use parking_lot::Mutex;

pub use self::repair::rebuild_state;
#[cfg(not(madsim))]
pub(crate) use self::repair::{NO_OTHER_REPLICA, clear_passed_damage};
pub(crate) use self::repair::{quarantine_damaged, repair_quarantined};
pub(crate) use self::verification::{
    request_comparison, verify_doubtful, verify_group, verify_on_schedule,
};
use crate::base::core::Core;
use crate::base::peers::remote;

/// How often each group's replicas are compared, by default.
pub(crate) const VERIFY_EVERY_DEFAULT: Duration = Duration::from_secs(24 * 60 * 60);

/// A node's settings and counters for these tasks.
pub(crate) struct IntegrityState {
    transport: Arc<dyn Transport>,
    verify_every: Option<Duration>,
    runs: verification::Runs,
    /// Held while a quarantined replica closes, so that its rebuild starts afterwards.
    closing: tokio::sync::Mutex<()>,
    /// When the files of each quarantined replica were last read, and how long that took.
    rechecks: Mutex<BTreeMap<GroupId, (Instant, Duration)>>,
    /// Comparisons that this node has run, by their most serious verdict.
    pub(crate) verifications: Arc<Mutex<BTreeMap<Verdict, u64>>>,
    pub(crate) repairs: AtomicU64,
    /// The download of the repair that is running.
    pub(crate) fetch: Mutex<std::sync::Weak<aspen_raft::SnapshotFetch>>,
}

impl IntegrityState {
    pub(crate) fn new(transport: Arc<dyn Transport>, verify_every: Option<Duration>) -> Self {
        let (runs, closing, rechecks, verifications, repairs, fetch) = Default::default();
        Self { transport, verify_every, runs, closing, rechecks, verifications, repairs, fetch }
    }
}

pub(crate) async fn status(
    core: &Core,
    caller: Caller,
    _: GetIntegrity,
) -> Result<Vec<NodeIntegrity>, RequestError> {
    let others = core.nodes_to_ask(caller);
    let mut all = remote::request_all(core, others, &GetIntegrity).await.concat();
    all.push(own_status(core));
    all.sort_by_key(|status| status.node);
    Ok(all)
}

pub(crate) fn own_status(core: &Core) -> NodeIntegrity {
    let (groups, registry) = (core.host.groups(), core.registry());
    let ids = |holds: &dyn Fn(&Group) -> bool| {
        groups.iter().filter(|it| holds(it)).map(|it| it.id()).collect()
    };
    NodeIntegrity {
        node: core.node,
        quarantined: core.host.quarantined(),
        without_checksums: Vec::new(),
        disputed: ids(&|group| group.is_disputed() && !registry.is_retired(group.id())),
    }
}
