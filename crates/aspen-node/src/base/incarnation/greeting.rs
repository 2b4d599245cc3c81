//! The exchange in which two nodes accept or refuse each other's incarnation.

use std::time::Duration;

use aspen_core::runtime::{self, Instant};
use aspen_core::{GroupId, Lane, NodeId, PeerRejection, PeerRequest, TransportError, codec};
use bytes::Bytes;
use futures_util::FutureExt;
use futures_util::future::{BoxFuture, Shared};
use serde::{Deserialize, Serialize};

use super::IncarnationGuard;
use super::lineage::{Incarnation, IncarnationId, Lineage, Sighting};

/// Greetings and probes name a group that never exists, which versions before 0.1.5 report.
pub(super) const NO_GROUP: GroupId = GroupId::from_raw(u32::MAX);

/// [`Greeting`] → [`Greeting`].
const GREETING: u8 = 0;
/// Nothing → [`IncarnationId`].
const PROBE: u8 = 17;

const PROBE_TIMEOUT: Duration = Duration::from_secs(1);

/// The peer may probe this node and write a file before it answers.
const GREETING_TIMEOUT: Duration = Duration::from_secs(3);

/// How long callers share a greeting before another is sent.
const GREET_AGAIN_AFTER: Duration = Duration::from_millis(500);

#[derive(Debug, Serialize, Deserialize)]
struct Greeting {
    lineage: Lineage,
    /// What the sender knows of the receiver.
    seen: Option<Sighting>,
}

type Outcome = Shared<BoxFuture<'static, Result<(), TransportError>>>;

pub(super) struct PendingGreeting {
    sent: Instant,
    outcome: Outcome,
}

impl IncarnationGuard {
    /// Succeeds if the two nodes accept each other. The exchange continues if the future is
    /// dropped.
    pub(crate) fn greet(&self, peer: NodeId) -> Outcome {
        let mut state = self.state.lock();
        let is_running = |it: &&PendingGreeting| {
            it.outcome.peek().is_none() && runtime::elapsed(it.sent) < GREET_AGAIN_AFTER
        };
        if let Some(pending) = state.greetings.get(&peer).filter(is_running) {
            return pending.outcome.clone();
        }
        let this = self.this.clone();
        let task = runtime::spawn(async move { Some(this.upgrade()?.exchange(peer).await) });
        let stopping = move || Err(unreachable(peer, "this node is stopping"));
        let outcome = task.map(move |it| it.ok().flatten().unwrap_or_else(stopping));
        let outcome = outcome.boxed().shared();
        let pending = PendingGreeting { sent: runtime::now(), outcome: outcome.clone() };
        state.greetings.insert(peer, pending);
        outcome
    }

    async fn exchange(&self, peer: NodeId) -> Result<(), TransportError> {
        self.require_unrefused(peer)?;
        let payload = self.greeting_for(peer).map_err(|error| unreachable(peer, error))?;
        let request = PeerRequest { group: NO_GROUP, kind: GREETING, payload };
        let answer = self.transport.call(peer, Lane::Consensus, request, GREETING_TIMEOUT).await;
        if let Err(TransportError::Rejected { rejection: PeerRejection::NoSuchGroup(_), .. }) =
            answer
        {
            self.report_old_version(peer);
            return Err(unreachable(peer, "it runs version 0.1.4 or older; upgrade it"));
        }
        let theirs = codec::decode(&answer?).map_err(|error| unreachable(peer, error))?;
        self.require_mutual(peer, &theirs).await?;
        self.note_accepted_by(peer);
        self.save().await;
        Ok(())
    }

    async fn require_mutual(&self, peer: NodeId, theirs: &Greeting) -> Result<(), TransportError> {
        let is_accepted = self.receive(peer, theirs);
        if is_accepted && theirs.seen.as_ref().is_some_and(|it| it.latest == self.lineage.current())
        {
            return Ok(());
        }
        self.save().await;
        Err(unreachable(peer, "one of the two nodes may be running on a copied directory"))
    }

    fn note_accepted_by(&self, peer: NodeId) {
        let (mut state, number) = (self.state.lock(), self.lineage.current().number);
        let before = state.acquaintances.accepted_by.insert(peer, number).unwrap_or(0);
        // Only the first acceptance after a move matters at the next start.
        state.changes += u64::from(before < self.lineage.moved_at());
        self.set_checked();
    }

