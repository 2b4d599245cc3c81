//! Leaving a node that has accepted a request and lost the lead before it answered.
//!
//! A node whose disk hangs never answers, and its connection stays open. Requests that wait for
//! long ask the other replicas who leads, so that they need not wait for their attempt's timeout.

use std::collections::BTreeSet;
use std::future::pending;
use std::pin::pin;
use std::time::Duration;

use aspen_core::request::health::GetLeader;
use aspen_core::request::{EncodedRequest, decode_response};
use aspen_core::runtime::progress::Progress;
use aspen_core::runtime::{self, Instant};
use aspen_core::{EndpointKey, Term};
use aspen_net::{CallError, PeerAddress};
use parking_lot::Mutex;

use crate::ShardClient;
use crate::retry::attempts::SLOW_ANSWER;
use crate::routing::routes::Affinity;

/// How often the client asks once an answer is slow, for all requests to a group together.
const ASK_INTERVAL: Duration = Duration::from_millis(200);
const ASK_TIMEOUT: Duration = Duration::from_millis(500);

/// How long an answer from another node than the leader may pause before it is abandoned.
const ANSWER_PAUSE_MAX: Duration = Duration::from_secs(2);

/// What the other replicas of a group have said about its leader.
#[derive(Debug, Default)]
pub(crate) struct Succession {
    asked: Mutex<Option<Instant>>,
    /// The leader of the highest term, and when the client last asked and was told so. It has no
    /// endpoint if it has joined since the last refresh; a redirect then supplies one.
    named: Mutex<Option<(Term, Option<EndpointKey>, Instant)>>,
}

impl ShardClient {
    /// Waits for a call to the presumed leader. It times out early if another node leads.
    ///
    /// Followers answer reads too, so a read passes its progress and continues while it makes some.
    pub(crate) async fn unless_deposed<T>(
        &self,
        peer: &PeerAddress,
        read_progress: Option<&Progress>,
        call: impl Future<Output = Result<T, CallError>>,
    ) -> Result<T, CallError> {
        let deposed = async {
            runtime::sleep(SLOW_ANSWER).await;
            self.shared.routes.slow(peer.endpoint);
            Box::pin(self.wait_for_successor(peer.endpoint)).await;
            if let Some(progress) = read_progress {
                let _stalled = progress.extend(ANSWER_PAUSE_MAX, pin!(pending::<()>())).await;
            }
        };
        tokio::select! {
            biased;
            result = call => result,
            () = deposed, if !runtime::planted("client-waits-for-sick-leader") => {
                Err(CallError::Timeout)
            }
        }
    }

    async fn wait_for_successor(&self, peer: EndpointKey) {
        let (Succession { asked, named }, began) = (&self.group.succession, runtime::now());
        loop {
            let now = runtime::now();
            if asked.lock().is_none_or(|at| now >= at + ASK_INTERVAL) {
                *asked.lock() = Some(now);
                self.ask_for_leader(peer).await;
            }
            if named.lock().is_some_and(|(_, leader, at)| leader != Some(peer) && at >= began) {
                return;
            }
            runtime::sleep_until(now + ASK_INTERVAL).await;
        }
    }

    async fn ask_for_leader(&self, except: EndpointKey) -> Option<()> {
        let (group, routes, began) = (self.group(), &self.shared.routes, runtime::now());
        let other = routes.pick(group, Affinity::Any, &BTreeSet::from([except]))?;
        let request = EncodedRequest::new(&GetLeader { group }).ok()?;
        let response = self.shared.channel.call(&other, request.into(), ASK_TIMEOUT).await;
        let response = response.inspect_err(|_| routes.slow(other.endpoint)).ok()?;
        let (term, node) = decode_response::<GetLeader>(response).ok()??;
        let mut named = self.group.succession.named.lock();
        if named.is_none_or(|(known, ..)| term >= known) {
            *named = Some((term, routes.set_leader(group, node), began));
        }
        Some(())
    }
}
