//! The choice of the one node that runs the backup job.
//!
//! A key in the meta group names the owner. The other candidates poll it, and replace it with a
//! compare-and-swap when it is silent or keeps failing. The job does not follow leadership, because
//! a move restarts a full backup. An owner that has not yet learned of its replacement does no
//! harm: full backups have unique names, and only one writer can create each segment of changes.

use std::sync::Arc;
use std::time::Duration;

use aspen_core::request::backup::GetBackupJob;
use aspen_core::{Key, NodeId, Operation, ReadConflict, Revision, Transaction, Value, runtime};

use super::runner::{JobRunner, has_failed};
use crate::base::core::Core;
use crate::base::peers::remote;
use crate::service::data::backup::BackupJobState;

/// Outside the registry's range, so older nodes ignore it and it needs no capability.
const OWNER_KEY: &str = "backup-owner";

const POLL_EVERY: Duration = Duration::from_secs(1);

/// How long an owner may be silent. This doubles with each takeover until another owner responds,
/// so that two nodes that cannot reach each other do not keep interrupting the job.
const OWNER_SILENCE_MIN: Duration = Duration::from_secs(8);
const OWNER_SILENCE_MAX: Duration = Duration::from_secs(3_600);

/// How long an owner may fail. Another node may be able to reach the destination.
const OWNER_FAILURE_MAX: Duration = Duration::from_secs(60);

#[derive(Clone, Copy, Default, PartialEq, Eq)]
struct JobClaim {
    owner: Option<NodeId>,
    revision: Revision,
}

/// Runs until it is dropped.
pub(super) async fn compete(core: Arc<Core>, backup: Arc<BackupJobState>, runner: Arc<JobRunner>) {
    let mut silence_max = OWNER_SILENCE_MIN;
    loop {
        // A restarted node must not act on the claim that it had before.
        let is_current = core.confirmed_registry().await.is_ok();
        let Some(claim) = read_claim(&core).await.filter(|_| is_current) else {
            runtime::sleep(POLL_EVERY).await;
            continue;
        };
        let playing_its_part = async {
            match claim.owner {
                Some(owner) if owner == core.node => match runner.run().await {},
                Some(owner) => wait_for_failure(&core, &backup, owner, &mut silence_max).await,
                None => {}
            }
            take_over(&core, claim).await;
            runtime::sleep(POLL_EVERY).await;
        };
        let replaced = async {
            while read_claim(&core).await == Some(claim) {
                runtime::sleep(POLL_EVERY).await;
            }
        };
        tokio::select! {
            biased;
            () = replaced => {}
            () = playing_its_part => {}
        }
    }
}

/// Copies the owner's reports until it should be replaced.
async fn wait_for_failure(
    core: &Core,
    backup: &BackupJobState,
    owner: NodeId,
    silence_max: &mut Duration,
) {
    let [mut heard, mut healthy] = [runtime::now(); 2];
    loop {
        let report =
            remote::request(core, owner, &GetBackupJob).await.and_then(Result::ok).flatten();
        let now = runtime::now();
        if let Some(mut report) = report {
            (heard, *silence_max) = (now, OWNER_SILENCE_MIN);
            if !has_failed(&report) && report.node == owner {
                healthy = now;
            }
            let mut known = backup.job.lock();
            // A restarted owner has forgotten the latest restore point.
            if let Some(known) = known.as_ref().filter(|job| job.restorable_ms.is_some())
                && report.restorable_ms.is_none()
            {
                (report.restorable_ms, report.overdue_ms) = (known.restorable_ms, known.overdue_ms);
            }
            *known = Some(report);
        }
        if now - heard > *silence_max {
            *silence_max = OWNER_SILENCE_MAX.min(*silence_max * 2);
            return;
        }
        if heard - healthy > OWNER_FAILURE_MAX {
            return;
        }
        runtime::sleep(POLL_EVERY).await;
    }
}

/// Returns whether the job is this node's, or nobody's yet. Needs no majority.
pub(super) async fn is_responsible(core: &Core) -> bool {
    read_claim(core).await.is_some_and(|claim| claim.owner.is_none_or(|owner| owner == core.node))
}

fn owner_key() -> Key {
    Key::try_from(OWNER_KEY).expect("the key is short")
}

/// Returns `None` if this node's replica cannot be used.
async fn read_claim(core: &Core) -> Option<JobClaim> {
    let mut replies = core.meta().state().read(vec![(vec![owner_key()], None)]).await;
    let entry = replies.pop().filter(|_| core.is_member())?.ok()?.values.pop()?;
    Some(entry.map_or_else(JobClaim::default, |entry| JobClaim {
        owner: serde_json::from_slice(entry.value.as_bytes()).ok().map(NodeId::new),
        revision: entry.mod_revision,
    }))
}

async fn take_over(core: &Core, from: JobClaim) {
    let own = Value::new(core.node.get().to_string()).expect("the value is short");
    let swap = Transaction {
        read_conflicts: vec![ReadConflict::Key { key: owner_key(), expected: from.revision }],
        success: vec![Operation::put(owner_key(), own)],
        ..Transaction::default()
    };
    if let Err(error) = remote::transact_in_meta(core, swap).await {
        tracing::debug!(%error, "cannot take over the backup job");
    }
}
