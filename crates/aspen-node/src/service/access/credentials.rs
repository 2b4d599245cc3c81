//! Handlers that back up and restore named tickets and etcd's users.

use aspen_core::request::RequestError;
use aspen_core::request::access::TicketRecord;
use aspen_core::request::credentials::{
    Credentials, GetCredentials, GetCredentialsRevision, RestoreCredentials,
};
use aspen_core::{Caller, ErrorKind, Operation, Revision, TicketId, Value, runtime};

use super::scope::keys_of;
use super::tickets::{lease_owner, validate};
use crate::base::core::Core;
use crate::base::peers::remote;
use crate::base::registry::{self, NAMED_TICKETS_MAX, Registry, etcd, set_ticket};

pub(crate) async fn revision(
    core: &Core,
    caller: Caller,
    request: GetCredentialsRevision,
) -> Result<Revision, RequestError> {
    if !request.is_stale {
        return Ok(core.confirmed_registry().await?.credentials_revision);
    }
    let others = remote::request_all(core, core.nodes_to_ask(caller), &request).await;
    Ok(others.into_iter().fold(core.current_registry().await.credentials_revision, Revision::max))
}

pub(crate) async fn read(
    core: &Core,
    _: Caller,
    request: GetCredentials,
) -> Result<Credentials, RequestError> {
    let registry = core.current_registry().await;
    if registry.revision < request.at_least {
        return Err(RequestError::new(ErrorKind::Refresh, "the replica is behind"));
    }
    Ok(credentials_of(&registry))
}

fn credentials_of(registry: &Registry) -> Credentials {
    let tickets = registry.tickets.values().filter(|ticket| ticket.revoked_ms.is_none());
    Credentials { etcd_auth: registry.etcd.auth.clone(), tickets: tickets.cloned().collect() }
}

pub(crate) async fn restore(
    core: &Core,
    _: Caller,
    RestoreCredentials { credentials }: RestoreCredentials,
) -> Result<(), RequestError> {
    core.require_meta_leader()?;
    let decide = |registry: &Registry| {
        Ok([etcd_auth(registry, &credentials)?, tickets(registry.clone(), &credentials.tickets)?]
            .concat())
    };
    registry::change::<RequestError>(&core.meta(), decide).await?;
    if !credentials.etcd_auth.is_empty() {
        remote::propagate_registry(core).await;
    }
    Ok(())
}

fn etcd_auth(registry: &Registry, saved: &Credentials) -> Result<Vec<Operation>, RequestError> {
    let would_expose = registry.etcd.is_protected() && !saved.protects_etcd();
    if would_expose || saved.etcd_auth.is_empty() || saved.etcd_auth == registry.etcd.auth {
        return Ok(Vec::new());
    }
    // Only then is the meta group closed to tickets without admin rights.
    if registry.etcd.topology.is_none() {
        return Err(RequestError::invalid("there is no etcd keyspace"));
    }
    let too_large = |error| RequestError::invalid(format!("too many users and roles: {error}"));
    // With the old key, the tokens of an earlier password would be valid again.
    Ok(etcd::set_auth(
        Value::new(saved.etcd_auth.clone()).map_err(too_large)?,
        runtime::random_bytes(),
    ))
}

fn tickets(mut registry: Registry, saved: &[TicketRecord]) -> Result<Vec<Operation>, RequestError> {
    let (now_ms, mut operations) = (runtime::unix_time_ms(), Vec::new());
    for mut ticket in saved.iter().filter(|ticket| ticket.ended_at(now_ms).is_none()).cloned() {
        // This also keeps a revocation that is newer than the backup.
        if registry.tickets.contains_key(&ticket.terms.name) {
            continue;
        }
        if registry.tickets.len() >= NAMED_TICKETS_MAX {
            let detail = "too many named tickets (NAMED_TICKETS_MAX); restore into a new cluster";
            return Err(RequestError::invalid(detail));
        }
        ticket.terms.id = TicketId::new_named();
        validate(&ticket.terms).map_err(|error| RequestError::invalid(error.to_string()))?;
        if registry.tickets.values().any(|other| other.terms.id.tag() == ticket.terms.id.tag()) {
            return Err(RequestError::new(ErrorKind::Retry, "a new ticket's id is taken"));
        }
        if registry.tickets.values().any(|other| other.lease_owner == ticket.lease_owner) {
            ticket.lease_owner = lease_owner(&registry, &keys_of(&ticket.terms));
        }
        operations.push(set_ticket(&ticket.terms.name, Some(&ticket)));
        registry.tickets.insert(ticket.terms.name.clone(), ticket);
    }
    Ok(operations)
}
