//! Probes of a shard's queue, which tell a long wait from a failed leader.

use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use aspen_core::TransactionId;
use aspen_core::request::contention::EndClaim;
use aspen_core::runtime::{self, Instant};

use crate::ShardClient;

/// The time between probes while a transaction waits, and while the leader is silent.
const INTERVAL: Duration = Duration::from_millis(100);
const INTERVAL_IF_SILENT: Duration = Duration::from_secs(1);

/// A leader is silent once probes have gone unanswered for as long as this many writes take, within
/// these bounds.
const PATIENCE_WRITES: u64 = 4;
const PATIENCE_MS_MIN: u64 = 250;
const PATIENCE_MS_MAX: u64 = 1_000;

#[derive(Debug, Default)]
pub(super) struct Probes {
    last_sent: Option<Instant>,
    unanswered_since: Option<Instant>,
}

impl ShardClient {
    /// Returns false if the leader is silent, and then keeps probing it in the background.
    pub(super) fn answers_probes(&self) -> bool {
        let is_silent = self.is_silent();
        if is_silent {
            self.probe();
        }
        !is_silent
    }

    pub(super) async fn until_silent(&self) {
        while !self.is_silent() {
            runtime::sleep(INTERVAL).await;
            self.probe();
        }
    }

    /// Starts a probe, unless one was sent recently.
    pub(super) fn probe(&self) {
        let interval = if self.is_silent() { INTERVAL_IF_SILENT } else { INTERVAL };
        let (mut probes, now) = (self.group.turns.probes.lock(), runtime::now());
        if probes.last_sent.is_some_and(|sent| now < sent + interval) {
            return;
        }
        probes.last_sent = Some(now);
        probes.unanswered_since.get_or_insert(now);
        let shard = self.clone();
        runtime::spawn(async move {
            // Only a leader accepts this, and no claim has this id.
            let request = EndClaim { group: shard.group(), id: TransactionId::default() };
            if shard.send_hint(&request).await.is_ok() {
                shard.group.turns.probes.lock().unanswered_since = None;
            }
        });
    }

    fn is_silent(&self) -> bool {
        let writes_ms = self.shared.claims.write_ms.load(Relaxed).saturating_mul(PATIENCE_WRITES);
        let patience = Duration::from_millis(writes_ms.clamp(PATIENCE_MS_MIN, PATIENCE_MS_MAX));
        let since = self.group.turns.probes.lock().unanswered_since;
        since.is_some_and(|since| runtime::now() >= since + patience)
    }
}
