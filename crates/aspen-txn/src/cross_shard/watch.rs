//! Watches of several shards, which deliver each transaction whole.
//!
//! Each shard is watched on its own. For every revision, its shard says whether that is a part of a
//! transaction over several shards, and the other shards of such a transaction say where they have
//! applied theirs; then all parts are delivered together ([`merge`]). A range within one shard is
//! watched there, and its parts are not looked up.

mod merge;
mod spread;

use std::time::Duration;

use aspen_core::runtime::{self, Backoff, Instant};
use aspen_core::{
    InvalidRequest, KeyRange, KeyValueStore, Moved, Participant, PartsReply, PartsRequest,
    Position, ReadError, Revision, ShardId, Shards, Watch, WatchBatch, WatchError, WatchFilter,
    WatchRequest, WatchSource, WatchStream, WatchUpdate,
};
use async_trait::async_trait;
use futures_util::future::{BoxFuture, FutureExt, join_all, poll_immediate, try_join_all};
use futures_util::stream::{FuturesUnordered, StreamExt};

use self::merge::{Delivery, MergedChanges};
use self::spread::Cut;
use super::CrossShardStore;

/// The pauses before a shard is asked again, in milliseconds: it has yet to apply its part of a
/// transaction, or did not answer.
const PAUSE_MS_MIN: u64 = 2;
const PAUSE_MS_MAX: u64 = 250;

/// How often progress is told at most.
const PROGRESS_INTERVAL: Duration = Duration::from_secs(1);

#[async_trait]
impl<S: Participant + Watch + ?Sized + 'static> Watch for CrossShardStore<S> {
    async fn watch(&self, request: WatchRequest) -> Result<WatchStream, WatchError> {
        request.validate()?;
        if let Some(shard) = self.sole_shard(&request.range) {
            if request.from.is_none() && !self.is_one_shard() {
                // The shard may have yet to apply its part of an acknowledged transaction.
                self.newest_revisions_of(&request.range).await?;
            }
            return self.watch_shard(shard, request).await;
        }
        if request.from.is_some() {
            let detail = "from: a revision applies to one shard, but the range spans several; \
                          watch after a position instead";
            return Err(InvalidRequest::new(detail).into());
        }
        let start = self.newest_revisions_of(&request.range).await?;
        self.watch_shards(request, start, None).await
    }

    async fn watch_after(
        &self,
        request: WatchRequest,
        position: &Position,
    ) -> Result<WatchStream, WatchError> {
        request.validate()?;
        let owners = self.router().shards_for_range(&request.range);
        let start: Result<Cut, InvalidRequest> = owners
            .iter()
            .map(|shard| Ok((shard, revision_in(position, shard, owners.len())?)))
            .collect();
        match (owners.sole(), start?) {
            (Some(shard), start) => {
                let after = start.get(&shard).copied().unwrap_or_default();
                self.watch_shard(shard, request.from(after.next())).await
            }
            (None, start) => self.watch_shards(request, start, Some(runtime::now())).await,
        }
    }
}

/// The revision that a position names for one of the shards of a range.
fn revision_in(
    position: &Position,
    shard: ShardId,
    shards: u16,
) -> Result<Revision, InvalidRequest> {
    let found = match position {
        Position::Sole(revision) => (shards == 1).then_some(*revision),
        Position::OfShards(revisions) => revisions.get(shard),
    };
    found.ok_or_else(|| {
        InvalidRequest::new(format!(
            "position {position}: the range needs a revision of shard {shard}"
        ))
    })
}

impl<S: Participant + Watch + ?Sized + 'static> CrossShardStore<S> {
    async fn watch_shard(
        &self,
        shard: ShardId,
        request: WatchRequest,
    ) -> Result<WatchStream, WatchError> {
        let stream = self.participant(shard)?.watch(request).await?;
        Ok(if self.is_one_shard() { stream } else { stream.of_shard(shard) })
    }

    /// Watches shards from a revision of each. `resumed` is the time, for a watch whose reader
    /// knows them: another is told where it begins.
    async fn watch_shards(
        &self,
        request: WatchRequest,
        start: Cut,
        resumed: Option<Instant>,
    ) -> Result<WatchStream, WatchError> {
        let opened =
            start.iter().map(|(shard, after)| {
                let inner = WatchRequest {
                    filter: WatchFilter::All,
                    progress: true,
                    ..request.clone().from(after.next())
                };
                async move {
                    Ok::<_, WatchError>((*shard, self.participant(*shard)?.watch(inner).await?))
                }
            });
        let opened = try_join_all(opened).await?;
        let changes = MergedChanges::new(start, request.filter);
        Ok(WatchStream::new(MergedWatch {
            store: self.clone(),
            range: request.range,
            wants_progress: request.progress,
            told: resumed.map(|at| (at, changes.position().into())),
            changes,
            streams: opened.into_iter().map(|(shard, stream)| next_batch(shard, stream)).collect(),
            paused: Vec::new(),
            pauses: Backoff::new(PAUSE_MS_MIN, PAUSE_MS_MAX),
            asks_again: None,
            lags: false,
            moved: None,
            ended: None,
        }))
    }

    fn participant(&self, shard: ShardId) -> Result<&S, WatchError> {
        let found = self.resolver.shard(shard);
        found.map(|found| &**found).map_err(|error| WatchError::Bug(error.to_string()))
    }

    /// The newest revision of each shard of a range. They include every acknowledged write, so
    /// this waits for locks in the range as a scan does.
    async fn newest_revisions_of(&self, range: &KeyRange) -> Result<Cut, WatchError> {
        let newest = self.revisions(range, &self.owners(range), &Cut::new()).await;
        newest.map_err(|error| match (fatal(&error), error) {
            (Some(fatal), _) => fatal,
            (None, ReadError::Moved(moved)) => WatchError::Moved(moved),
            (None, error) => WatchError::Unavailable(error.to_string()),
        })
    }
}

