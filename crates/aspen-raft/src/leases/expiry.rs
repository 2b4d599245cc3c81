//! Task that expires shared leases while this replica leads.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use aspen_core::runtime::BootInstant;
use aspen_core::{
    Access, Command, EXPIRE_LEASES_MAX, ExpiringLease, LEASE_KEYS_MAX, Proposal, ReadError, Reply,
    TransactionId, runtime,
};
use futures_util::future::join4;
use futures_util::stream::{self, StreamExt};
use openraft::async_runtime::watch::WatchReceiver;
use openraft::errors::ClientWriteError;
use openraft::impls::OneshotResponder;
use tokio::sync::mpsc;

use crate::adapter::types::LeaderId;
use crate::health::standing::doubts_links;
use crate::leases::clock::LeaseKeeper;
use crate::leases::copies::follow_homes;
use crate::leases::{key_expiry, key_ttls, ttl_clock};
use crate::reads::read_index::local_index;
use crate::reads::reader::in_time;
use crate::replica::Replica;
use crate::writes::proposer::encode_batch;

/// How long to wait before a failed step is tried again.
pub(super) const TRY_AGAIN: Duration = Duration::from_millis(100);

/// How long a lease lives on while its home cannot be asked.
pub(super) const HOME_ASKED_AGAIN_AFTER: Duration = Duration::from_secs(1);

/// How often to look whether a shard that is closed has been opened.
const LOOK_FOR_OPENING: Duration = Duration::from_secs(1);

/// How many leases are asked about at a time.
pub(super) const HOMES_ASKED_MAX: usize = 64;

/// Expires leases whenever this replica leads; ends when `alive`'s sender is dropped or the group
/// has stopped.
pub(crate) async fn run(keeper: Arc<LeaseKeeper>, mut alive: mpsc::Receiver<()>) {
    tokio::select! {
        biased;
        _ = alive.recv() => {}
        () = serve_every_term(&keeper) => {}
    }
    keeper.end();
}

/// Serves every term in which this replica leads, until the group stops.
async fn serve_every_term(keeper: &LeaseKeeper) {
    let replica = &keeper.replica;
    while let Some(leader) = wait_leading(replica, Option::is_some).await.flatten() {
        tokio::select! {
            biased;
            lost = wait_leading(replica, |now| *now != Some(leader)) => {
                if lost.is_none() {
                    return;
                }
            }
            () = serve(keeper, leader) => {}
        }
        keeper.end();
    }
}

/// Waits until `wanted` holds for the term in which this replica leads; `None` when the group
/// stops.
async fn wait_leading(
    replica: &Replica,
    wanted: impl Fn(&Option<LeaderId>) -> bool,
) -> Option<Option<LeaderId>> {
    // Unlike all metrics together, these change rarely.
    let mut changes = replica.raft.server_metrics();
    loop {
        let now = {
            let metrics = changes.borrow_watched();
            metrics.state.is_leader().then_some(metrics.vote.leader_id)
        };
        if wanted(&now) {
            return Some(now);
        }
        changes.changed().await.ok()?;
    }
}

/// Expires leases for one term; runs until it is dropped.
async fn serve(keeper: &LeaseKeeper, leader: LeaderId) {
    while let Err(error) = begin(keeper, leader).await {
        tracing::debug!(group = %keeper.replica.group, %error, "leases are not loaded yet");
        runtime::sleep(TRY_AGAIN).await;
    }
    let expiring = async {
        loop {
            step(keeper, leader).await;
        }
    };
    let keys = key_expiry::run(keeper, leader);
    join4(expiring, keys, follow_homes(keeper), ttl_clock::keep(keeper, leader)).await;
}

/// Loads all leases once everything before this term is applied.
async fn begin(keeper: &LeaseKeeper, leader: LeaderId) -> Result<(), ReadError> {
    let replica = &keeper.replica;
    confirm(replica).await?;
    replica.state.leases().lease_feed().listen();
    let leases = replica.timed_read(replica.state.leases().all()).await?;
    let has_keys = leases.iter().any(|(lease, _)| key_ttls::is_of_key(*lease));
    let time = if has_keys { Some(ttl_clock::ask_time(keeper).await?) } else { None };
    keeper.begin(leader, leases, time);
    Ok(())
}