    pub(super) fn require_unrefused(&self, peer: NodeId) -> Result<(), TransportError> {
        self.refusal().map_or(Ok(()), |reason| Err(unreachable(peer, reason)))
    }

    fn greeting_for(&self, peer: NodeId) -> Result<Bytes, codec::CodecError> {
        let seen = self.state.lock().acquaintances.seen.get(&peer).cloned();
        codec::encode(&Greeting { lineage: self.lineage.clone(), seen })
    }

    /// Answers a greeting or a probe.
    pub(super) async fn answer(
        &self,
        peer: NodeId,
        request: &PeerRequest,
    ) -> Result<Bytes, PeerRejection> {
        let malformed = |error: codec::CodecError| PeerRejection::Malformed(error.to_string());
        match request.kind {
            PROBE => codec::encode(&self.lineage.current().id).map_err(malformed),
            GREETING => {
                let theirs: Greeting = codec::decode(&request.payload).map_err(malformed)?;
                if let Some(previous) = self.predecessor(peer, &theirs.lineage) {
                    self.probe(peer, previous, theirs.lineage.current()).await?;
                }
                self.receive(peer, &theirs);
                self.save().await;
                self.greeting_for(peer).map_err(malformed)
            }
            kind => Err(PeerRejection::Malformed(format!("unknown message kind {kind}"))),
        }
    }

    /// Returns the incarnation that accepting a lineage would replace.
    fn predecessor(&self, peer: NodeId, lineage: &Lineage) -> Option<Incarnation> {
        let state = self.state.lock();
        let seen = state.acquaintances.seen.get(&peer)?;
        (seen.latest != lineage.current() && !seen.excludes(lineage)).then_some(seen.latest)
    }

    /// A copy of a running node looks like a restart, except that the original still answers.
    async fn probe(
        &self,
        peer: NodeId,
        previous: Incarnation,
        new: Incarnation,
    ) -> Result<(), PeerRejection> {
        let request = PeerRequest { group: NO_GROUP, kind: PROBE, payload: Bytes::new() };
        match self.transport.call(peer, Lane::Consensus, request, PROBE_TIMEOUT).await {
            Ok(answer) if codec::decode(&answer).is_ok_and(|id| previous.id == id) => {
                let mut state = self.state.lock();
                state.acquaintances.seen.entry(peer).and_modify(|seen| seen.add_copy(new.id));
                state.changes += 1;
                Ok(())
            }
            Err(TransportError::Timeout { .. }) if self.transport.is_connected(peer) => {
                Err(PeerRejection::Unavailable("its previous process may still run".to_owned()))
            }
            Ok(_) | Err(_) => Ok(()),
        }
    }

    /// Accepts or refuses a peer's lineage. An accepted peer may refuse this node in turn.
    fn receive(&self, peer: NodeId, theirs: &Greeting) -> bool {
        let (mut state, current) = (self.state.lock(), theirs.lineage.current());
        let seen = state.acquaintances.seen.get(&peer);
        if seen.is_some_and(|seen| seen.excludes(&theirs.lineage)) {
            if state.refused_at.insert(peer, runtime::now()).is_none() {
                let addresses = theirs.lineage.addresses();
                tracing::warn!(node = %peer, ?addresses, "refused a copy of a node's directory");
            }
            return false;
        }
        let is_new = seen.is_none_or(|seen| seen.latest != current);
        state.changes += u64::from(is_new);
        state.acquaintances.seen.entry(peer).or_insert(Sighting::new(current)).latest = current;
        if theirs.seen.as_ref().is_some_and(|seen| seen.excludes(&self.lineage)) {
            state.acquaintances.refused_by.get_or_insert(peer);
            state.changes += 1;
            if let Some(reason) = state.acquaintances.refusal(self.node) {
                self.refusal.get_or_init(|| reason);
            }
            self.set_checked();
        }
        true
    }

    /// Returns the accepted incarnation of a peer.
    pub(super) fn accepted(&self, peer: NodeId) -> Option<IncarnationId> {
        Some(self.state.lock().acquaintances.seen.get(&peer)?.latest.id)
    }
}

fn unreachable(node: NodeId, detail: impl ToString) -> TransportError {
    TransportError::Unreachable { node, detail: detail.to_string() }
}
