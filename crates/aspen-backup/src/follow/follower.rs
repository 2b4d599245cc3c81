//! The task that keeps a continuous backup up to date.

mod bases;
mod chores;

use std::convert::Infallible;
use std::ops::Range;
use std::time::Duration;

use aspen_core::runtime::{self, Instant};
use aspen_core::{ReadError, WatchError, WatchUpdate};
use aspen_sharding::ShardedUpdate;
use futures_util::future::{BoxFuture, FutureExt, OptionFuture};

use self::bases::{NewBase, write_base};
use self::chores::Chain;
use super::directory::BaseFile;
use super::feed::{Feed, Point};
use super::recorder::Recorder;
use super::segment::{Revisions, includes};
use super::{BackupPlan, FollowStatus, GAP_MS, in_background, metrics, prune};
use crate::{BackupError, Moment, StoreShards};

/// How often a moment is recorded that can be restored. More often locks the store more often for
/// a moment, if it is written to constantly.
const CUT_EVERY: Duration = Duration::from_secs(1);

/// The length at which a segment is followed by the next, in bytes.
const SEGMENT_BYTES: u64 = 64 * 1024 * 1024;

/// How often changes go to object storage. More often risks fewer writes, and costs more requests.
const UPLOAD_EVERY: Duration = Duration::from_secs(10);

/// How often an idle backup uploads its cuts, and how often old objects are looked for.
const REMOTE_UPKEEP_EVERY: Duration = Duration::from_secs(3_600);

/// The length of a segment in object storage. Only an upload of one request is atomically
/// exclusive.
const REMOTE_SEGMENT_BYTES: u64 = 4 * 1024 * 1024;

const COMPACTED: &str = "changes were compacted before they were recorded";

