//! The task that keeps a continuous backup up to date.

use std::convert::Infallible;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use aspen_core::runtime::{self, Instant};
use aspen_core::{KeyRange, Shards, WatchError, WatchRequest, WatchUpdate, WriteError};
use aspen_sharding::{ShardedUpdate, ShardedWatchError, ShardedWatchStream};
use futures_util::future::{BoxFuture, FutureExt, OptionFuture};

use super::catalog::first_segment;
use super::directory::FollowDirectory;
use super::recorder::Recorder;
use super::retry::{Liveness, RETRY_AFTER, retryable};
use super::segment::{Revisions, includes};
use super::{FollowOptions, FollowStatus, PastMoment, PastState, in_background, metrics, prune};
use crate::{BackupError, Moment, NewFile, StoreShards, back_up};

/// How often a moment is recorded that can be restored. More often locks the store more often for
/// a moment, if it is written to constantly.
const CUT_EVERY: Duration = Duration::from_secs(1);

/// How often old files are looked for.
const PRUNE_EVERY: Duration = Duration::from_secs(60);

/// How long to wait before a base that has failed is begun again.
const BASE_AGAIN_AFTER: Duration = Duration::from_secs(10);

/// The least number of bytes of changes after which a new base is worth its time.
const BASE_AFTER_BYTES_MIN: u64 = 64 * 1024 * 1024;

/// The length at which a segment is followed by the next, in bytes.
const SEGMENT_BYTES: u64 = 64 * 1024 * 1024;

/// Writes a backup into a directory, and then every change as it happens, until it is dropped.
/// `observe` is called for every moment that can be restored.
///
/// After an interruption it goes on where it was, if the store still has the changes since: that
/// is, for as long as the store keeps history.
///
/// # Errors
/// When the directory cannot be written to or belongs to another store, or the ticket is denied. A
/// store that cannot be reached, or is being restored, is waited for, with warnings in the log.
/// [`WatchError::Moved`] when the number of shards has changed: call it again with the new ones, of
/// which it writes another base.
#[doc(alias = "continuous_backup")]
pub async fn follow(
    store: &StoreShards,
    directory: &Path,
    options: &FollowOptions,
    observe: &mut (dyn FnMut(&FollowStatus) + Send),
) -> Result<Infallible, BackupError> {
    store.require_one_keyspace()?;
    let directory = FollowDirectory::new(directory);
    let _lock = directory.lock()?;
    let liveness = Liveness::new();
    let mut status = FollowStatus::default();
    let mut observe = |status: &FollowStatus| {
        liveness.recorded();
        observe(status);
    };
    let recording = async {
        loop {
            let Err(error) = record(store, &directory, options, &mut status, &mut observe).await;
            liveness.failed(&retryable(error)?);
            runtime::sleep(RETRY_AFTER).await;
        }
    };
    tokio::select! {
        biased;
        failed = recording => failed,
        never = liveness.warn_while_stalled() => match never {},
    }
}

/// Records until the first error. `status` carries the counters on to the next call.
async fn record(
    store: &StoreShards,
    directory: &FollowDirectory,
    options: &FollowOptions,
    status: &mut FollowStatus,
    observe: &mut (dyn FnMut(&FollowStatus) + Send),
) -> Result<Infallible, BackupError> {
    let mut follower = Follower::begin(store, directory, options, status).await?;
    loop {
        match follower.step().await {
            Ok(Some(status)) => observe(status),
            Ok(None) => {}
            Err(error) if error.is_compacted() => follower.begin_again().await?,
            Err(error) => return Err(error),
        }
    }
}

/// A base under way; its length in bytes when it is there.
type NewBase = BoxFuture<'static, Result<u64, BackupError>>;

/// What the files of a chain are good for.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Chain {
    Intact,
    /// No base leads to its newest changes.
    Broken,
}

struct Follower<'a> {
    store: &'a StoreShards,
    directory: &'a FollowDirectory,
    options: &'a FollowOptions,
    recorder: Recorder,
    changes: ShardedWatchStream,
    base: Option<NewBase>,
    /// Whether the chain has a base.
    has_base: bool,
    base_bytes: u64,
    /// How many bytes were recorded when the last base was begun.
    recorded_at_base: u64,
    base_not_before: Instant,
    /// Files that are being verified or pruned, never both at once.
    chore: Option<BoxFuture<'static, Result<Chain, BackupError>>>,
    /// A consistent state that is being asked for.
    asked: Option<BoxFuture<'a, Result<Revisions, WriteError>>>,
    /// A consistent state, with its time, of which changes are yet to come.
    expected: Option<(u64, Revisions)>,
    next_cut: Instant,
    next_prune: Instant,
    status: &'a mut FollowStatus,
}