/// The next updates of a shard's stream, and the stream.
type Received = (ShardId, WatchStream, Result<WatchBatch, WatchError>);
type NextBatch = BoxFuture<'static, Received>;

fn next_batch(shard: ShardId, mut stream: WatchStream) -> NextBatch {
    async move {
        let batch = stream.next_batch().await;
        (shard, stream, batch)
    }
    .boxed()
}

/// The source of a watch of several shards.
struct MergedWatch<S: ?Sized> {
    store: CrossShardStore<S>,
    range: KeyRange,
    changes: MergedChanges,
    streams: FuturesUnordered<NextBatch>,
    /// Streams of shards that are too far ahead of others.
    paused: Vec<(ShardId, WatchStream)>,
    wants_progress: bool,
    /// When progress was last told, and which position.
    told: Option<(Instant, Position)>,
    pauses: Backoff,
    /// The result of `inquire`, unless more has been received since.
    asks_again: Option<bool>,
    /// Whether a shard has dropped updates since that was last told.
    lags: bool,
    /// Where the keys of a shard are that has told its last change.
    moved: Option<Moved>,
    ended: Option<WatchError>,
}

impl<S: Participant + Watch + ?Sized + 'static> MergedWatch<S> {
    /// Asks the shards what is missing to put transactions together. Returns whether some of it has
    /// to be asked again later.
    async fn inquire(&mut self) -> Result<bool, WatchError> {
        let unlisted = self.changes.unlisted();
        let store = &self.store;
        let lists = unlisted.into_iter().map(|(shard, after, through)| async move {
            let (transactions, range) = (Vec::new(), KeyRange::all());
            let request = PartsRequest { after, through, transactions, range };
            (shard, store.ask_parts(shard, request).await)
        });
        for (shard, reply) in join_all(lists).await {
            if let Some(reply) = reply? {
                self.changes.list(shard, reply);
            }
        }
        // The deciding shard names the others, which are asked then.
        for _ in 0..2 {
            self.ask_states().await?;
        }
        Ok(self.changes.has_unknowns())
    }

    async fn ask_states(&mut self) -> Result<(), WatchError> {
        let (store, range) = (&self.store, &self.range);
        let changes = &self.changes;
        let answers = changes.questions().into_iter().map(|(shard, transactions)| async move {
            let request = PartsRequest::of_transactions(transactions.clone(), range.clone());
            let request = match changes.reached(shard) {
                Some(reached) => PartsRequest { after: reached, through: reached, ..request },
                None => request,
            };
            (shard, transactions, store.ask_parts(shard, request).await)
        });
        for (shard, transactions, reply) in join_all(answers).await {
            let Some(reply) = reply? else {
                continue;
            };
            for (id, state) in transactions.into_iter().zip(&reply.states) {
                self.changes.answer(shard, id, state);
            }
        }
        Ok(())
    }

    /// Waits for updates, or until it is time to ask again. Takes all that have arrived, because
    /// each inquiry costs round trips.
    async fn receive(&mut self, asks_again: bool) -> Result<(), WatchError> {
        let changes = &self.changes;
        let resumed = self.paused.extract_if(.., |(shard, _)| changes.has_room(*shard));
        self.streams.extend(resumed.map(|(shard, stream)| next_batch(shard, stream)));
        let asks_again = asks_again || self.streams.is_empty();
        let pause = if asks_again { self.pauses.pause() } else { Duration::MAX };
        let mut received = match (asks_again, self.streams.is_empty()) {
            (false, _) => self.streams.next().await,
            (true, true) => {
                runtime::sleep(pause).await;
                None
            }
            (true, false) => runtime::timeout(pause, self.streams.next()).await.ok().flatten(),
        };
        self.asks_again = None;
        self.changes.ask_again();
        while let Some(next) = received {
            self.enqueue(next)?;
            received = poll_immediate(self.streams.next()).await.flatten();
        }
        Ok(())
    }

    fn enqueue(&mut self, (shard, stream, batch): Received) -> Result<(), WatchError> {
        let batch = match batch {
            Err(WatchError::Moved(moved)) => {
                self.moved = Some(moved);
                return Ok(());
            }
            batch => batch?,
        };
        for update in batch {
            match update {
                WatchUpdate::Events { revision, events } => {
                    self.changes.push(shard, revision, events);
                }
                WatchUpdate::Progress { revision } => self.changes.received(shard, revision),
                WatchUpdate::Lagging { .. } => self.lags = true,
            }
        }
        match self.changes.is_full(shard) {
            true => self.paused.push((shard, stream)),
            false => self.streams.push(next_batch(shard, stream)),
        }
        Ok(())
    }

    async fn next_update(&mut self) -> Result<WatchUpdate, WatchError> {
        loop {
            if std::mem::take(&mut self.lags) {
                return Ok(WatchUpdate::Lagging { resume: Revision::OF_SEVERAL_SHARDS });
            }
            if self.asks_again.is_none() {
                self.asks_again = Some(self.inquire().await?);
            }
            if let Some(Delivery { revision, events }) = self.changes.next() {
                self.pauses = Backoff::new(PAUSE_MS_MIN, PAUSE_MS_MAX);
                return Ok(WatchUpdate::Events { revision, events });
            }
            if self.has_progress() {
                return Ok(WatchUpdate::Progress { revision: Revision::OF_SEVERAL_SHARDS });
            }
            if let Some(moved) = self.moved.filter(|_| self.has_told_all()) {
                return Err(WatchError::Moved(moved));
            }
            self.receive(self.asks_again == Some(true) || self.has_advanced()).await?;
        }
    }

    /// Whether every shard has told its last change, and all of them were delivered.
    fn has_told_all(&self) -> bool {
        self.streams.is_empty() && self.paused.is_empty() && self.changes.is_empty()
    }

    /// Whether there is progress to be told.
    fn has_advanced(&self) -> bool {
        let reached = Position::OfShards(self.changes.position());
        self.wants_progress && self.told.as_ref().is_none_or(|(_, told)| *told < reached)
    }

    /// Whether progress is told now.
    fn has_progress(&mut self) -> bool {
        let now = runtime::now();
        let is_due =
            |(told_at, _): &(Instant, _)| now.duration_since(*told_at) >= PROGRESS_INTERVAL;
        if !self.has_advanced() || !self.told.as_ref().is_none_or(is_due) {
            return false;
        }
        self.told = Some((now, self.changes.position().into()));
        true
    }
}

