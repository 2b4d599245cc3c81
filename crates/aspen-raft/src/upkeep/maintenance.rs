//! Background maintenance of a group: log length, history, and unfinished changes of voters.

use std::sync::Weak;
use std::sync::atomic::Ordering;
use std::time::Duration;

use aspen_core::runtime::Instant;
use aspen_core::{Command, GroupId, Proposal, Revision, runtime};

use crate::group::Group;
use crate::integrity::snapshot_files;
use crate::membership::unfinished_change::ChangeFinisher;
use crate::peers::shared_timer::SharedTimer;
use crate::replica::Replica;
use crate::upkeep::purge::{keep_log_short, shorten_log};

/// How often the log's length is checked. That reads only memory when there is nothing to do.
const TICK: Duration = Duration::from_secs(1);

/// How often the current revision is sampled: the precision to which history is compacted. A
/// shorter history is sampled four times.
const SAMPLE: Duration = Duration::from_secs(10);

/// How much longer than `history_ms` history is kept. A watch learns of a shard's progress about
/// once a second, so a position is already a little old when it is handed out.
const GRACE: Duration = Duration::from_secs(3);

/// How often the upkeep record is stored, after the first ticks.
const SAVE_TICKS: u64 = 16;

/// The first tick is early, for processes that live for less than a tick.
const FIRST_TICK: Duration = Duration::from_millis(100);

/// Runs until the group is dropped or stopping.
pub(crate) async fn run(group: Weak<Group>, timer: SharedTimer) {
    let mut history = HistoryCompactor::default();
    let mut finisher = ChangeFinisher::default();
    let mut next_tick = runtime::now() + FIRST_TICK;
    for ticks in 0.. {
        wait_for_tick(&group, next_tick).await;
        let Some(group) = group.upgrade() else { return };
        if group.replica.is_stopping() {
            return;
        }
        // Followers that lag must then be sent a snapshot instead of entries.
        let shortened = match runtime::buggify("raft-purge-early") {
            true => shorten_log(&group.replica).await,
            false => keep_log_short(&group.replica).await,
        };
        if let Err(error) = shortened {
            tracing::warn!(group = %group.id(), %error, "failed to purge the log");
        }
        snapshot_files::remove_unused(&group.replica, ticks == 0).await;
        // etcd's clients expect history to stay until they compact it.
        if group.id() != GroupId::ETCD {
            history.tick(&group).await;
        }
        save_upkeep_if_due(&group.replica, ticks);
        finisher.tick(&group.replica).await;
        next_tick = timer.next_tick(TICK);
    }
}

/// Meanwhile keeps the log short on a disk with little room. The log's file keeps the space that a
/// burst has taken, and a follower cannot refuse writes.
async fn wait_for_tick(group: &Weak<Group>, tick: Instant) -> Option<()> {
    let vitals = group.upgrade()?.replica.vitals.clone();
    loop {
        tokio::select! {
            biased;
            () = runtime::sleep_until(tick) => return Some(()),
            () = vitals.space.tight.notified() => {}
        }
        let group = group.upgrade().filter(|group| !group.replica.is_stopping())?;
        // The tick reports a failure.
        let _ = keep_log_short(&group.replica).await;
    }
}

/// Stores the upkeep record while revisions age or pages are checked. A process that is killed
/// loses at most half of its time.
fn save_upkeep_if_due(replica: &Replica, ticks: u64) {
    let is_due = ticks.is_power_of_two() || ticks % SAVE_TICKS == SAVE_TICKS - 1;
    let (upkeep, horizon) = (replica.upkeep(), replica.state.horizon());
    if is_due && (upkeep.has_samples_above(horizon) || upkeep.scan_position().is_some()) {
        replica.state.files().save_upkeep();
    }
}

/// Compacts history by its age. Every replica samples the revisions; the leader compacts.
#[derive(Default)]
struct HistoryCompactor {
    compacted: Revision,
}

impl HistoryCompactor {
    async fn tick(&mut self, group: &Group) {
        let Replica { state, options, .. } = &*group.replica;
        let history = Duration::from_millis(options.history_ms);
        let (interval, age) = (SAMPLE.min(history / 4), history + GRACE.min(history));
        let horizon = group.replica.upkeep().aged_revision(state.revision(), interval, age);
        if let Some(horizon) = horizon.filter(|it| *it > self.compacted.max(state.horizon())) {
            self.compact(group, horizon).await;
        }
    }

    async fn compact(&mut self, group: &Group, horizon: Revision) {
        if !group.replica.is_leader() || group.replica.keeps_history.load(Ordering::Relaxed) {
            return;
        }
        let proposal = Proposal { session: None, command: Command::Compact { horizon } };
        match group.propose_one(proposal).await {
            Ok(_) => self.compacted = horizon,
            Err(error) => tracing::warn!(group = %group.id(), %error, "compaction failed"),
        }
    }
}

#[cfg(all(test, not(madsim)))]
mod tests {
    #![allow(clippy::unwrap_used)]
    use aspen_core::{Key, Operation, Transaction, Value};

    use super::*;

    #[tokio::test]
    async fn history_that_is_held_back_is_compacted_later() {
        let dir = tempfile::tempdir().unwrap();
        let options = crate::RaftOptions { history_ms: 0, ..crate::RaftOptions::default() };
        let (host, group) = crate::host::tests::lone_leader(dir.path(), options).await;
        group.keep_history(true);
        let (key, value) = (Key::try_from("k").unwrap(), Value::default());
        let success = vec![Operation::Put { key, value, lease: None }];
        let put = Transaction { success, ..Transaction::default() };
        let proposal = Proposal { session: None, command: Command::Transaction(put) };
        group.propose(vec![proposal]).await.pop().unwrap().unwrap();
        let mut history = HistoryCompactor::default();
        history.tick(&group).await;
        assert_eq!(history.compacted, Revision::ZERO);
        group.keep_history(false);
        history.tick(&group).await;
        assert_eq!(history.compacted, Revision::new(1));
        host.close_group(group.id()).await;
    }
}