impl<'a> Follower<'a> {
    async fn begin(
        store: &'a StoreShards,
        directory: &'a FollowDirectory,
        options: &'a FollowOptions,
        status: &'a mut FollowStatus,
    ) -> Result<Self, BackupError> {
        prune::discard_unfinished(directory, options.origin)?;
        let resumed = Recorder::resume(directory, store, options.origin).await?;
        // Shards of another number have no changes of those that were recorded.
        let has_same_shards = |recorder: &Recorder| {
            store.iter().map(|(shard, _)| shard).eq(recorder.position.keys().copied())
        };
        if let Some(recorder) = resumed.filter(has_same_shards) {
            match watch(store, &recorder.position).await {
                Ok(changes) => {
                    let mut follower =
                        Self::new(store, directory, options, status, recorder, changes);
                    follower.find_base().await?;
                    return Ok(follower);
                }
                Err(error) if is_compacted(&error) => count_gap(status),
                Err(error) => return Err(error.error.into()),
            }
        }
        let (recorder, changes, base) = new_chain(store, directory, options).await?;
        let follower = Self::new(store, directory, options, status, recorder, changes);
        Ok(Self { base: Some(base), ..follower })
    }

    fn new(
        store: &'a StoreShards,
        directory: &'a FollowDirectory,
        options: &'a FollowOptions,
        status: &'a mut FollowStatus,
        mut recorder: Recorder,
        changes: ShardedWatchStream,
    ) -> Self {
        let now = runtime::now();
        recorder.recorded_bytes = status.recorded_bytes;
        Self {
            store,
            directory,
            options,
            recorder,
            changes,
            base: None,
            has_base: false,
            base_bytes: 0,
            recorded_at_base: status.recorded_bytes,
            base_not_before: now,
            chore: None,
            asked: None,
            expected: None,
            next_cut: now,
            next_prune: now,
            status,
        }
    }

    /// Looks for the base of a chain that goes on. Reading its files may take longer than the store
    /// keeps history, so that happens while changes are recorded.
    async fn find_base(&mut self) -> Result<(), BackupError> {
        let directory = self.directory.clone();
        let found = in_background(move || {
            let segments = directory.segments()?.usable;
            let chain = segments.last().map(|segment| segment.header.chain);
            let bases = directory.bases()?.usable;
            let base = bases.iter().rfind(|base| {
                first_segment(&segments, base).map(|first| segments[first].header.chain) == chain
            });
            Ok(base.and_then(|base| std::fs::metadata(&base.path).ok()).map(|found| found.len()))
        });
        let Some(base_bytes) = found.await? else { return Ok(()) };
        (self.has_base, self.base_bytes) = (true, base_bytes);
        let path = self.directory.path().to_owned();
        self.chore =
            Some(in_background(move || match PastState::find(&path, &PastMoment::Latest) {
                Ok(state) => {
                    state
                        .warnings()
                        .iter()
                        .for_each(|problem| tracing::warn!(problem, "a file is damaged"));
                    Ok(Chain::Intact)
                }
                Err(error) => {
                    tracing::warn!(%error, "writing a new base");
                    Ok(Chain::Broken)
                }
            }));
        Ok(())
    }

    /// Waits for the next thing to happen; answers the status when a moment was recorded.
    async fn step(&mut self) -> Result<Option<&FollowStatus>, BackupError> {
        let is_idle = self.asked.is_none() && self.expected.is_none();
        tokio::select! {
            biased;
            Some(written) = OptionFuture::from(self.base.as_mut()) => self.base_written(written)?,
            Some(chain) = OptionFuture::from(self.chore.as_mut()) => {
                self.chore = None;
                self.has_base &= chain? == Chain::Intact;
            }
            Some(found) = OptionFuture::from(self.asked.as_mut()) => self.found(found),
            () = runtime::sleep_until(self.next_cut), if is_idle => self.ask(),
            update = self.changes.next() => self.update(update).await?,
        }
        self.cut_if_complete().await
    }

    /// Asks for a consistent state.
    fn ask(&mut self) {
        let store = self.store;
        self.asked = Some(async { store.whole.snapshot(&KeyRange::all()).await }.boxed());
    }

    fn found(&mut self, found: Result<Revisions, WriteError>) {
        self.asked = None;
        match found {
            Ok(revisions) => self.expected = Some((runtime::unix_time_ms(), revisions)),
            Err(error) => {
                tracing::debug!(%error, "the shards tell no consistent state yet");
                self.next_cut = runtime::now() + CUT_EVERY;
            }
        }
    }

    async fn update(
        &mut self,
        update: Result<ShardedUpdate, ShardedWatchError>,
    ) -> Result<(), BackupError> {
        match update {
            Ok(ShardedUpdate { shard, update: WatchUpdate::Events { revision, events } }) => {
                self.recorder.add(shard, revision, events).await
            }
            Ok(_) => Ok(()),
            Err(error) => Err(error.error.into()),
        }
    }

    /// Begins a new chain, because changes were missed.
    async fn begin_again(&mut self) -> Result<(), BackupError> {
        self.base = None;
        prune::discard_unfinished(self.directory, self.options.origin)?;
        let (mut recorder, changes, base) =
            new_chain(self.store, self.directory, self.options).await?;
        recorder.recorded_bytes = self.recorder.recorded_bytes;
        (self.recorder, self.changes, self.base) = (recorder, changes, Some(base));
        (self.asked, self.expected, self.has_base) = (None, None, false);
        self.recorded_at_base = self.recorder.recorded_bytes;
        count_gap(self.status);
        Ok(())
    }