/// Records until the first error. `status` carries the counters on to the next call.
pub(super) async fn record(
    store: &StoreShards,
    plan: &BackupPlan,
    status: &mut FollowStatus,
    observe: &mut (dyn FnMut(&FollowStatus) + Send),
) -> Result<Infallible, BackupError> {
    let store = &store.refreshed().await?;
    let mut follower = Follower::begin(store, plan, status).await?;
    loop {
        match follower.step().await {
            Ok(status) => status.into_iter().for_each(&mut *observe),
            Err(error @ BackupError::Io { .. }) => return Err(error),
            Err(error) => {
                follower.upload_last_cuts().await?;
                if !error.is_compacted() {
                    return Err(error);
                }
                follower.begin_again(COMPACTED).await?;
            }
        }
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
    status: &'a mut FollowStatus,
}

impl<'a> Follower<'a> {
    async fn begin(
        store: &'a StoreShards,
        plan: &'a BackupPlan,
        status: &'a mut FollowStatus,
    ) -> Result<Self, BackupError> {
        discard_unfinished(plan).await?;
        let resumed = Recorder::resume(&plan.files(), store, plan.options.origin).await?;
        if let Some((recorder, last_ms)) = resumed {
            match Feed::after(store, recorder.position.clone()).await {
                Ok(changes) => {
                    let mut follower = Self::new(store, plan, status, recorder, changes);
                    follower.last_cut = Some((last_ms, follower.recorder.position.clone()));
                    follower.find_base().await?;
                    return Ok(follower);
                }
                Err(WatchError::Compacted { .. }) => count_gap(status, COMPACTED),
                Err(error) => return Err(error.into()),
            }
        }
        let (recorder, changes, base) = new_chain(store, plan).await?;
        Ok(Self { base: Some(base), ..Self::new(store, plan, status, recorder, changes) })
    }

    fn new(
        store: &'a StoreShards,
        plan: &'a BackupPlan,
        status: &'a mut FollowStatus,
        mut recorder: Recorder,
        changes: Feed,
    ) -> Self {
        let now = runtime::now();
        recorder.recorded_bytes = status.recorded_bytes;
        Self {
            store,
            plan,
            recorder,
            changes,
            base: None,
            last_base: None,
            recorded_at_base: status.recorded_bytes,
            base_not_before: now,
            chore: None,
            asked: None,
            expected: None,
            last_cut: None,
            uploaded: None,
            next_cut: now,
            next_prune: now,
            checked_segments: 0..0,
            last_check: now,
            status,
        }
    }

    /// Waits for the next thing to happen; answers the status when a moment was recorded.
    async fn step(&mut self) -> Result<Option<&FollowStatus>, BackupError> {
        let is_idle = self.asked.is_none() && self.expected.is_none();
        tokio::select! {
            biased;
            Some(written) = OptionFuture::from(self.base.as_mut()) => self.base_written(written)?,
            Some(chain) = OptionFuture::from(self.chore.as_mut()) => {
                self.chore = None;
                match chain? {
                    Chain::Intact => {}
                    Chain::Broken => self.last_base = None,
                    Chain::Lost(file) => {
                        self.begin_again(&format!("{} is missing", file.display())).await?;
                    }
                }
            }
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
        match found {
            Ok(Some(point)) => self.expected = Some(point),
            Ok(None) => {
                let detail = "the new etcd keyspace needs a new base";
                return Err(ReadError::Unavailable(detail.to_owned()).into());
            }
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

    /// Begins a new chain, because changes were missed or lost.
    async fn begin_again(&mut self, reason: &str) -> Result<(), BackupError> {
        self.base = None;
        discard_unfinished(self.plan).await?;
        let (mut recorder, changes, base) = new_chain(self.store, self.plan).await?;
        recorder.recorded_bytes = self.recorder.recorded_bytes;
        (self.recorder, self.changes, self.base) = (recorder, changes, Some(base));
        (self.asked, self.expected, self.last_base) = (None, None, None);
        (self.last_cut, self.uploaded) = (None, None);
        self.recorded_at_base = self.recorder.recorded_bytes;
        count_gap(self.status, reason);
        Ok(())
    }

    /// Records the expected state once all of its changes are here.
    async fn cut_if_complete(&mut self) -> Result<Option<&FollowStatus>, BackupError> {
        let position = self.changes.position();
        let Some(point) = self.expected.take_if(|point| includes(&position, &point.revisions))
        else {
            return Ok(None);
        };
        self.recorder.cut(point.clone()).await?;
        self.count_downtime(&point);
        let Point { time_ms, revisions, .. } = point.clone();
        let lag_ms = runtime::unix_time_ms().saturating_sub(time_ms);
        let (recorded_bytes, gaps) = (self.recorder.recorded_bytes, self.status.gaps);
        *self.status = FollowStatus { time_ms, lag_ms, revisions, recorded_bytes, gaps };
        let is_restorable = self.save(point).await?;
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
            let since = super::utc(last_ms);
            tracing::warn!(since, "the missed changes can be restored by position, not by time");
            self.status.gaps += 1;
        }
    }

    /// Ends the segment after a cut if that is due. Returns whether the state can be restored.
    async fn save(&mut self, point: Point) -> Result<bool, BackupError> {
        let (is_remote, has_base) = (self.plan.directory.is_remote(), self.last_base.is_some());
        let by_default = if is_remote { REMOTE_SEGMENT_BYTES } else { SEGMENT_BYTES };
        let is_full =
            self.recorder.len_bytes >= self.plan.options.segment_bytes.unwrap_or(by_default);
        if is_remote {
            if !has_base {
                return Ok(false);
            }
            if let Some((last, at)) = self.uploaded.as_ref().filter(|_| !is_full) {
                let is_idle = point.has_state_of(last);
                if runtime::now() < *at + if is_idle { REMOTE_UPKEEP_EVERY } else { UPLOAD_EVERY } {
                    return Ok(is_idle);
                }
            }
            self.uploaded = Some((point, runtime::now()));
        }
        if is_remote || is_full {
            self.recorder.next_segment().await?;
        }
        if has_base {
            let (files, status) = (self.plan.files(), self.status.clone());
            in_background(move || metrics::write(&files, &status)).await?;
        }
        Ok(has_base)
    }

    /// Saves the restore points since the last upload, which would be lost with this recorder.
    async fn upload_last_cuts(&mut self) -> Result<(), BackupError> {
        let is_uploading = self.plan.directory.is_remote() && self.last_base.is_some();
        if is_uploading && self.recorder.ends_with_cut {
            self.recorder.next_segment().await?;
        }
        Ok(())
    }
}

fn count_gap(status: &mut FollowStatus, reason: &str) {
    tracing::warn!("{reason}; writing a new base");
    status.gaps += 1;
}

/// Begins a chain: its base, and the changes since then.
async fn new_chain<'a>(
    store: &'a StoreShards,
    plan: &'a BackupPlan,
) -> Result<(Recorder, Feed, NewBase<'a>), BackupError> {
    let moment = Moment::newest(store).await?;
    let revisions = moment.header().revisions.clone();
    let changes = Feed::after(store, revisions.clone()).await?;
    let recorder = Recorder::begin(&plan.files(), store, plan.options.origin, revisions).await?;
    Ok((recorder, changes, write_base(store, plan, moment, true).boxed()))
}

async fn discard_unfinished(plan: &BackupPlan) -> Result<(), BackupError> {
    let (files, origin) = (plan.files(), plan.options.origin);
    in_background(move || prune::discard_unfinished(&files, origin)).await
}
