//! Limits on what one ticket, and all tickets together, can make the server hold.

use aspen_core::runtime::memory::{Budget, Exhausted, Permit};
use bytes::Bytes;

use crate::problem::{Code, Problem, Result};

pub(crate) const HTTP_CONNECTIONS_MAX: usize = 8_192;

// These apply to each ticket. See `server_size` for the total.
const HTTP_REQUESTS_MAX: usize = 1_024;
const HTTP_WATCHES_MAX: usize = 2_048;

/// Separate from other requests, which renew leases and end the waits.
const HTTP_WAITS_MAX: usize = 1_024;

/// Requests whose body is slow to arrive.
const HTTP_UPLOADS_MAX: usize = 1_024;

/// Requests that can each read megabytes before their response is counted.
const HTTP_QUERIES_MAX: usize = 64;

/// Request bodies, their parsed form, and unsent responses.
const HTTP_BUFFERED_BYTES_MAX: usize = 512 << 20;

/// Smaller bodies are bounded by the number of connections, so they pass when memory is short.
pub(crate) const SMALL_BYTES: usize = 16 * 1024;

const _: () = assert!(
    server_size(HTTP_REQUESTS_MAX + HTTP_WATCHES_MAX + HTTP_WAITS_MAX + HTTP_UPLOADS_MAX)
        < HTTP_CONNECTIONS_MAX
);

/// Leaves room for others while one ticket is at its limit.
const fn server_size(ticket_size: usize) -> usize {
    ticket_size + ticket_size / 4
}

#[derive(Clone)]
pub(crate) struct Limits {
    pub(crate) requests: Limit,
    pub(crate) watches: Limit,
    pub(crate) waits: Limit,
    pub(crate) uploads: Limit,
    pub(crate) queries: Limit,
    pub(crate) memory: Limit,
}

/// A budget, and its name in errors. A ticket's is a part of the server's.
#[derive(Clone)]
pub(crate) struct Limit {
    name: &'static str,
    pub(crate) budget: Budget,
}

impl Limits {
    pub(crate) fn of_server() -> Self {
        let limit = |name, size| Limit::new(name, server_size(size));
        Self {
            requests: limit("HTTP_REQUESTS_MAX", HTTP_REQUESTS_MAX),
            watches: limit("HTTP_WATCHES_MAX", HTTP_WATCHES_MAX),
            waits: limit("HTTP_WAITS_MAX", HTTP_WAITS_MAX),
            uploads: limit("HTTP_UPLOADS_MAX", HTTP_UPLOADS_MAX),
            queries: limit("HTTP_QUERIES_MAX", HTTP_QUERIES_MAX),
            memory: limit("HTTP_BUFFERED_BYTES_MAX", HTTP_BUFFERED_BYTES_MAX),
        }
    }

    /// Returns whether requests are about to be refused. Stalled writes cannot always be shed, so
    /// their limit counts as reached earlier.
    pub(crate) fn is_crowded(&self) -> bool {
        self.queries.budget.levels().any(|level| level.used() >= level.max())
            || self.requests.budget.levels().any(|level| level.used() > level.max() / 4 * 3)
    }

    pub(crate) fn for_ticket(&self) -> Self {
        Self {
            requests: self.requests.share(HTTP_REQUESTS_MAX),
            watches: self.watches.share(HTTP_WATCHES_MAX),
            waits: self.waits.share(HTTP_WAITS_MAX),
            uploads: self.uploads.share(HTTP_UPLOADS_MAX),
            queries: self.queries.share(HTTP_QUERIES_MAX),
            memory: self.memory.share(HTTP_BUFFERED_BYTES_MAX),
        }
    }
}

impl Limit {
    pub(crate) fn new(name: &'static str, size: usize) -> Self {
        Self { name, budget: Budget::new(size) }
    }

    fn share(&self, size: usize) -> Self {
        Self { name: self.name, budget: self.budget.part(size) }
    }

    pub(crate) fn take(&self, amount: usize) -> Result<Permit> {
        self.budget.try_take(amount).map_err(|level| self.exceeded(level))
    }

    /// Takes one unit, and waits briefly for it, so that a burst is not refused.
    pub(crate) async fn take_soon(&self) -> Result<Permit> {
        self.budget.take_soon(1).await.map_err(|level| self.exceeded(level))
    }

    /// Counts bytes against the limit until they are dropped.
    pub(crate) fn hold(&self, bytes: Bytes) -> Result<Bytes> {
        if bytes.len() <= SMALL_BYTES {
            return Ok(bytes);
        }
        Ok(Bytes::from_owner(HeldBytes { _permit: self.take(bytes.len())?, bytes }))
    }

    fn exceeded(&self, Exhausted { max, is_part }: Exhausted) -> Problem {
        let (holder, name) = (if is_part { "ticket" } else { "server" }, self.name);
        Code::Overloaded.because(format!("the {holder} is at its limit of {max} ({name}); retry"))
    }
}

struct HeldBytes {
    bytes: Bytes,
    _permit: Permit,
}

impl AsRef<[u8]> for HeldBytes {
    fn as_ref(&self) -> &[u8] {
        &self.bytes
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_ticket_is_crowded_before_its_requests_are_refused() {
        let limits = Limits::of_server().for_ticket();
        for (limit, room) in [(&limits.queries, 63), (&limits.requests, 768)] {
            let mut held = limit.take(room).unwrap();
            assert!(!limits.is_crowded());
            held.merge(limit.take(1).unwrap());
            assert!(limits.is_crowded());
        }
    }

    #[test]
    fn a_ticket_at_its_limit_leaves_room_for_another() {
        let server = Limits::of_server();
        let [greedy, other] = [server.for_ticket().queries, server.for_ticket().queries];
        let held = greedy.take(64).unwrap();
        assert!(greedy.take(1).is_err());
        assert!(other.take(16).is_ok() && other.take(17).is_err());
        drop(held);
        assert!(other.take(64).is_ok());
    }
}
