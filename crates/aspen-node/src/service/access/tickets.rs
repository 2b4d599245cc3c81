//! Handlers that issue, list and revoke named tickets, and report on cookies.

use aspen_core::access::{KeySet, LeaseOwner};
use aspen_core::request::RequestError;
use aspen_core::request::access::{
    CookieReport, GetCookies, IssueTicket, ListTickets, ReissueTicket, RevokeTicket, TicketRecord,
};
use aspen_core::{Caller, ErrorKind, InvalidRequest, NodeId, Operation, Rights, codec, runtime};
use aspen_net::Ticket;

use super::scope::keys_of;
use crate::base::core::Core;
use crate::base::peers::remote;
use crate::base::registry::{self, NAMED_TICKETS_MAX, Registry, set_ticket};

const TICKET_NAME_BYTES_MAX: usize = 64;
/// The total length of a ticket's prefixes.
const TICKET_PREFIX_BYTES_MAX: usize = 4_096;

type Result<T> = std::result::Result<T, RequestError>;

pub(crate) async fn issue(core: &Core, caller: Caller, terms: IssueTicket) -> Result<String> {
    validate(&terms).map_err(|error| RequestError::invalid(error.to_string()))?;
    core.require_meta_leader()?;
    let issued_ms = runtime::unix_time_ms();
    let asked_ms = terms.ttl_ms.map(|ttl_ms| issued_ms.saturating_add(ttl_ms));
    let expires_ms = asked_ms.into_iter().chain(caller.expires_ms).min();
    let record = |registry: &Registry| {
        let (terms, lease_owner) = (terms.clone(), lease_owner(registry, &keys_of(&terms)));
        TicketRecord { terms, issued_ms, expires_ms, revoked_ms: None, lease_owner }
    };
    let has_tag = |it: &&TicketRecord| it.terms.id.tag() == terms.id.tag();
    let decide = |registry: &Registry| match registry.tickets.values().find(has_tag) {
        Some(issued) if issued.terms == terms => Ok(Vec::new()),
        Some(_) => Err(RequestError::invalid("id: another ticket has it")),
        None => insertion(registry, &record(registry)),
    };
    let before = registry::change(&core.meta(), decide).await?;
    text(core, caller, &before.ticket(terms.id).cloned().unwrap_or_else(|| record(&before)))
}

pub(crate) fn validate(terms: &IssueTicket) -> std::result::Result<(), InvalidRequest> {
    let IssueTicket { id, name, rights, prefixes, .. } = terms;
    let is_plain = |byte: u8| byte.is_ascii_alphanumeric() || b"-_.@".contains(&byte);
    let bytes: usize = prefixes.iter().map(|prefix| prefix.len()).sum();
    InvalidRequest::check_limit("TICKET_NAME_BYTES_MAX", TICKET_NAME_BYTES_MAX, name.len())?;
    InvalidRequest::check_limit("TICKET_PREFIX_BYTES_MAX", TICKET_PREFIX_BYTES_MAX, bytes)?;
    let problems = [
        (!id.is_named(), "id: it must come from `TicketId::new_named`"),
        (
            name.is_empty() || !name.bytes().all(is_plain),
            "name: use ASCII letters, digits and -_.@",
        ),
        (prefixes.iter().any(|it| it.is_empty()), "prefix: an empty one would cover all keys"),
        (*rights == Rights::Admin && bytes > 0, "rights: an admin ticket cannot have prefixes"),
    ];
    problems.iter().find(|it| it.0).map_or(Ok(()), |it| Err(InvalidRequest::new(it.1)))
}

/// The owner follows from the scope, so a replacement of a ticket finds the same leases, even in a
/// cluster that was restored from a backup.
pub(crate) fn lease_owner(registry: &Registry, keys: &KeySet) -> LeaseOwner {
    let mut number = seahash::hash(&codec::encode(keys).unwrap_or_default());
    let is_taken = |owner| {
        registry.tickets.values().any(|it| it.lease_owner == owner && keys_of(&it.terms) != *keys)
    };
    while is_taken(LeaseOwner::new(number)) {
        number = number.wrapping_add(1);
    }
    LeaseOwner::new(number)
}

