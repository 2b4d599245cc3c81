//! The admission of writes against the account of disk space.

use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use aspen_core::{WriteError, WriteFailure, runtime};
use aspen_raft::{Group, RaftHost};
use aspen_storage::state::DiskCharge;
use futures_util::future::join_all;

use super::cost::{Cost, Effect};
use super::{DiskGuard, DiskLevel, SHORT_CHECK_INTERVAL};

/// With more room, any one delete fits, so its keys are not counted first.
const AMPLE_ROOM_BYTES: i64 = 8 << 30;

/// How long a write waits for flushes and checkpoints that may make room for it.
const SETTLE_TIMEOUT: Duration = Duration::from_secs(3);

/// Admits the writes of one batch, and holds their charges until it is dropped.
pub(crate) struct DiskAdmission<'a> {
    guard: &'a DiskGuard,
    host: &'a RaftHost,
    group: &'a Group,
    charges: Vec<DiskCharge>,
    has_settled: bool,
}

impl<'a> DiskAdmission<'a> {
    pub(crate) fn new(guard: &'a DiskGuard, host: &'a RaftHost, group: &'a Group) -> Self {
        Self { guard, host, group, charges: Vec::new(), has_settled: false }
    }

    pub(crate) async fn admit(&mut self, mut cost: Cost) -> Result<(), WriteError> {
        // A follower's answer is the leader's address.
        if cost.effect == Effect::Negligible || self.group.leader() != Some(self.host.node()) {
            return Ok(());
        }
        if cost.effect == Effect::Grows {
            self.guard.require_room()?;
            if let Some(node) = self.group.needed_full_follower() {
                return Err(disk_full(format!(
                    "the disk of node {node} is full, and the shard has no majority without such \
                     nodes; deletes and reads go on"
                )));
            }
        }
        let account = &self.guard.account;
        if !cost.is_complete() && account.room() < AMPLE_ROOM_BYTES {
            let bytes_max = account.room().max(account.reserve()).cast_unsigned();
            Box::pin(cost.complete(&**self.group.state(), bytes_max)).await;
        }
        let mut charge = cost.charge(account);
        if charge.is_none() && !std::mem::replace(&mut self.has_settled, true) {
            if cost.effect == Effect::Grows && self.group.metrics().voters.len() > 1 {
                // The followers owe as much, and settle only at their next check.
                runtime::sleep(SHORT_CHECK_INTERVAL).await;
            }
            Box::pin(self.guard.settle(self.host)).await;
            charge = cost.charge(account);
        }
        self.charges.push(charge.ok_or_else(|| self.refusal(&cost))?);
        Ok(())
    }

    fn refusal(&self, cost: &Cost) -> WriteError {
        let (room, needed) = (self.guard.account.room(), cost.needed(&self.guard.account));
        if room >= needed || self.guard.owed_bytes.load(Relaxed) > needed.abs_diff(room) {
            let detail = "earlier writes may take the disk space that is left".to_owned();
            return WriteError::not_applied(WriteFailure::Overloaded(detail));
        }
        let advice = match cost.effect {
            Effect::Grows => "deletes and reads go on",
            _ if room < self.guard.account.floor() => {
                "free up space, or retry once `history_ms` has freed earlier deletes"
            }
            _ => {
                "delete fewer keys at a time, or retry once `history_ms` has freed earlier deletes"
            }
        };
        disk_full(format!(
            "this write needs {needed} bytes of free space, including the node's reserve, but {} \
             are left; {advice}",
            room.max(0)
        ))
    }
}

impl DiskGuard {
    /// Fails while the disk counts as full.
    fn require_room(&self) -> Result<(), WriteError> {
        if self.level() < DiskLevel::Full {
            return Ok(());
        }
        let (percent, limit) = (self.used_percent(), self.limits.refuse_percent);
        let reason = if percent >= limit {
            format!("{limit} % is the limit for puts (disk_refuse_percent)")
        } else if self.is_at_reserve.load(Relaxed) {
            format!("it keeps {} MiB for deletes and merges", self.account.reserve() >> 20)
        } else {
            "but flushes find no space; check for a disk quota".to_owned()
        };
        Err(disk_full(format!(
            "the disk of this node is {percent} % full, {reason}; deletes and reads go on"
        )))
    }

    /// Has the states write what they owe, which replaces estimates by a measurement.
    pub(super) async fn settle(&self, host: &RaftHost) {
        let asked = self.settlements.load(Relaxed);
        let settling = async {
            let _one = self.settling.lock().await;
            if self.settlements.load(Relaxed) == asked {
                let groups = host.groups();
                let owing =
                    groups.iter().filter(|it| it.state().files().owed_bytes() > SETTLED_BYTES);
                join_all(owing.map(|group| group.state().files().settle())).await;
                self.measure(host).await;
                self.update_level(host);
                self.settlements.fetch_add(1, Relaxed);
            }
        };
        let _ = runtime::timeout(SETTLE_TIMEOUT, settling).await;
    }
}

/// A state that has just been settled owes less than this.
const SETTLED_BYTES: u64 = 16 * 1024;

fn disk_full(detail: String) -> WriteError {
    WriteError::not_applied(WriteFailure::DiskFull(detail))
}
