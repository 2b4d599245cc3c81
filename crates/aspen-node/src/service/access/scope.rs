//! Enforcement of a ticket's prefixes. Every request of a scoped ticket passes through here.
//!
//! The matches on requests have no wildcard that allows anything, and encoded requests must
//! implement [`Touches`], so a new kind of request does not compile until it is classified.
//!
//! Shards store no owners. Instead, the ids of sessions and transactions are tagged with the
//! ticket's id on their way in, and leases must have ids from the scope's own block.

mod lease_credit;
mod quotas;
mod redact;
mod targets;
mod writes;

use aspen_core::access::{KeySet, LeaseOwner, TicketTag};
use aspen_core::request::access::{IssueTicket, TicketRecord};
use aspen_core::{
    ClientRequest, ControlRequest, Key, KeyRange, LeaseId, LeaseRequest, ReadConflict, WatchError,
    WatchPoll,
};

use crate::base::registry::Registry;
use crate::service::Service;
use crate::service::refusal::Refusal;
pub(crate) use quotas::Quotas;
pub(in crate::service) use quotas::Reservation;
pub(super) use redact::Afterwards;
pub(in crate::service) use targets::Touches;
pub(super) use writes::commit_wait;

/// How much of a key, and how many prefixes, a denial shows.
const SHOWN_BYTES: usize = 48;
const SHOWN_PREFIXES: usize = 4;

/// A denial of a key with one of these suggests a namespace.
const LAYER_PREFIXES: [&[u8]; 4] = [b"coordination/", b"timeseries/", b"table/", b"\xfe"];

/// The reason of a denial, if any.
type Verdict = Result<(), String>;

pub(crate) struct Scope {
    pub(crate) tag: TicketTag,
    pub(crate) keys: KeySet,
    owner: LeaseOwner,
    who: String,
    /// The prefixes, for denials.
    shown: String,
}

pub(crate) fn keys_of(terms: &IssueTicket) -> KeySet {
    terms.prefixes.iter().cloned().map(KeyRange::prefix).collect()
}

impl Scope {
    /// Returns `None` for a ticket without prefixes.
    pub(crate) fn of(TicketRecord { terms, lease_owner, .. }: &TicketRecord) -> Option<Self> {
        let mut shown: Vec<_> =
            terms.prefixes.iter().take(SHOWN_PREFIXES).map(|it| quoted(it)).collect();
        shown.extend((terms.prefixes.len() > SHOWN_PREFIXES).then(|| "…".to_owned()));
        let (who, keys) = (format!("ticket {}", terms.name), keys_of(terms));
        (!terms.prefixes.is_empty()).then(|| Self {
            tag: terms.id.tag(),
            keys,
            owner: *lease_owner,
            who,
            shown: shown.join(", "),
        })
    }

    /// Refuses a request, or rewrites it to stay within the scope. Returns what its response needs.
    pub(in crate::service) fn confine(
        &self,
        service: &Service,
        registry: &Registry,
        request: &mut ClientRequest,
    ) -> Result<Option<Afterwards>, Refusal> {
        if let Some(group) = request.group().filter(|it| it.shard_id().is_none()) {
            return Err(Refusal::Denied(self.excludes(&format!("the group {group}"))));
        }
        let verdict = match request {
            ClientRequest::Read { request, .. } => {
                request.keys.iter().try_for_each(|key| self.check_key(key))
            }
            // A cursor can only narrow the range.
            ClientRequest::Scan { request, .. } => self.check_range(&request.range),
            ClientRequest::Validate { reads, .. } => {
                reads.iter().try_for_each(|read| self.check_read(read))
            }
            // The range matters only for the listed transactions, and the reply has no keys.
            ClientRequest::Parts { request, .. } if request.transactions.is_empty() => Ok(()),
            ClientRequest::Parts { request, .. } => self.check_range(&request.range),
            ClientRequest::Propose { group, session, command } => {
                session.iter_mut().for_each(|stamp| self.tag_session(&mut stamp.client));
                return self.confine_command(registry, *group, command).map(|()| None);
            }
            ClientRequest::Watch { poll, .. } => return Ok(Some(self.confine_poll(service, poll))),
            ClientRequest::Lease { request, .. } => {
                return self.confine_lease(request).map_err(Refusal::Denied);
            }
            ClientRequest::Sql { .. } | ClientRequest::SqlAllShards { .. } => {
                Err(self.excludes("SQL"))
            }
            // Its dispatch decodes it, and calls `check_target`.
            ClientRequest::Encoded(_) => Ok(()),
            // Clients need these to route their requests.
            ClientRequest::Control(ControlRequest::Status) => return Ok(Some(Afterwards::Status)),
            ClientRequest::Control(ControlRequest::Shards | ControlRequest::ShardEras) => Ok(()),
            ClientRequest::Control(_) => self.check_target(targets::Target::Cluster),
        };
        verdict.map(|()| None).map_err(Refusal::Denied)
    }

