//! The task that keeps a continuous backup up to date.

mod bases;
mod chores;
mod continuity;
mod start;
mod uploads;

use std::convert::Infallible;
use std::ops::Range;
use std::time::Duration;

use aspen_core::WatchUpdate;
use aspen_core::runtime::{self, Instant, watch};
use aspen_sharding::ShardedUpdate;
use futures_util::future::{BoxFuture, FutureExt, OptionFuture};

use self::bases::NewBase;
use self::chores::Chain;
use super::feed::{Feed, Point};
use super::recorder::Recorder;
use super::retry::start_over;
use crate::follow::layout::directory::BaseFile;
use crate::follow::layout::segment::{Revisions, includes};
use crate::follow::{BackupPlan, FollowStatus, GAP_MS};
use crate::{BackupError, StoreShards};

/// How often a moment is recorded that can be restored. More often locks the store more often for
/// a moment, if it is written to constantly.
const CUT_EVERY: Duration = Duration::from_secs(1);

/// How often an idle backup uploads its cuts, and how often old objects are looked for.
const REMOTE_UPKEEP_EVERY: Duration = Duration::from_secs(3_600);

const COMPACTED: &str = "changes were compacted before they were recorded";

/// Records until the first error. `status` carries the counters on to the next call.
pub(crate) async fn record(
    store: &StoreShards,
    plan: &BackupPlan,
    status: &mut FollowStatus,
    observe: &mut (dyn FnMut(&FollowStatus) + Send),
) -> Result<Infallible, BackupError> {
    let store = &store.refreshed().await?;
    let mut may_resume = true;
    loop {
        let mut follower = Follower::begin(store, plan, status, may_resume).await?;
        let reason = follower.run(observe).await?;
        count_gap(follower.status, &reason);
        may_resume = false;
    }
}

struct Follower<'a> {
    store: &'a StoreShards,
    plan: &'a BackupPlan,
    recorder: Recorder,
    changes: Feed,
    base: Option<NewBase<'a>>,
    /// The newest base of the chain, if it has one.
    last_base: Option<BaseFile>,
    /// How many bytes were recorded when the last base was begun.
    recorded_at_base: u64,
    /// The changes that earlier processes have recorded since the last base.
    inherited_bytes: u64,
    base_not_before: Instant,
    /// Files that are being verified or pruned, never both at once.
    chore: Option<BoxFuture<'a, Result<Chain, BackupError>>>,
    /// A consistent state that is being asked for.
    asked: Option<BoxFuture<'a, Result<Option<Point>, BackupError>>>,
    /// A consistent state of which changes are yet to come.
    expected: Option<Point>,
    /// The time and the position of the last cut in this chain.
    last_cut: Option<(u64, Revisions)>,
    /// The last cut in object storage, and when its upload began.
    uploaded: Option<(Point, Instant)>,
    next_cut: Instant,
    next_prune: Instant,
    /// The segments that the last base is known to need, up to those seen in the last check.
    checked_segments: Range<u64>,
    last_check: Instant,
    /// When the store was last found to continue the chain.
    last_comparison: Instant,
    /// When the destination had finished with the last cut.
    last_save: Instant,
    report_not_before: Instant,
    flushes: watch::Receiver<u64>,
    /// How many flushes the next cut satisfies.
    flushes_seen: u64,
    /// Whether `asked` began before the last flush.
    is_asked_outdated: bool,
    /// Why the chain cannot be continued.
    lost: Option<String>,
    status: &'a mut FollowStatus,
}

