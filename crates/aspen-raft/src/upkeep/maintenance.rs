//! Background maintenance of a group: log length, history, and unfinished changes of voters.

use std::collections::VecDeque;
use std::sync::Weak;
use std::sync::atomic::Ordering;
use std::time::Duration;

use aspen_core::runtime::{self, Instant};
use aspen_core::{Command, GroupId, Proposal, Revision};

use crate::group::Group;
use crate::integrity::snapshot_files;
use crate::membership::unfinished_change::ChangeFinisher;
use crate::peers::shared_timer::SharedTimer;
use crate::upkeep::purge::{keep_log_short, shorten_log};

/// How often the log's length is checked. That reads only memory when there is nothing to do.
const TICK: Duration = Duration::from_secs(1);

/// How often the current revision is sampled: the precision to which history is compacted. A
/// shorter history is sampled four times.
const SAMPLE: Duration = Duration::from_secs(10);

/// How much longer than `history_ms` history is kept. A watch learns of a shard's progress about
/// once a second, so a position is already a little old when it is handed out.
const GRACE: Duration = Duration::from_secs(3);

/// Runs until the group is dropped or stopping.
pub(crate) async fn run(group: Weak<Group>, timer: SharedTimer) {
    let mut history = HistoryCompactor::default();
    let mut finisher = ChangeFinisher::default();
    loop {
        runtime::sleep_until(timer.next_tick(TICK)).await;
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
        snapshot_files::remove_unused(&group.replica).await;
        // etcd's clients expect history to stay until they compact it.
        if group.id() != GroupId::ETCD {
            history.tick(&group).await;
        }
        finisher.tick(&group.replica).await;
    }
}

/// Samples of the current revision by time, from which history is compacted by its age. Every
/// replica takes them; the leader compacts.
#[derive(Default)]
struct HistoryCompactor {
    samples: VecDeque<(Instant, Revision)>,
    compacted: Revision,
}

impl HistoryCompactor {
    async fn tick(&mut self, group: &Group) {
        let now = runtime::now();
        let history = Duration::from_millis(group.replica.options.history_ms);
        let interval = SAMPLE.min(history / 4);
        if self.samples.back().is_none_or(|(at, _)| now.duration_since(*at) >= interval) {
            self.samples.push_back((now, group.replica.state.revision()));
        }
        let age = history + GRACE.min(history);
        if let Some(horizon) = self.take_older_than(now, age) {
            self.compact(group, horizon).await;
        }
    }

    /// Forgets samples that have reached the age; the newest of them is the horizon.
    fn take_older_than(&mut self, now: Instant, age: Duration) -> Option<Revision> {
        let mut horizon = None;
        while let Some((at, revision)) = self.samples.front() {
            if now.duration_since(*at) < age {
                break;
            }
            horizon = Some(*revision);
            self.samples.pop_front();
        }
        horizon.filter(|horizon| *horizon > self.compacted)
    }

    async fn compact(&mut self, group: &Group, horizon: Revision) {
        // The next sample makes up for one that is passed over.
        if !group.replica.is_leader() || group.replica.keeps_history.load(Ordering::Relaxed) {
            return;
        }
        let proposal = Proposal { session: None, command: Command::Compact { horizon } };
        match group.propose(vec![proposal]).await.pop() {
            Some(Ok(_)) => self.compacted = horizon,
            Some(Err(error)) => tracing::warn!(group = %group.id(), %error, "compaction failed"),
            None => {}
        }
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    #[cfg(not(madsim))]
    use aspen_core::{Key, Operation, Transaction, Value};

    use super::*;

    #[cfg(not(madsim))]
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

    #[test]
    fn the_horizon_is_the_newest_sample_that_is_old_enough() {
        let start = runtime::now();
        let mut history = HistoryCompactor::default();
        for step in 0..5 {
            let at = start + SAMPLE * step;
            history.samples.push_back((at, Revision::new(u64::from(step) * 10)));
        }
        let now = start + SAMPLE * 4;
        assert_eq!(history.take_older_than(now, SAMPLE * 2), Some(Revision::new(20)));
        assert_eq!(history.samples.len(), 2);
        assert_eq!(history.take_older_than(now, SAMPLE * 2), None);
    }
}
