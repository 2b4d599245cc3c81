//! Waits for a message at a cost that does not grow with the number of idle consumers.
//!
//! One consumer of each coordinator watches the queue, and the others wait for their turn. A
//! watcher that lost the race for a message holds off next time. Its watch then usually reports
//! that the message was taken, and it sends no request.

use std::collections::BTreeMap;
use std::time::Duration;

use aspen_core::runtime::boxed;
use aspen_core::runtime::{self, Instant};
use aspen_core::{Key, WatchError, WatchEvent, WatchRequest, WatchUpdate};

use super::claim::ClaimOutcome;
use super::search::{LOOKAHEAD, QueueScan};
use super::{Message, Queue, keys};
use crate::coordination::CoordinationError;
use crate::coordination::keyspace::Keyspace;
use crate::coordination::waiting::{handle_watch_end, with_timeout};

/// The longest that a message waits for an idle consumer that holds off.
const QUEUE_HOLD_OFF_MAX: Duration = Duration::from_millis(250);

/// A watcher that has seen more unclaimed messages searches the queue instead.
const WATCHED_MESSAGES_MAX: usize = 256;

impl Queue {
    /// The deadline limits only the waits, so no message is claimed and then dropped.
    #[boxed]
    pub(super) async fn dequeue_until(
        &self,
        deadline: Option<Instant>,
    ) -> Result<Message, CoordinationError> {
        let local = self.local();
        let (mut turn, mut is_racing) = (None, false);
        loop {
            let started = runtime::now();
            let outcome = self.claim().await?;
            if is_racing {
                let has_lost = matches!(outcome, ClaimOutcome::Empty(_));
                *local.hold_off.lock() = if has_lost { hold_off(started) } else { Duration::ZERO };
            }
            let scan = match outcome {
                ClaimOutcome::Message(message) => return Ok(*message),
                ClaimOutcome::Empty(scan) => scan,
            };
            turn = turn.or_else(|| local.try_turn().ok());
            if turn.as_mut().is_some_and(|turn| turn.renew()) {
                let hold_off = *local.hold_off.lock();
                is_racing = until(deadline, self.wait_for_message(scan, hold_off)).await?;
            } else {
                turn = Some(until(deadline, async { Ok(local.turn().await) }).await?);
                is_racing = false;
            }
        }
    }

    /// Waits until it is time to search again. Returns whether a message seems to be available.
    async fn wait_for_message(
        &self,
        scan: QueueScan,
        hold_off: Duration,
    ) -> Result<bool, CoordinationError> {
        match self.watch_messages(scan, hold_off).await {
            Ok(is_available) => Ok(is_available),
            Err(error) => handle_watch_end(error).await.map(|()| false),
        }
    }

    async fn watch_messages(
        &self,
        scan: QueueScan,
        hold_off: Duration,
    ) -> Result<bool, WatchError> {
        let request = WatchRequest::new(self.keyspace.availability()).from(scan.revision.next());
        let mut stream = self.keyspace.coordinator.watch.watch(request).await?;
        let mut unclaimed = UnclaimedMessages {
            keyspace: &self.keyspace,
            times: BTreeMap::new(),
            horizon: scan.rescan_at,
        };
        // The search did not read beyond this message.
        let last_known = scan
            .delayed
            .get(LOOKAHEAD as usize - 1)
            .and_then(|last| instant_of(&self.keyspace, last.due_ms()));
        let rescan_at = last_known.map_or(scan.rescan_at, |last| last.min(scan.rescan_at));
        scan.delayed.into_iter().for_each(|message| unclaimed.add(message.entry.key));
        loop {
            let first = unclaimed.times.values().min().map(|first| *first + hold_off);
            let wake_at = first.map_or(rescan_at, |first| first.min(rescan_at));
            let left = wake_at.saturating_duration_since(runtime::now());
            if left.is_zero() || unclaimed.times.len() > WATCHED_MESSAGES_MAX {
                return Ok(left.is_zero() && wake_at < rescan_at);
            }
            let update = runtime::timeout(left, stream.next()).await.ok().transpose()?;
            if let Some(WatchUpdate::Events { events, .. }) = update {
                if !scan.is_full {
                    unclaimed.apply(&events);
                } else if events.iter().any(WatchEvent::is_delete) {
                    return Ok(false);
                }
            }
        }
    }
}

/// The messages that a watcher knows to be unclaimed.
struct UnclaimedMessages<'a> {
    keyspace: &'a Keyspace,
    /// When each is available, by the key of its state.
    times: BTreeMap<Key, Instant>,
    /// Later times are left to the next search.
    horizon: Instant,
}

impl UnclaimedMessages<'_> {
    fn add(&mut self, state: Key) {
        let due_ms = self.keyspace.slot_of(&state).map_or(0, |slot| slot.due_ms);
        if let Some(time) = instant_of(self.keyspace, due_ms).filter(|time| *time < self.horizon) {
            self.times.insert(state, time);
        }
    }

    /// Applies the events of one commit. Removals win: an acknowledgement also deletes a claim.
    fn apply(&mut self, events: &[WatchEvent]) {
        let mut removed = Vec::new();
        for event in events {
            let (state, is_added) = if self.keyspace.kind_of(event.key()) == Some(keys::CLAIM) {
                let Some(id) = self.keyspace.message_of(event.key()) else { continue };
                (self.keyspace.message_key(keys::IN_FLIGHT, id), event.is_delete())
            } else {
                (event.key().clone(), !event.is_delete())
            };
            if is_added { self.add(state) } else { removed.push(state) }
        }
        for state in &removed {
            self.times.remove(state);
        }
    }
}

/// Returns the monotonic time of a Unix time, or now if it has passed.
fn instant_of(keyspace: &Keyspace, unix_ms: u64) -> Option<Instant> {
    let left = Duration::from_millis(unix_ms.saturating_sub(keyspace.now_ms()));
    runtime::now().checked_add(left)
}

/// Returns two to four times the duration of a lost race: enough for the winner's next claim.
fn hold_off(started: Instant) -> Duration {
    let race = runtime::now().saturating_duration_since(started);
    let race = race.clamp(Duration::from_millis(2), QUEUE_HOLD_OFF_MAX / 4);
    race * (200 + (runtime::random_u64() % 200) as u32) / 100
}

async fn until<T>(
    deadline: Option<Instant>,
    wait: impl Future<Output = Result<T, CoordinationError>>,
) -> Result<T, CoordinationError> {
    match deadline.map(|deadline| deadline.saturating_duration_since(runtime::now())) {
        None => wait.await,
        Some(Duration::ZERO) => Err(CoordinationError::DeadlinePassed),
        Some(left) => with_timeout(left, wait).await,
    }
}
