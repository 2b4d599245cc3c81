//! The handler of a named ticket's connection, which stands in front of the node's service.

use std::num::NonZeroU64;
use std::sync::Arc;
use std::time::Duration;

use aspen_core::access::TicketHandler;
use aspen_core::request::RequestError;
use aspen_core::request::access::IssueTicket;
use aspen_core::{
    Caller, ClientRequest, ClientResponse, ControlRequest, EndpointKey, ErrorKind, JoinReply,
    JoinRequest, RequestHandler, TicketId, runtime,
};
use async_trait::async_trait;

use super::scope::{Afterwards, Reservation, Scope, commit_wait};
use crate::base::core::freshness::TRUSTED_FOR;
use crate::base::registry::Registry;
use crate::service::Service;
use crate::service::refusal::Refusal;

/// How soon an idle connection or a waiting watch notices a revocation.
const CHECK_INTERVAL: Duration = Duration::from_millis(250);

pub(crate) struct NamedTicket {
    service: Arc<Service>,
    terms: IssueTicket,
    /// The ticket as the audit log names it.
    pub(crate) who: String,
    pub(crate) scope: Option<Scope>,
}

impl NamedTicket {
    pub(crate) async fn admit(service: Arc<Service>, id: TicketId) -> Result<Self, RequestError> {
        let core = service.core.clone();
        let mut registry = core.trusted_registry(TRUSTED_FOR).await?;
        if registry.ticket(id).is_none() {
            // It may have been issued a moment ago.
            registry = core.confirmed_registry().await?;
        }
        let Some(record) = registry.ticket(id) else {
            service.audit.denied(&format!("ticket {id}"), "it is no longer in the registry");
            return Err(ended("the ticket", "revoked"));
        };
        let (terms, scope) = (record.terms.clone(), Scope::of(record));
        let ticket = Self { service, who: format!("ticket {}", terms.name), terms, scope };
        ticket.check().await.map(|_| ticket)
    }

    /// Returns the registry that shows the ticket to be active.
    async fn check(&self) -> Result<Arc<Registry>, RequestError> {
        let registry = self.service.core.trusted_registry(TRUSTED_FOR).await?;
        let record =
            registry.tickets.get(&self.terms.name).filter(|it| it.terms.id == self.terms.id);
        let Some(state) = record.map_or(Some("revoked"), |it| it.ended_at(runtime::unix_time_ms()))
        else {
            return Ok(registry);
        };
        self.service.audit.denied(&self.who, state);
        Err(ended(&self.who, state))
    }

    /// Watch sessions are keyed by endpoint, and a scoped ticket must not poll those of another.
    fn tagged(&self, caller: Caller) -> Caller {
        let Some(scope) = &self.scope else { return caller };
        Caller { endpoint: EndpointKey::new(scope.tag.mark(*caller.endpoint.as_bytes())), ..caller }
    }

    fn reservation(&self) -> Option<Reservation<'_>> {
        Some(self.service.quotas.reservation(&self.service.core, self.scope.as_ref()?))
    }

    fn confine(
        &self,
        registry: &Registry,
        request: &mut ClientRequest,
    ) -> Result<Option<Afterwards>, Refusal> {
        match (&self.scope, request) {
            (_, ClientRequest::Control(ControlRequest::Ticket { .. })) => {
                let detail = "a named ticket cannot issue an unnamed one, which would outlive it";
                Err(Refusal::Denied(detail.to_owned()))
            }
            (Some(scope), request) => scope.confine(&self.service, registry, request),
            (None, _) => Ok(None),
        }
    }

    fn refuse(&self, refusal: Refusal, request: &ClientRequest) -> ClientResponse {
        if let Refusal::Denied(reason) = &refusal {
            self.service.audit.denied(&self.who, reason);
        }
        let response = refusal.answer(request);
        self.service.core.counters.requests.record(runtime::now(), std::slice::from_ref(&response));
        response
    }
}

fn ended(who: &str, state: &str) -> RequestError {
    RequestError::new(ErrorKind::Denied, format!("{who} is {state}; ask for a new ticket"))
}

#[async_trait]
impl RequestHandler for NamedTicket {
    async fn handle(&self, caller: Caller, batch: Vec<ClientRequest>) -> Vec<ClientResponse> {
        let checked = self.check().await;
        let (mut exceptions, mut requests) = (Vec::new(), Vec::with_capacity(batch.len()));
        let mut reservation = self.reservation();
        for (position, mut request) in batch.into_iter().enumerate() {
            let mut confined = match &checked {
                Ok(registry) => self.confine(registry, &mut request),
                Err(error) if error.kind() == ErrorKind::Denied => {
                    Err(Refusal::Denied(error.to_string()))
                }
                Err(error) => Err(Refusal::Behind(error.to_string())),
            };
            if let (Ok(_), Some(reservation)) = (&confined, &mut reservation) {
                confined = reservation.add(&request).await.and(confined);
            }
            match confined {
                Ok(afterwards) => {
                    exceptions.extend(afterwards.map(|it| (position, Ok(it))));
                    requests.push(request);
                }
                Err(refusal) => exceptions.push((position, Err(self.refuse(refusal, &request)))),
            }
        }
        drop(checked);
        if self.scope.is_some()
            && let Some(wait) = requests.iter().filter_map(commit_wait).max()
        {
            Box::pin(runtime::sleep(wait)).await;
        }
        let mut responses = self.service.handle_as(Some(self), self.tagged(caller), requests).await;
        for (position, exception) in exceptions {
            match (exception, &self.scope, responses.get_mut(position)) {
                (Err(refusal), ..) => responses.insert(position.min(responses.len()), refusal),
                (Ok(afterwards), Some(scope), Some(response)) => scope.redact(afterwards, response),
                (Ok(_), ..) => {}
            }
        }
        responses
    }

    async fn join(&self, _: JoinRequest) -> JoinReply {
        JoinReply::Refused("joining needs the cookie".to_owned())
    }
}

#[async_trait]
impl TicketHandler for NamedTicket {
    fn rate_limits(&self) -> (Option<NonZeroU64>, Option<NonZeroU64>) {
        (self.terms.operations_per_s, self.terms.bytes_per_s)
    }

    fn is_scoped(&self) -> bool {
        self.scope.is_some()
    }

    async fn ended(&self) -> RequestError {
        loop {
            runtime::sleep(CHECK_INTERVAL).await;
            if let Err(error) = self.check().await {
                return error;
            }
        }
    }
}
