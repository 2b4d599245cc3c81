//! A shard's turns and protections. They are hints, so a request that fails is not retried.

mod hot_keys;
mod probe;

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::time::Duration;

use aspen_core::request::contention::{EndClaim, ProtectReads, TURN_POLL_MS, TakeTurn};
use aspen_core::request::{EncodedRequest, Request, decode_response};
use aspen_core::runtime::{self, Instant};
use aspen_core::turn::{Claim, ClaimGuard, Grant, HOLD_MS_MAX, Turns};
use aspen_core::{Transaction, TransactionId};
use aspen_net::CallError;
use async_trait::async_trait;
use parking_lot::Mutex;
use tokio::sync::{Semaphore, oneshot};

use self::hot_keys::HotKeys;
use self::probe::Probes;
use crate::ShardClient;
use crate::retry::attempts::Attempts;
use crate::retry::deadline::Deadline;
use crate::routing::routes::Affinity;

/// How many of a client's transactions wait at nodes; further ones wait in the client, in order.
/// Each takes one of the unbatched calls that watches need too.
const QUEUED_TURNS_MAX: usize = 256;

const OPEN_CLAIMS_MAX: u32 = 65_536;

const HINT_TIMEOUT: Duration = Duration::from_millis(2 * TURN_POLL_MS);

/// How long transactions fall back to backoff after a node has refused a turn.
const PAUSE_AFTER_REFUSAL: Duration = Duration::from_secs(1);

/// The same after a node has not responded, which costs every caller [`HINT_TIMEOUT`].
const PAUSE_AFTER_TIMEOUT: Duration = Duration::from_secs(5);

/// A transaction's keys are hot if it waited for this many others. A single wait may be chance.
const HOT_WAITS_MIN: u32 = 2;

/// The writes that a claim waits for in a row: up to four in each of two cross-shard attempts.
const WRITES_PER_CLAIM: u64 = 8;

/// The limits on the claims of one client.
pub(crate) struct ClaimLimits {
    queued: Semaphore,
    open: Arc<Semaphore>,
    /// How long the client's last write took.
    write_ms: AtomicU64,
}

impl ClaimLimits {
    pub(crate) fn new() -> Self {
        let open = Arc::new(Semaphore::new(OPEN_CLAIMS_MAX as usize));
        Self { queued: Semaphore::new(QUEUED_TURNS_MAX), open, write_ms: AtomicU64::new(0) }
    }

    pub(crate) fn note_write(&self, took: Duration) {
        self.write_ms.store(u64::try_from(took.as_millis()).unwrap_or(u64::MAX), Relaxed);
    }

    /// Adds the time of the commits to a claim. It would otherwise end early on slow disks.
    fn extended(&self, claim: Claim) -> Claim {
        let commits_ms = self.write_ms.load(Relaxed).saturating_mul(WRITES_PER_CLAIM);
        Claim { hold_ms: claim.hold_ms.saturating_add(commits_ms).min(HOLD_MS_MAX), ..claim }
    }

    /// Waits until the nodes have been told of the end of every claim.
    pub(crate) async fn idle(&self) {
        let _ = self.open.acquire_many(OPEN_CLAIMS_MAX).await;
    }
}

/// What a client knows about one shard's queue.
#[derive(Debug, Default)]
pub(crate) struct GroupTurns {
    hot_keys: HotKeys,
    paused_until: Mutex<Option<Instant>>,
    probes: Mutex<Probes>,
    /// One place beyond [`QUEUED_TURNS_MAX`], which the waiters of a failed shard cannot take.
    reserved_place: tokio::sync::Mutex<()>,
}

#[async_trait]
impl Turns for ShardClient {
    fn is_contended(&self, part: &Transaction) -> bool {
        self.group.turns.hot_keys.are_used_by(part)
    }