impl Follower<'_> {
    /// Records until a new chain is needed, and returns why.
    async fn run(
        &mut self,
        observe: &mut (dyn FnMut(&FollowStatus) + Send),
    ) -> Result<String, BackupError> {
        loop {
            match self.step().await {
                Ok(status) => status.into_iter().for_each(&mut *observe),
                Err(error @ BackupError::Io { .. }) => return Err(error),
                Err(error) => {
                    self.upload_last_cuts().await?;
                    return if error.is_compacted() {
                        Ok(COMPACTED.to_owned())
                    } else {
                        Err(error)
                    };
                }
            }
            if let Some(reason) = self.lost.take() {
                return Ok(reason);
            }
        }
    }

    /// Waits for the next thing to happen; answers the status when a moment was recorded.
    async fn step(&mut self) -> Result<Option<&FollowStatus>, BackupError> {
        let is_idle = self.asked.is_none() && self.expected.is_none();
        tokio::select! {
            biased;
            Some(written) = OptionFuture::from(self.base.as_mut()) => self.base_written(written)?,
            Some(chain) = OptionFuture::from(self.chore.as_mut()) => self.chore_done(chain?),
            Ok(()) = self.flushes.changed() => self.begin_flush().await?,
            Some(found) = OptionFuture::from(self.asked.as_mut()) => self.found(found)?,
            () = runtime::sleep_until(self.next_cut), if is_idle => self.ask(),
            update = self.changes.next() => self.update(update?).await?,
        }
        self.cut_if_complete().await
    }

    /// Asks for a consistent state.
    fn ask(&mut self) {
        self.asked = Some(Point::current(self.store).boxed());
    }

    fn found(&mut self, found: Result<Option<Point>, BackupError>) -> Result<(), BackupError> {
        self.asked = None;
        if std::mem::take(&mut self.is_asked_outdated) {
            return Ok(());
        }
        match found {
            Ok(Some(point)) => self.expected = Some(point),
            Ok(None) => return Err(start_over("the new etcd keyspace needs a new base")),
            Err(error) => {
                tracing::debug!(%error, "the shards tell no consistent state yet");
                self.next_cut = runtime::now() + CUT_EVERY;
            }
        }
        Ok(())
    }

    async fn update(&mut self, update: ShardedUpdate) -> Result<(), BackupError> {
        let WatchUpdate::Events { revision, events } = update.update else { return Ok(()) };
        self.recorder.add(update.shard, revision, events).await
    }

    /// Records the expected state once all of its changes are here.
    async fn cut_if_complete(&mut self) -> Result<Option<&FollowStatus>, BackupError> {
        let position = self.changes.position();
        let Some(point) = self.expected.take_if(|point| includes(&position, &point.revisions))
        else {
            return Ok(None);
        };
        self.require_continuity(&point).await?;
        self.recorder.cut(point.clone()).await?;
        self.count_downtime(&point);
        let Point { time_ms, revisions, .. } = point.clone();
        let lag_ms = runtime::unix_time_ms().saturating_sub(time_ms);
        let (recorded_bytes, gaps) = (self.recorder.recorded_bytes, self.status.gaps);
        *self.status = FollowStatus { time_ms, lag_ms, revisions, recorded_bytes, gaps };
        let is_restorable = self.save(point).await?;
        self.last_save = runtime::now();
        self.next_cut = runtime::now() + CUT_EVERY;
        self.prune_if_due();
        self.check_files_if_due();
        self.start_base_if_due();
        Ok(is_restorable.then_some(&*self.status))
    }

    /// The store's history has no times, so changes that are recorded late have no restore points.
    fn count_downtime(&mut self, point: &Point) {
        let is_first = self.status.time_ms == 0;
        let Some((last_ms, position)) =
            self.last_cut.replace((point.time_ms, point.revisions.clone()))
        else {
            return;
        };
        let was_down = is_first || point.time_ms.saturating_sub(last_ms) > GAP_MS;
        if was_down && position != point.revisions {
            let since = crate::follow::utc(last_ms);
            tracing::warn!(since, "the missed changes can be restored by position, not by time");
            self.status.gaps += 1;
        }
    }
}

fn count_gap(status: &mut FollowStatus, reason: &str) {
    tracing::warn!("{reason}; writing a new base");
    status.gaps += 1;
}
