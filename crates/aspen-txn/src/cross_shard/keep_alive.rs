//! Renewal of leases in several shards.
//!
//! A holder sends its next keep-alive only after the last one has returned. A shard that is failing
//! over must therefore not make the leases of the other shards miss their renewals.

use std::time::Duration;

use aspen_core::runtime::{self, watch};
use aspen_core::{LEASE_TTL_MS_MIN, LeaseId, Pins, ReadError};
use futures_util::future::join_all;

/// How long to wait for the copies after the homes have answered. Renewing a copy only spares its
/// leader a request to the home.
const COPIES_WAIT: Duration = Duration::from_millis(50);

/// How often leases are renewed again while another home has not answered.
const REPEAT_INTERVAL: Duration = Duration::from_millis(LEASE_TTL_MS_MIN / 3);

/// A shard, and the leases to renew in it.
pub(super) type Renewal<'a> = (&'a dyn Pins, Vec<LeaseId>);

type HomeAnswer = Result<Vec<Option<u64>>, ReadError>;

/// Returns the answer of each home.
pub(super) async fn renew(homes: Vec<Renewal<'_>>, copies: Vec<Renewal<'_>>) -> Vec<HomeAnswer> {
    let unanswered = watch::Sender::new(homes.len());
    let homes: Vec<_> = homes.into_iter().map(|home| renew_at_home(home, &unanswered)).collect();
    let copies: Vec<_> =
        copies.into_iter().map(|(shard, leases)| shard.keep_alive(leases)).collect();
    let (mut homes, mut copies) = (join_all(homes), join_all(copies));
    tokio::select! {
        biased;
        _ = &mut copies => homes.await,
        answers = &mut homes => {
            let _ = runtime::timeout(COPIES_WAIT, copies).await;
            answers
        }
    }
}

async fn renew_at_home(
    (shard, leases): Renewal<'_>,
    unanswered: &watch::Sender<usize>,
) -> HomeAnswer {
    let answer = shard.keep_alive(leases.clone()).await;
    unanswered.send_modify(|count| *count -= 1);
    let mut unanswered = unanswered.subscribe();
    let repeating = async {
        loop {
            runtime::sleep(REPEAT_INTERVAL).await;
            let _ = shard.keep_alive(leases.clone()).await;
        }
    };
    tokio::select! {
        biased;
        _ = unanswered.wait_for(|count| *count == 0) => answer,
        never = repeating => never,
    }
}