    /// Refuses watches one by one, because the others of the client share their session.
    fn confine_poll(&self, service: &Service, poll: &mut WatchPoll) -> Afterwards {
        let mut denied = Vec::new();
        poll.add.retain(|add| {
            let Err(reason) = self.check_range(&add.range) else { return true };
            service.audit.denied(&self.who, &reason);
            denied.push((add.id, WatchError::Denied(reason)));
            poll.wait_ms = 0;
            false
        });
        Afterwards::Watch { denied }
    }

    fn confine_lease(&self, request: &mut LeaseRequest) -> Result<Option<Afterwards>, String> {
        match request {
            LeaseRequest::KeepAlive { leases } | LeaseRequest::Ttls { leases } => {
                leases.iter().try_for_each(|lease| self.check_lease(*lease)).map(|()| None)
            }
            LeaseRequest::TimeToLive { lease, with_keys } => {
                let afterwards = Afterwards::LeaseStatus { with_keys: *with_keys };
                match lease.is_private() {
                    // Its key shows whose it is.
                    true => *with_keys = true,
                    false => self.check_lease(*lease)?,
                }
                Ok(Some(afterwards))
            }
            LeaseRequest::List { after } => {
                *after = LeaseId::new(self.owner.lease(0).get().saturating_sub(1)).max(*after);
                Ok(Some(Afterwards::LeaseList))
            }
        }
    }

    fn check_read(&self, read: &ReadConflict) -> Verdict {
        match read {
            ReadConflict::Key { key, .. } => self.check_key(key),
            ReadConflict::Range { range, .. } => self.check_range(range),
        }
    }

    fn check_key(&self, key: &Key) -> Verdict {
        match self.keys.contains(key.as_bytes()) {
            true => Ok(()),
            false => {
                Err(self
                    .excludes_keys(key.as_bytes(), &format!("the key {}", quoted(key.as_bytes()))))
            }
        }
    }

    fn check_range(&self, range: &KeyRange) -> Verdict {
        if self.keys.covers(range) {
            return Ok(());
        }
        let end = range.end.as_deref().map_or("the end".to_owned(), quoted);
        Err(self.excludes_keys(
            &range.start,
            &format!("the range from {} to {end}", quoted(&range.start)),
        ))
    }

    fn owns(&self, lease: LeaseId) -> bool {
        LeaseOwner::of(lease) == Some(self.owner)
    }

    fn check_lease(&self, lease: LeaseId) -> Verdict {
        let (first, last) = self.owner.leases().into_inner();
        let foreign = || self.excludes(&format!("lease {lease}; its leases are {first} to {last}"));
        self.owns(lease).then_some(()).ok_or_else(foreign)
    }

    fn excludes_keys(&self, first: &[u8], what: &str) -> String {
        let is_of_layer =
            LAYER_PREFIXES.iter().any(|it| first.windows(it.len()).any(|part| part == *it));
        let hint = "; set --namespace or `Aspen::namespace` to one of its prefixes";
        self.excludes(what) + if is_of_layer { hint } else { "" }
    }

    fn excludes(&self, what: &str) -> String {
        format!("{} is limited to {}, and cannot use {what}", self.who, self.shown)
    }
}

fn quoted(key: &[u8]) -> String {
    let more = if key.len() > SHOWN_BYTES { "…" } else { "" };
    format!("\"{}{more}\"", key[..key.len().min(SHOWN_BYTES)].escape_ascii())
}
