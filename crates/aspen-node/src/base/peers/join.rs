//! Joining a running cluster.

use std::time::Duration;

use aspen_core::{ClusterId, JoinReply, JoinRequest, NodeId, NodeRecord, runtime};
use aspen_net::{JoinError, PeerAddress};

use crate::base::links::Links;
use crate::base::millis;

/// How long one node may take to answer.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(5);

/// How many redirects to follow: each names a leader, and leaders change rarely.
const REDIRECTS_MAX: usize = 4;

/// The difference between the ids of a lost node and its replacement. It is part of the format:
/// the configured id of a data directory follows from it.
const REPLACEMENT_ID_STEP: u64 = 1_000_000;

/// Returns the pauses between the attempts of a starting node to find or join its cluster.
pub(crate) fn join_backoff() -> runtime::Backoff {
    runtime::Backoff::new(100, 2_000)
}

/// Returns a configured id, and then the ids of its replacements in order.
pub(crate) fn successive_ids(configured: NodeId) -> impl Iterator<Item = NodeId> {
    std::iter::successors(Some(configured.get()), |id| id.checked_add(REPLACEMENT_ID_STEP))
        .map(NodeId::new)
}

/// Returns whether `id` is among the [`successive_ids`] of `configured`.
#[cfg(not(madsim))]
pub(crate) fn succeeds(id: NodeId, configured: NodeId) -> bool {
    id.get().checked_sub(configured.get()).is_some_and(|step| step % REPLACEMENT_ID_STEP == 0)
}

/// The cluster that a node is in, and the other nodes that it knows there.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Entry {
    /// The cluster.
    pub cluster: ClusterId,
    /// The nodes to begin with, this one among them or not. Other nodes may contact this one only
    /// while it knows them.
    pub nodes: Vec<NodeRecord>,
}

/// A join that failed; trying again with the same settings would fail again.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum JoinFailure {
    /// The ticket's text is no ticket, or discovery has found none.
    #[error("no usable join ticket: {0}")]
    Ticket(String),
    /// The file that should hold the ticket does not.
    #[error("{0} holds no ticket of a cluster to join: {1}")]
    TicketFile(String, String),
    /// The cluster refused for good.
    #[error("the cluster refused this node: {0}")]
    Refused(String),
    /// Nobody let the node in, in time.
    #[error(
        "no node of the cluster let this node in within {waited_ms} ms; the last answer: {last}"
    )]
    Timeout {
        /// For how long it was tried, in milliseconds.
        waited_ms: u64,
        /// What the nodes said in the last round.
        last: String,
    },
}

/// The outcome of asking the peers.
pub(crate) enum JoinAnswer {
    /// The node is registered.
    Welcome {
        /// The cluster.
        cluster: ClusterId,
        /// Every registered node.
        nodes: Vec<NodeRecord>,
    },
    /// It will never be registered.
    Refused(String),
    /// It may be registered later.
    NotNow(String),
}

/// Asks the cluster that `peers` belong to for admission, until it has decided or `timeout` has
/// passed. Joining is idempotent; keep the answer durably before anything else.
///
/// # Errors
/// See [`JoinFailure`].
pub async fn ask_to_join(
    links: &dyn Links,
    peers: &[PeerAddress],
    cluster: ClusterId,
    timeout: Duration,
) -> Result<Entry, JoinFailure> {
    let request = JoinRequest::new(links.record(), Some(cluster));
    let find_peers = || std::future::ready(peers.to_vec());
    join_through(links, find_peers, &request, timeout).await
}

/// Like [`ask_to_join`], but looks for the peers before each attempt.
pub(crate) async fn join_through<F: Future<Output = Vec<PeerAddress>>>(
    links: &dyn Links,
    find_peers: impl Fn() -> F,
    request: &JoinRequest,
    timeout: Duration,
) -> Result<Entry, JoinFailure> {
    let (mut backoff, deadline) = (join_backoff(), runtime::now() + timeout);
    loop {
        let last = match ask_any(links, &find_peers().await, request).await {
            JoinAnswer::Welcome { cluster, nodes } => return Ok(Entry { cluster, nodes }),
            JoinAnswer::Refused(refusal) => return Err(JoinFailure::Refused(refusal)),
            JoinAnswer::NotNow(cause) => cause,
        };
        tracing::info!(cause = last, "not admitted to the cluster yet");
        if !backoff.wait(deadline).await {
            return Err(JoinFailure::Timeout { waited_ms: millis(timeout), last });
        }
    }
}

/// Asks the peers in turn until one decides.
pub(crate) async fn ask_any(
    links: &dyn Links,
    peers: &[PeerAddress],
    request: &JoinRequest,
) -> JoinAnswer {
    let mut causes = Vec::new();
    for peer in peers {
        match ask(links, peer, request).await {
            JoinAnswer::NotNow(cause) if causes.contains(&cause) => {}
            JoinAnswer::NotNow(cause) => causes.push(cause),
            decided => return decided,
        }
    }
    if causes.is_empty() {
        return JoinAnswer::NotNow("there is no node to ask".to_owned());
    }
    JoinAnswer::NotNow(causes.join("; "))
}

/// Asks one peer, and follows its redirects.
async fn ask(links: &dyn Links, peer: &PeerAddress, request: &JoinRequest) -> JoinAnswer {
    let (mut peer, mut leader) = (peer.clone(), String::new());
    for _ in 0..=REDIRECTS_MAX {
        match links.join(&peer, request.clone(), ANSWER_TIMEOUT).await {
            Ok(JoinReply::Welcome { cluster, nodes }) => {
                return JoinAnswer::Welcome { cluster, nodes };
            }
            Ok(JoinReply::Redirect(record)) => {
                peer = PeerAddress::from(&record);
                leader = format!("the leader, node {}: ", record.id);
            }
            Ok(JoinReply::Refused(refusal)) => return JoinAnswer::Refused(refusal),
            Ok(JoinReply::Retry(cause)) => return JoinAnswer::NotNow(cause),
            Err(error @ JoinError::CookieMismatch) => {
                return JoinAnswer::Refused(error.to_string());
            }
            // This one lists the addresses itself.
            Err(error @ JoinError::Unreachable(_)) => {
                return JoinAnswer::NotNow(format!("{leader}{error}"));
            }
            Err(error) => {
                return JoinAnswer::NotNow(format!(
                    "{leader}{error} at {}",
                    peer.texts().join(", ")
                ));
            }
        }
    }
    JoinAnswer::NotNow("too many redirects between nodes".to_owned())
}
