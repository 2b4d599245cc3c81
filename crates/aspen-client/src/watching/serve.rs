//! Task that runs the watch sessions of a client in one shard.

use std::collections::BTreeSet;
use std::time::Duration;

use aspen_core::{WatchError, runtime};
use aspen_net::PeerAddress;

use super::session;
use crate::ShardClient;
use crate::error::closed_reason;
use crate::retry::backoff::backoff;
use crate::routing::routes::Affinity;
use crate::shared::Shared;

/// How long the task stays when no watch is left. Longer spares opening another session for a
/// client that watches again and again; shorter frees the old one.
const LINGER: Duration = Duration::from_secs(5);

/// The pause after no node could monitor that of a session.
const WITNESS_PAUSE: Duration = Duration::from_secs(4);

/// Starts the task unless it runs.
pub(super) fn ensure_running(shard: &ShardClient) {
    if !shard.group.hub.set_running() {
        runtime::spawn(run(shard.clone()));
    }
}

/// Serves the watches, session after session, until none is left.
async fn run(shard: ShardClient) {
    let ShardClient { shared, group } = &shard;
    let mut tried = BTreeSet::new();
    let mut pauses = backoff(&shared.options);
    let mut refused = None;
    loop {
        if shared.is_closed() {
            group.hub.end_all(&WatchError::Closed(closed_reason()));
        }
        if group.hub.is_idle() {
            let linger = if shared.is_closed() { Duration::ZERO } else { LINGER };
            let _ = runtime::timeout(linger, group.hub.changed()).await;
            if group.hub.stop_if_idle() {
                return;
            }
            continue;
        }
        group.hub.serve_all();
        let Some(peer) = shared.routes.pick(group.id, Affinity::Leader, &tried) else {
            if let Some(error) = refused.take() {
                group.hub.end_unstarted(&error);
            }
            tried.clear();
            shared.refresh_soon();
            runtime::sleep(pauses.pause()).await;
            continue;
        };
        tried.insert(peer.endpoint);
        let ended = tokio::select! {
            biased;
            ended = session::run(&shard, &peer) => ended,
            never = monitor(shared, &peer) => never,
        };
        if ended.served {
            refused = None;
            tried.clear();
            pauses = backoff(&shared.options);
        }
        refused = ended.refused.or(refused);
        if let Some(error) = ended.fatal {
            group.hub.end_all(&error);
        }
    }
}

/// Keeps another node watching over the session's node, because an idle poll sends no probes.
async fn monitor(shared: &Shared, peer: &PeerAddress) -> ! {
    let mut tried = BTreeSet::from([peer.endpoint]);
    loop {
        if let Some(witness) = shared.routes.any_peer(&tried) {
            tried.insert(witness.endpoint);
            shared.channel.monitor(peer, &witness).await;
        } else {
            tried = BTreeSet::from([peer.endpoint]);
            runtime::sleep(WITNESS_PAUSE).await;
        }
    }
}