/// Waits until a quorum has confirmed this leader, and it has applied what was committed.
async fn confirm(replica: &Replica) -> Result<(), ReadError> {
    let index = in_time(replica, async {
        let index = local_index(replica, false, None).await;
        index.map_err(|error| ReadError::Unavailable(error.to_string()))
    });
    replica.applied.wait_for(index.await?).await;
    Ok(())
}

/// Returns whether the leader serves. Otherwise renewals may be missing through its own fault, and
/// its clock may not know that yet.
async fn may_expire(replica: &Replica) -> bool {
    runtime::planted("outages-count-for-leases")
        || (confirm(replica).await.is_ok() && replica.is_leader() && !doubts_links(replica))
}

/// Waits for the next deadline or change, and handles it. It may be dropped at any point.
async fn step(keeper: &LeaseKeeper, leader: LeaderId) {
    if let Err(error) = keeper.update().await {
        tracing::warn!(group = %keeper.replica.group, %error, "failed to read leases");
        return runtime::sleep(TRY_AGAIN).await;
    }
    if keeper.replica.state.resize_number().is_some() {
        // No lease ends in a closed shard.
        keeper.moved.send_replace(());
        return runtime::sleep(LOOK_FOR_OPENING).await;
    }
    if keeper.with_deadlines(|deadlines| deadlines.is_being_restored()) == Some(true) {
        // Nor during a restore, which may stay unfinished for long. Its end changes the mark.
        return keeper.shortened.notified().await;
    }
    let now = keeper.now();
    let next = keeper.with_deadlines(|deadlines| deadlines.next(now)).flatten();
    let next = next.map(|next| next.saturating_duration_since(now));
    if next != Some(Duration::ZERO) {
        return wait(keeper, next).await;
    }
    if !keeper.replica.vitals.space.has_room_for_expiry() || !may_expire(&keeper.replica).await {
        return runtime::sleep(TRY_AGAIN).await;
    }
    let now = now.min(keeper.now());
    let due = keeper.with_deadlines(|deadlines| deadlines.take_due(now, EXPIRE_LEASES_MAX));
    let due = ended_at_home(keeper, due.unwrap_or_default()).await;
    if !due.is_empty() {
        expire(keeper, leader, due).await;
    }
}

/// Of the leases that are due, those to end: the ones whose home is this group or, when there are
/// none, those that have ended at their home. The others live on until they are due again.
async fn ended_at_home(keeper: &LeaseKeeper, due: Vec<ExpiringLease>) -> Vec<ExpiringLease> {
    let group = keeper.replica.group;
    let Some(homes) = keeper.replica.lease_homes.get() else { return due };
    let Some(homes) = homes.upgrade() else {
        // The node is stopping.
        runtime::sleep(TRY_AGAIN).await;
        return Vec::new();
    };
    let is_own = |due: &ExpiringLease| homes.is_home(group, due.lease) == Some(true);
    let (own, others): (Vec<_>, Vec<_>) = due.into_iter().partition(is_own);
    if !own.is_empty() {
        return own;
    }
    let homes = &homes;
    let asked = others.into_iter().map(|due| async move {
        let remaining = match homes.is_home(group, due.lease) {
            Some(_) => homes.remaining(due.lease).await,
            None => Err("the shards are not known yet".to_owned()),
        };
        (due, remaining)
    });
    let asked: Vec<_> = asked.collect();
    let answers: Vec<_> = stream::iter(asked).buffer_unordered(HOMES_ASKED_MAX).collect().await;
    let mut ended = Vec::new();
    for (due, remaining) in answers {
        let lives_for = match remaining {
            Ok(None) if !runtime::planted("lease-ends-in-one-shard") => {
                ended.push(due);
                continue;
            }
            Ok(remaining) => remaining.unwrap_or_default().max(TRY_AGAIN),
            Err(error) => {
                tracing::debug!(%group, lease = %due.lease, error, "home shard is not responding");
                HOME_ASKED_AGAIN_AFTER
            }
        };
        let until = keeper.now() + lives_for;
        keeper.with_deadlines(|deadlines| deadlines.postpone(due.lease, until));
    }
    keeper.moved.send_replace(());
    ended
}