    /// Records the expected state once all of its changes are here.
    async fn cut_if_complete(&mut self) -> Result<Option<&FollowStatus>, BackupError> {
        let position: Revisions = self.changes.position().iter().collect();
        let Some((time_ms, revisions)) =
            self.expected.take_if(|(_, revisions)| includes(&position, revisions))
        else {
            return Ok(None);
        };
        self.recorder.cut(time_ms, revisions.clone()).await?;
        let segment_bytes = self.options.segment_bytes.unwrap_or(SEGMENT_BYTES);
        self.recorder.next_segment_after(segment_bytes)?;
        self.next_cut = runtime::now() + CUT_EVERY;
        let lag_ms = runtime::unix_time_ms().saturating_sub(time_ms);
        let (recorded_bytes, gaps) = (self.recorder.recorded_bytes, self.status.gaps);
        *self.status = FollowStatus { time_ms, lag_ms, revisions, recorded_bytes, gaps };
        self.upkeep()?;
        // Without a base there is nothing that the changes could be added to.
        Ok(self.has_base.then_some(&*self.status))
    }

    fn upkeep(&mut self) -> Result<(), BackupError> {
        if self.has_base {
            metrics::write(self.directory, self.status)?;
        }
        let now = runtime::now();
        let may_prune = now >= self.next_prune && self.chore.is_none();
        if let Some(keep_ms) = self.options.keep_ms.filter(|_| may_prune) {
            let directory = self.directory.clone();
            let oldest_ms = runtime::unix_time_ms().saturating_sub(keep_ms);
            let prune = move || prune::prune(&directory, oldest_ms).map(|()| Chain::Intact);
            self.chore = Some(in_background(prune));
            self.next_prune = now + PRUNE_EVERY;
        }
        let changed = self.recorder.recorded_bytes - self.recorded_at_base;
        let enough = || {
            let by_default = self.base_bytes.max(BASE_AFTER_BYTES_MIN);
            changed >= self.options.base_after_bytes.unwrap_or(by_default)
        };
        if self.base.is_none() && now >= self.base_not_before && (!self.has_base || enough()) {
            self.recorded_at_base = self.recorder.recorded_bytes;
            let (store, directory) = (self.store.clone(), self.directory.clone());
            self.base = Some(
                async move {
                    let moment = Moment::newest(&store).await?;
                    write_base(store, directory, moment).await
                }
                .boxed(),
            );
        }
        Ok(())
    }

    fn base_written(&mut self, written: Result<u64, BackupError>) -> Result<(), BackupError> {
        self.base = None;
        match written {
            Ok(len_bytes) => (self.base_bytes, self.has_base) = (len_bytes, true),
            Err(error @ BackupError::Io { .. }) => return Err(error),
            Err(error) => {
                tracing::warn!(%error, "failed to write the base; starting it again");
                self.base_not_before = runtime::now() + BASE_AGAIN_AFTER;
            }
        }
        Ok(())
    }
}

fn count_gap(status: &mut FollowStatus) {
    tracing::warn!("changes were compacted before they were recorded; writing a new base");
    status.gaps += 1;
}

/// Begins a chain: its base, and the changes since then.
async fn new_chain(
    store: &StoreShards,
    directory: &FollowDirectory,
    options: &FollowOptions,
) -> Result<(Recorder, ShardedWatchStream, NewBase), BackupError> {
    let moment = Moment::newest(store).await?;
    let revisions = moment.header().revisions.clone();
    let changes = watch(store, &revisions).await.map_err(|error| error.error)?;
    let recorder = Recorder::begin(directory, store, options.origin, revisions)?;
    Ok((recorder, changes, write_base(store.clone(), directory.clone(), moment).boxed()))
}

async fn write_base(
    store: StoreShards,
    directory: FollowDirectory,
    moment: Moment,
) -> Result<u64, BackupError> {
    let path = directory.base_path(moment.header());
    let failed = || BackupError::io(format!("cannot write {}", path.display()));
    let base = NewFile::create(&path).map_err(failed())?;
    let sink = base.file().try_clone().map_err(failed())?;
    let (_, summary) = back_up(&store, &moment, sink, &Arc::default()).await?;
    let published = runtime::spawn_blocking(move || base.publish()).await;
    published.and_then(|published| published).map_err(failed())?;
    moment.release().await;
    Ok(summary.len_bytes)
}

/// Watches everything after these revisions.
async fn watch(
    store: &StoreShards,
    after: &Revisions,
) -> Result<ShardedWatchStream, ShardedWatchError> {
    let request = WatchRequest::new(KeyRange::all()).with_progress();
    let after = (!runtime::planted("backup-misses-changes")).then(|| after.clone().into());
    store.sharded.watch_shards(request, after.as_ref()).await
}

fn is_compacted(error: &ShardedWatchError) -> bool {
    matches!(error.error, WatchError::Compacted { .. })
}