impl<S: Participant + ?Sized + 'static> CrossShardStore<S> {
    /// Asks a shard for parts; `None` when it does not answer at present.
    async fn ask_parts(
        &self,
        shard: ShardId,
        request: PartsRequest,
    ) -> Result<Option<PartsReply>, WatchError> {
        let participant = self.resolver.shard(shard);
        let participant = participant.map_err(|error| WatchError::Bug(error.to_string()))?;
        match participant.parts(request).await {
            Ok(reply) => Ok(Some(reply)),
            // Shards whose keys have moved answer until their history is gone.
            Err(ReadError::Moved(_)) => Err(compacted()),
            Err(error) => match fatal(&error) {
                Some(fatal) => Err(fatal),
                None => Ok(None),
            },
        }
    }
}

/// The error of a watch whose shard will not answer later either.
fn fatal(error: &ReadError) -> Option<WatchError> {
    match error {
        ReadError::Compacted { requested, horizon } => {
            Some(WatchError::Compacted { requested: *requested, oldest: horizon.next() })
        }
        ReadError::Denied(detail) => Some(WatchError::Denied(detail.clone())),
        ReadError::Invalid(error) => Some(error.clone().into()),
        ReadError::Bug(detail) => Some(WatchError::Bug(detail.clone())),
        ReadError::Corrupt(detail) => Some(WatchError::Corrupt(detail.clone())),
        _ => None,
    }
}

/// The error when changes of several shards cannot be put together any more.
fn compacted() -> WatchError {
    let oldest = Revision::OF_SEVERAL_SHARDS;
    WatchError::Compacted { requested: oldest, oldest }
}

#[async_trait]
impl<S: Participant + Watch + ?Sized + 'static> WatchSource for MergedWatch<S> {
    async fn next_batch(&mut self) -> Result<WatchBatch, WatchError> {
        if let Some(error) = &self.ended {
            return Err(error.clone());
        }
        let update = self.next_update().await;
        self.ended = update.as_ref().err().cloned();
        update.map(WatchBatch::from)
    }

    fn position(&self) -> Option<Position> {
        Some(self.changes.position().into())
    }
}