/// Waits until the next deadline, or for changes of leases.
async fn wait(keeper: &LeaseKeeper, next: Option<Duration>) {
    let shortened = keeper.shortened.notified();
    match next {
        Some(next) => drop(runtime::timeout(next, shortened).await),
        None => shortened.await,
    }
}

/// Proposes the end of leases, in this term and no other, and takes in the outcome.
async fn expire(keeper: &LeaseKeeper, leader: LeaderId, leases: Vec<ExpiringLease>) {
    match propose(keeper, leader, leases).await {
        // Keys are locked for a moment, or all had ended already.
        Ok(0) => runtime::sleep(TRY_AGAIN).await,
        Ok(_) => {
            // Those that have ended are reported by now; others are proposed again.
            if let Err(error) = keeper.update().await {
                tracing::warn!(group = %keeper.replica.group, %error, "failed to read leases");
            }
            keeper.moved.send_replace(());
        }
        Err(why) => {
            tracing::debug!(group = %keeper.replica.group, why, "failed to expire leases");
            runtime::sleep(TRY_AGAIN).await;
        }
    }
}

/// Returns how many of the leases have ended.
pub(super) async fn propose(
    keeper: &LeaseKeeper,
    leader: LeaderId,
    leases: Vec<ExpiringLease>,
) -> Result<u64, String> {
    let command = Command::ExpireLeases { leases };
    match write_in_term(keeper, leader, command).await? {
        Some(Reply::LeasesExpired { leases, keys, revision }) => {
            let group = keeper.replica.group;
            tracing::debug!(%group, leases, keys, %revision, "leases expired");
            Ok(leases)
        }
        other => Err(format!("unexpected reply: {other:?}")),
    }
}

/// Logs a command in this term and no other, and returns its reply.
pub(super) async fn write_in_term(
    keeper: &LeaseKeeper,
    leader: LeaderId,
    command: Command,
) -> Result<Option<Reply>, String> {
    let proposal = Proposal { session: None, command };
    let batch = encode_batch(vec![proposal]).map_err(|error| error.to_string())?;
    let (responder, written) = OneshotResponder::new_pair();
    let request = keeper.replica.raft.write(batch).with_leader(leader).responder(responder);
    request.await.map_err(|fatal| fatal.to_string())?;
    match written.await.map_err(|_| "consensus has stopped".to_owned())? {
        Ok(response) => Ok(response.data.0.first().cloned()),
        Err(ClientWriteError::ForwardToLeader(forward)) => Err(forward.to_string()),
        Err(error) => Err(error.to_string()),
    }
}

/// Returns the cross-shard transactions that lock keys of leases that are due. Checks at most
/// `LEASE_KEYS_MAX` keys; the others get their turn once these leases have ended.
pub(crate) async fn blocking_transactions(keeper: &LeaseKeeper) -> BTreeSet<TransactionId> {
    let (state, mut keys_left) = (&keeper.replica.state, LEASE_KEYS_MAX);
    let mut blocking = BTreeSet::new();
    let shared = keeper.with_deadlines(|it| it.ending()).unwrap_or_default();
    let private = keeper.with_keys(|keys| keys.due(BootInstant::now(), EXPIRE_LEASES_MAX));
    for lease in shared.into_iter().chain(private.into_iter().flatten().map(|due| due.lease)) {
        if keys_left == 0 || state.locks().prepared_transactions() == 0 {
            break;
        }
        let Ok(Some(leased)) = state.leases().leased(lease, keys_left).await else { continue };
        keys_left = keys_left.saturating_sub(leased.keys.len());
        let lock_on =
            |key| state.locks().lock_on(&mut std::iter::once(Access::write(key)), u64::MAX);
        blocking.extend(leased.keys.iter().filter_map(lock_on).map(|held| held.holder));
    }
    blocking
}
