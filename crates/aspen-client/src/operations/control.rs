//! Control requests, which read or change the cluster itself.

use std::sync::Arc;
use std::time::Duration;

use aspen_core::{
    ClientRequest, ClientResponse, ControlError, ControlRequest, ControlResponse, GroupId,
};
use aspen_net::{CallError, PeerAddress};

use crate::retry::attempts::Attempts;
use crate::retry::deadline::Deadline;
use crate::routing::refresh::STATUS_TIMEOUT_MIN;
use crate::routing::routes::Affinity;
use crate::shared::Shared;

impl Shared {
    /// Sends a control request. When its answer was lost, only a repeatable one is sent again,
    /// since control requests carry no session: the caller checks the status first.
    pub(crate) async fn control(
        self: &Arc<Self>,
        request: ControlRequest,
    ) -> Result<ControlResponse, ControlError> {
        let (group, affinity) = route(&request);
        let deadline = Deadline::after(match is_repeatable(&request) {
            true => self.options.request_timeout(),
            false => self.options.control_timeout(),
        });
        let attempts = Attempts::new(self, group, affinity, deadline);
        ControlCall { shared: self, attempts, request, refusal: None }.run().await
    }
}

/// The node that serves a control request: for one group its leader, for all groups the leader of
/// the meta group, for reads any node.
fn route(request: &ControlRequest) -> (GroupId, Affinity) {
    match request {
        ControlRequest::Status
        | ControlRequest::Ticket { .. }
        | ControlRequest::Shards
        | ControlRequest::NodeReports
        | ControlRequest::ConnectPeer { .. }
        | ControlRequest::ShardEras => (GroupId::META, Affinity::Any),
        ControlRequest::Metrics { group }
        | ControlRequest::Init { group, .. }
        | ControlRequest::TransferLeader { group, .. }
        | ControlRequest::TriggerSnapshot { group } => (*group, Affinity::Leader),
        ControlRequest::AddLearner { .. }
        | ControlRequest::ChangeMembership { .. }
        | ControlRequest::RemoveNode { .. }
        | ControlRequest::MoveShard { .. }
        | ControlRequest::BalanceShards
        | ControlRequest::DrainNode { .. }
        | ControlRequest::Resize(_) => (GroupId::META, Affinity::Leader),
    }
}

/// Whether the request can be retried after a lost answer: it changes nothing, or a repetition has
/// no effect. Nodes answer it at once.
fn is_repeatable(request: &ControlRequest) -> bool {
    matches!(
        request,
        ControlRequest::Status
            | ControlRequest::Ticket { .. }
            | ControlRequest::Metrics { .. }
            | ControlRequest::Shards
            | ControlRequest::ShardEras
            | ControlRequest::Resize(_)
            | ControlRequest::NodeReports
            | ControlRequest::ConnectPeer { .. }
    )
}

struct ControlCall<'a> {
    shared: &'a Arc<Shared>,
    attempts: Attempts<'a>,
    request: ControlRequest,
    /// The last reason that a node has given.
    refusal: Option<String>,
}

impl ControlCall<'_> {
    async fn run(mut self) -> Result<ControlResponse, ControlError> {
        while let Some(peer) = self.attempts.next().await {
            let request = ClientRequest::Control(self.request.clone());
            let answer = self.shared.channel.call(&peer, request, self.attempt_timeout()).await;
            match answer {
                Ok(ClientResponse::Control(Ok(response))) => {
                    // Every first request waits for the shards, and so has the right time.
                    if matches!(response, ControlResponse::Shards(_)) {
                        self.shared.check_clock(&peer).await;
                    }
                    return Ok(self.learn(response));
                }
                Ok(ClientResponse::Control(Err(error))) => self.refused(&peer, error)?,
                Ok(_) => {
                    let detail = "the response type does not match the request";
                    return Err(ControlError::Bug(detail.to_owned()));
                }
                Err(error) => self.call_failed(&peer, error)?,
            }
        }
        Err(ControlError::Unavailable(self.describe_end()))
    }

    /// A node's reason tells more than the failure of a later attempt.
    fn describe_end(&self) -> String {
        let end = self.attempts.describe_end();
        match &self.refusal {
            Some(refusal) if !end.contains(refusal) => format!("{refusal}; {end}"),
            _ => end,
        }
    }

    /// Updates the routing table when the response is a status.
    fn learn(&self, response: ControlResponse) -> ControlResponse {
        if let ControlResponse::Status(status) = &response {
            self.shared.routes.learn(status);
        }
        response
    }

    fn attempt_timeout(&self) -> Duration {
        if matches!(self.request, ControlRequest::Status | ControlRequest::NodeReports) {
            self.attempts.timeout(0).max(STATUS_TIMEOUT_MIN).min(self.attempts.remaining())
        } else if is_repeatable(&self.request) {
            self.attempts.timeout(0)
        } else {
            self.attempts.remaining()
        }
    }

    fn refused(&mut self, peer: &PeerAddress, error: ControlError) -> Result<(), ControlError> {
        match error {
            ControlError::NotLeader(hint) => self.attempts.not_leader(peer, &hint),
            ControlError::NoSuchGroup(_) if self.attempts.round_is_over() => return Err(error),
            ControlError::NoSuchGroup(_) => self.attempts.try_another(&error),
            ControlError::Unavailable(ref reason) if is_repeatable(&self.request) => {
                self.refusal = Some(reason.clone());
                self.attempts.try_another(&error);
            }
            error => return Err(error),
        }
        Ok(())
    }

    fn call_failed(&mut self, peer: &PeerAddress, error: CallError) -> Result<(), ControlError> {
        self.attempts.call_failed(peer, &error);
        match error {
            CallError::Denied(detail) => Err(ControlError::Denied(detail)),
            CallError::TooLarge { .. } => Err(ControlError::Invalid(error.to_string())),
            CallError::Lost(_) | CallError::Timeout if !is_repeatable(&self.request) => {
                Err(ControlError::Timeout(format!("the answer was lost: {error}")))
            }
            CallError::Unreachable(_) | CallError::Lost(_) | CallError::Timeout => Ok(()),
        }
    }
}