fn insertion(registry: &Registry, new: &TicketRecord) -> Result<Vec<Operation>> {
    let (name, has_ended) =
        (&new.terms.name, |it: &&TicketRecord| it.ended_at(new.issued_ms).is_some());
    let mut operations = vec![set_ticket(name, Some(new))];
    match registry.tickets.get(name) {
        Some(old) if !has_ended(&old) => {
            return Err(RequestError::invalid(format!(
                "ticket {name} exists; revoke it first, or print it with `aspen ticket reissue`"
            )));
        }
        None if registry.tickets.len() >= NAMED_TICKETS_MAX => {
            let oldest = registry.tickets.values().filter(has_ended).min_by_key(|it| it.issued_ms);
            let full = format!("{NAMED_TICKETS_MAX} tickets are active (NAMED_TICKETS_MAX)");
            operations
                .push(set_ticket(&oldest.ok_or(RequestError::invalid(full))?.terms.name, None));
        }
        _ => {}
    }
    Ok(operations)
}

pub(crate) async fn reissue(core: &Core, caller: Caller, request: ReissueTicket) -> Result<String> {
    text(core, caller, find(&*core.confirmed_registry().await?, &request.name)?)
}

fn text(core: &Core, caller: Caller, record: &TicketRecord) -> Result<String> {
    if let Some(state) = record.ended_at(runtime::unix_time_ms()) {
        return Err(RequestError::invalid(format!("ticket {} is {state}", record.terms.name)));
    }
    if caller.expires_ms.unwrap_or(u64::MAX) < record.expires_ms.unwrap_or(u64::MAX) {
        return Err(RequestError::new(ErrorKind::Denied, "that ticket outlasts the one in use"));
    }
    let no_network = || RequestError::invalid("this node has no network, so it issues no tickets");
    let grant = Some(core.links.named_grant(record).ok_or_else(no_network)?);
    let peers = core.directory.ticket_peers(core.node);
    Ok(Ticket { cluster: core.cluster, peers, grant }.to_string())
}

pub(crate) async fn revoke(
    core: &Core,
    _: Caller,
    RevokeTicket { name }: RevokeTicket,
) -> Result<()> {
    core.require_meta_leader()?;
    let decide = |registry: &Registry| -> Result<_> {
        let mut record = find(registry, &name)?.clone();
        record.revoked_ms.get_or_insert_with(runtime::unix_time_ms);
        Ok(vec![set_ticket(&name, Some(&record))])
    };
    Ok(registry::change(&core.meta(), decide).await.map(drop)?)
}

fn find<'a>(registry: &'a Registry, name: &str) -> Result<&'a TicketRecord> {
    let missing = || RequestError::invalid("no ticket has this name; see `aspen ticket list`");
    registry.tickets.get(name).ok_or_else(missing)
}

pub(crate) async fn list(core: &Core, _: Caller, _: ListTickets) -> Result<Vec<TicketRecord>> {
    Ok(core.confirmed_registry().await?.tickets.values().cloned().collect())
}

pub(crate) async fn cookies(
    core: &Core,
    caller: Caller,
    request: GetCookies,
) -> Result<Vec<(NodeId, CookieReport)>> {
    let (mut own, registry) = (core.links.cookie_report(), core.registry());
    for user in own.iter_mut().flat_map(|report| &mut report.users) {
        user.name = registry.ticket(user.ticket).map(|record| record.terms.name.clone());
    }
    let others =
        remote::request_all(core, core.nodes_to_ask(caller), &request).await.into_iter().flatten();
    Ok(others.chain(own.map(|report| (core.node, report))).collect())
}
