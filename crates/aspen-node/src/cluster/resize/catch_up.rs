//! Catch-up rounds, which decide when the old shards are closed for the switch.
//!
//! A round copies all changes that existed when it began. What is written meanwhile takes about as
//! long again, so a short round predicts a short switch, whatever the size of the changes.

use std::time::Duration;

use aspen_backup::Transfer;
use aspen_client::ShardClient;
use aspen_core::pacing::Rate;
use aspen_core::runtime::{self, watch};
use aspen_sharding::ShardedStore;

use super::coordinator::{
    Coordinator, Interrupted, LOOK_EVERY, Revisions, failed, newest_revisions,
};
use super::next_groups;

/// How long the first round may take. Each further round gets that much more, up to
/// [`ROUND_MAX`], because slow links and steady writes keep rounds from getting shorter.
const ROUND_STEP: Duration = Duration::from_millis(250);

/// The longest round after which the shards are closed.
const ROUND_MAX: Duration = Duration::from_secs(3);

/// How many rounds may be too long before the resize is cancelled.
const ROUNDS_MAX: u32 = 200;

/// The same for consecutive rounds that each take longer than the previous one and than
/// [`LONG_ROUND`]: the copy is falling behind.
const GROWING_ROUNDS_MAX: u32 = 5;
const LONG_ROUND: Duration = Duration::from_secs(10);

/// Copies changes until the switch can be expected to be short, and the new groups are complete.
pub(super) async fn catch_up(
    coordinator: &Coordinator<'_>,
    transfer: &mut Transfer,
    old: &ShardedStore<ShardClient>,
) -> Result<(), Interrupted> {
    let (sender, copied) = watch::channel(Revisions::new());
    let mut observe = |revisions: &Revisions| drop(sender.send_replace(revisions.clone()));
    let following = async { transfer.follow(&mut observe).await.map(|never| match never {}) };
    tokio::select! {
        biased;
        failed = coordinator.unless_paused(following) => match failed? {},
        ready = run_rounds(coordinator, old, copied) => ready,
    }
}

async fn run_rounds(
    coordinator: &Coordinator<'_>,
    old: &ShardedStore<ShardClient>,
    mut copied: watch::Receiver<Revisions>,
) -> Result<(), Interrupted> {
    let mut rounds = Rounds::default();
    loop {
        next_groups::wait_for_voters(coordinator).await?;
        let began = runtime::now();
        let newest = newest_revisions(old).await?;
        let has_all = |copied: &Revisions| newest.iter().all(|(id, at)| copied.get(id) >= Some(at));
        copied.wait_for(has_all).await.map(drop).map_err(failed)?;
        let took = runtime::now().saturating_duration_since(began);
        let (_, resize) = coordinator.registry().await?;
        // Pacing ends as soon as it keeps the copy from gaining on the writes.
        if !resize.is_paused && (!resize.is_paced || !rounds.is_gaining(took)) {
            coordinator.throttle.set(Rate::Unlimited);
        }
        if resize.is_paused {
            runtime::sleep(LOOK_EVERY).await;
        } else if rounds.is_short(took)? {
            coordinator.throttle.set(Rate::Unlimited);
            return Ok(());
        } else if took > ROUND_MAX {
            // A successor need not copy these changes again.
            let saved = coordinator.update(|_, resize| {
                resize.after = newest.clone().into_iter().collect();
                Ok(Vec::new())
            });
            saved.await?;
        }
    }
}

#[derive(Default)]
struct Rounds {
    count: u32,
    growing: u32,
    last: Duration,
}

impl Rounds {
    fn is_gaining(&self, took: Duration) -> bool {
        self.count == 0 || took < self.last * 3 / 4
    }

    /// Counts a round, and returns whether the shards may be closed after it.
    fn is_short(&mut self, took: Duration) -> Result<bool, Interrupted> {
        self.count += 1;
        self.growing = if took > self.last.max(LONG_ROUND) { self.growing + 1 } else { 0 };
        self.last = took;
        if took <= ROUND_MAX.min(ROUND_STEP * self.count) {
            return Ok(true);
        }
        if self.count < ROUNDS_MAX && self.growing < GROWING_ROUNDS_MAX {
            return Ok(false);
        }
        Err(Interrupted::Impossible(format!(
            "the copy does not catch up with the writes, and is {} s behind; retry under less load",
            took.as_secs()
        )))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the number of the round that ends the catch-up, and whether the switch follows.
    fn outcome(took_ms: impl Fn(u64) -> u64) -> Option<(u64, bool)> {
        let mut rounds = Rounds::default();
        (1..1_000).find_map(|round| match rounds.is_short(Duration::from_millis(took_ms(round))) {
            Ok(is_short) => is_short.then_some((round, true)),
            Err(_) => Some((round, false)),
        })
    }

    #[test]
    fn only_a_short_round_is_followed_by_the_switch() {
        assert_eq!(outcome(|_| 5), Some((1, true)));
        assert_eq!(outcome(|round| 64_000 >> (2 * round)), Some((4, true)));
        assert_eq!(outcome(|_| 800), Some((4, true)), "a slow link");
        assert_eq!(outcome(|_| 4_000), Some((ROUNDS_MAX.into(), false)));
        assert_eq!(outcome(|round| 10_000 << round), Some((GROWING_ROUNDS_MAX.into(), false)));
    }
}
