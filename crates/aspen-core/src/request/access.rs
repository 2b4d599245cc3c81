//! Requests about named tickets and the rotation of the cookie.

use std::num::NonZeroU64;

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use crate::access::LeaseOwner;
use crate::codec::bounded::bounded_by;
use crate::{Rights, TicketId};

/// How many prefixes a ticket may have.
pub const TICKET_PREFIXES_MAX: usize = 64;

bounded_by!(prefixes_bound, TICKET_PREFIXES_MAX);

/// Issues a named ticket, and responds with its text.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct IssueTicket {
    /// From [`TicketId::new_named`]. Repeating the request returns the same ticket.
    pub id: TicketId,
    /// A name that no active ticket has.
    pub name: String,
    /// What the holder may do. A ticket with prefixes cannot have admin rights.
    pub rights: Rights,
    /// The prefixes of the keys that the holder may use. Without any, the ticket is not scoped.
    #[serde(with = "prefixes_bound")]
    pub prefixes: Vec<Bytes>,
    /// The lifetime in milliseconds, which is at most that of the caller's ticket.
    pub ttl_ms: Option<u64>,
    /// The maximum number of requests per second to each node.
    pub operations_per_s: Option<NonZeroU64>,
    /// The maximum number of bytes per second to and from each node.
    pub bytes_per_s: Option<NonZeroU64>,
}

impl IssueTicket {
    /// Creates the request for a ticket without expiry or rate limits.
    pub fn new(
        name: impl Into<String>,
        rights: Rights,
        prefixes: impl IntoIterator<Item: Into<Bytes>>,
    ) -> Self {
        let (id, prefixes) =
            (TicketId::new_named(), prefixes.into_iter().map(Into::into).collect());
        let (ttl_ms, operations_per_s, bytes_per_s) = (None, None, None);
        Self { id, name: name.into(), rights, prefixes, ttl_ms, operations_per_s, bytes_per_s }
    }
}

/// Asks for the text of an active named ticket, with the current cookie and nodes.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReissueTicket {
    /// The ticket's name.
    pub name: String,
}

/// Revokes a named ticket permanently.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RevokeTicket {
    /// The ticket's name.
    pub name: String,
}

/// Lists the named tickets, ordered by name.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ListTickets;

/// What the registry stores about a named ticket. It contains no secret.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct TicketRecord {
    /// The request that issued it.
    pub terms: IssueTicket,
    /// When it was issued, in Unix milliseconds.
    pub issued_ms: u64,
    /// When it expires.
    pub expires_ms: Option<u64>,
    /// When it was revoked.
    pub revoked_ms: Option<u64>,
    /// The owner of its leases, if it is scoped.
    pub lease_owner: LeaseOwner,
}

impl TicketRecord {
    /// Returns `"revoked"` or `"expired"`, or `None` if the ticket is active at that time.
    pub fn ended_at(&self, now_ms: u64) -> Option<&'static str> {
        let expired = self.expires_ms.filter(|at_ms| now_ms >= *at_ms).map(|_| "expired");
        self.revoked_ms.map(|_| "revoked").or(expired)
    }
}

/// Asks every node that responds for its cookies, and for who uses the secondary one.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct GetCookies;

/// The cookies of one node.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct CookieReport {
    /// The fingerprint of the cookie that it issues tickets with.
    pub primary: u32,
    /// The fingerprint of the cookie that it also accepts.
    pub secondary: Option<u32>,
    /// The most recently used tickets of the secondary cookie, since the node started.
    pub users: Vec<CookieUser>,
}

/// A ticket of the secondary cookie.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct CookieUser {
    /// Its id.
    pub ticket: TicketId,
    /// Its name, if it has one.
    pub name: Option<String>,
    /// Where its latest connection came from.
    pub address: String,
    /// How many connections are open.
    pub connections: u32,
    /// When a connection was last opened or closed, in Unix milliseconds.
    pub last_ms: u64,
}
