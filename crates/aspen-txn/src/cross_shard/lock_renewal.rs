//! Renewal of the locks of a large commit, which may need a long time to cross a slow link.

use std::future::pending;
use std::pin::Pin;
use std::time::Duration;

use aspen_core::{Participant, TransactionId, runtime};
use futures_util::future::join_all;

use super::commit::{Parts, SLOW_COMMIT_BYTES_MIN};
use super::resolver::Resolver;

/// A third of the time for which a leader honours a renewal.
const RENEWAL_INTERVAL: Duration = Duration::from_secs(1);

/// With fewer bytes per shard, renewals would cost about as much as another attempt.
const PART_BYTES_MIN: usize = 4 * 1024;

/// Runs the steps of a commit, and renews its locks meanwhile if it is large.
pub(super) async fn while_renewing<S: Participant + ?Sized, F: Future>(
    resolver: &Resolver<S>,
    id: TransactionId,
    parts: &Parts,
    steps: Pin<&mut F>,
) -> F::Output {
    if parts.len_bytes() < SLOW_COMMIT_BYTES_MIN.min(parts.parts.len() * PART_BYTES_MIN) {
        return steps.await;
    }
    let renewing = async {
        renew(resolver, id, parts).await;
        pending().await
    };
    tokio::select! {
        biased;
        output = steps => output,
        never = renewing => never,
    }
}

/// Each round waits for all shards, so that a failed one does not keep the others locked.
async fn renew<S: Participant + ?Sized>(resolver: &Resolver<S>, id: TransactionId, parts: &Parts) {
    let mut due = runtime::now() + RENEWAL_INTERVAL;
    loop {
        runtime::sleep_until(due).await;
        due = runtime::now() + RENEWAL_INTERVAL;
        let mut renewals = Vec::with_capacity(parts.parts.len());
        for shard in parts.parts.keys() {
            let Ok(store) = resolver.shard(*shard) else { return };
            renewals.push(store.renew_locks(id));
        }
        if join_all(renewals).await.contains(&false) {
            return;
        }
    }
}