    fn open_claim(&self, id: TransactionId) -> Option<ClaimGuard> {
        if self.are_turns_paused() {
            return None;
        }
        let permit = self.shared.claims.open.clone().try_acquire_owned().ok()?;
        let (guard, dropped) = oneshot::channel::<()>();
        let shard = self.clone();
        // Spawned now, because the guard may be dropped outside a runtime.
        runtime::spawn(async move {
            let _ = dropped.await;
            let _ = shard.send_hint(&EndClaim { group: shard.group(), id }).await;
            drop(permit);
        });
        Some(Box::new(guard))
    }

    async fn take(&self, claim: Claim) -> Option<Grant> {
        let _place = tokio::select! {
            biased;
            shared = self.shared.claims.queued.acquire() => (shared.ok(), None),
            reserved = self.group.turns.reserved_place.lock() => (None, Some(reserved)),
        };
        if self.are_turns_paused() {
            return None;
        }
        let claim = self.shared.claims.extended(claim);
        let request = TakeTurn { group: self.group(), claim };
        let grant = loop {
            match self.send_hint(&request).await {
                Ok(Some(grant)) => break grant,
                Ok(None) => {}
                Err(pause) => {
                    self.pause_turns(pause);
                    return None;
                }
            }
        };
        if grant.waits >= HOT_WAITS_MIN {
            self.group.turns.hot_keys.add(request.claim.footprint.written_keys());
        }
        Some(grant)
    }

    fn is_responsive(&self) -> bool {
        self.answers_probes() && !self.are_turns_paused()
    }

    async fn take_while_responsive(&self, claim: Claim) -> Option<Grant> {
        tokio::select! {
            biased;
            grant = self.take(claim) => grant,
            () = self.until_silent() => None,
        }
    }

    async fn protect(&self, claim: Claim) {
        let claim = self.shared.claims.extended(claim);
        if let Err(pause) = self.send_hint(&ProtectReads { group: self.group(), claim }).await {
            self.pause_turns(pause);
        }
    }
}

impl ShardClient {
    fn are_turns_paused(&self) -> bool {
        self.group.turns.paused_until.lock().is_some_and(|until| runtime::now() < until)
    }

    fn pause_turns(&self, pause: Duration) {
        // Otherwise the next transaction after the pause would have to find out.
        self.probe();
        let mut until = self.group.turns.paused_until.lock();
        *until = (*until).max(Some(runtime::now() + pause));
    }

    /// Sends a request to the leader. The error says how long to do without turns.
    async fn send_hint<R: Request>(&self, request: &R) -> Result<R::Response, Duration> {
        let encoded = EncodedRequest::new(request).map_err(|_| Duration::ZERO)?;
        let deadline = Deadline::after(HINT_TIMEOUT);
        let mut attempts = Attempts::new(&self.shared, self.group(), Affinity::Leader, deadline);
        while let Some(peer) = attempts.next().await {
            // A former leader may have used up most of the deadline, and its successor needs a
            // whole poll. A shorter timeout would make it look dead.
            let sent = self.shared.channel.call(&peer, encoded.clone().into(), HINT_TIMEOUT);
            let error = match sent.await.map(decode_response::<R>) {
                Ok(Ok(response)) => return Ok(response),
                Ok(Err(error)) => error,
                Err(CallError::TooLarge { .. }) => return Err(Duration::ZERO),
                Err(CallError::Timeout) => return Err(PAUSE_AFTER_TIMEOUT),
                Err(_) => break,
            };
            tracing::debug!(request = R::SPEC.label, %error, "a hint was refused");
            let Some(hint) = error.not_leader() else { break };
            attempts.not_leader(&peer, hint);
            if attempts.round_is_over() {
                break;
            }
        }
        Err(PAUSE_AFTER_REFUSAL)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_claim_outlasts_slow_commits_up_to_the_limit() {
        let limits = ClaimLimits::new();
        let id = TransactionId { begun_ms: 0, nonce: [0; 16] };
        let hold_ms = |write_ms| {
            limits.note_write(Duration::from_millis(write_ms));
            limits.extended(Claim { id, footprint: Default::default(), hold_ms: 250 }).hold_ms
        };
        assert_eq!([0, 200, 60_000].map(hold_ms), [250, 1_850, HOLD_MS_MAX]);
    }
}
