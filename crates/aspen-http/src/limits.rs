//! Limits on what one ticket, and all tickets together, can make the server hold.

use std::sync::Arc;
use std::time::Duration;

use aspen_core::runtime;
use bytes::Bytes;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

use crate::problem::{Code, Problem, Result};

pub(crate) const HTTP_CONNECTIONS_MAX: u32 = 8_192;

// These apply to each ticket. See `server_size` for the total.
const HTTP_REQUESTS_MAX: u32 = 1_024;
const HTTP_WATCHES_MAX: u32 = 2_048;

/// Separate from other requests, which renew leases and end the waits.
const HTTP_WAITS_MAX: u32 = 1_024;

/// Requests whose body is slow to arrive.
const HTTP_UPLOADS_MAX: u32 = 1_024;

/// Requests that can each read megabytes before their response is counted.
const HTTP_QUERIES_MAX: u32 = 64;

/// Request bodies, their parsed form, and unsent responses.
const HTTP_BUFFERED_BYTES_MAX: u32 = 512 << 20;

/// Smaller bodies are bounded by the number of connections, so they pass when memory is short.
pub(crate) const SMALL_BYTES: usize = 16 * 1024;

const QUEUE_TIMEOUT: Duration = Duration::from_secs(2);

const _: () = assert!(
    server_size(HTTP_REQUESTS_MAX + HTTP_WATCHES_MAX + HTTP_WAITS_MAX + HTTP_UPLOADS_MAX)
        < HTTP_CONNECTIONS_MAX
);

/// Leaves room for others while one ticket is at its limit.
const fn server_size(ticket_size: u32) -> u32 {
    ticket_size + ticket_size / 4
}

/// An amount that is returned to its limits when this is dropped.
#[derive(Debug)]
pub(crate) struct Permit(Vec<OwnedSemaphorePermit>);

#[derive(Clone)]
pub(crate) struct Limits {
    pub(crate) requests: Limit,
    pub(crate) watches: Limit,
    pub(crate) waits: Limit,
    pub(crate) uploads: Limit,
    pub(crate) queries: Limit,
    pub(crate) memory: Limit,
}

#[derive(Clone)]
pub(crate) struct Limit {
    name: &'static str,
    size: u32,
    free: Arc<Semaphore>,
    /// The server's limit, if this one is a ticket's.
    server: Option<Box<Limit>>,
}

impl Permit {
    /// Adds a permit of the same limit.
    pub(crate) fn merge(&mut self, other: Self) {
        self.0.iter_mut().zip(other.0).for_each(|(own, other)| own.merge(other));
    }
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
        let is_nearly_full =
            |limit: &Limit| limit.free.available_permits() < limit.size as usize / 4;
        self.queries.levels().any(|limit| limit.free.available_permits() == 0)
            || self.requests.levels().any(is_nearly_full)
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
    pub(crate) fn new(name: &'static str, size: u32) -> Self {
        Self { name, size, free: Arc::new(Semaphore::new(size as usize)), server: None }
    }

    fn share(&self, size: u32) -> Self {
        Self { server: Some(Box::new(self.clone())), ..Self::new(self.name, size) }
    }

    fn levels(&self) -> impl Iterator<Item = &Self> {
        std::iter::once(self).chain(self.server.as_deref())
    }

    pub(crate) fn take(&self, amount: usize) -> Result<Permit> {
        let amount = u32::try_from(amount).map_err(|_| self.exceeded())?;
        let take = |limit: &Self| {
            limit.free.clone().try_acquire_many_owned(amount).map_err(|_| limit.exceeded())
        };
        self.levels().map(take).collect::<Result<_>>().map(Permit)
    }

    /// Takes one unit, and waits briefly for it, so that a burst is not refused.
    pub(crate) async fn take_soon(&self) -> Result<Permit> {
        let mut permits = Vec::new();
        for limit in self.levels().collect::<Vec<_>>() {
            let taken = runtime::timeout(QUEUE_TIMEOUT, limit.free.clone().acquire_owned()).await;
            permits
                .push(taken.ok().and_then(|permit| permit.ok()).ok_or_else(|| limit.exceeded())?);
        }
        Ok(Permit(permits))
    }

    /// Counts bytes against the limit until they are dropped.
    pub(crate) fn hold(&self, bytes: Bytes) -> Result<Bytes> {
        if bytes.len() <= SMALL_BYTES {
            return Ok(bytes);
        }
        Ok(Bytes::from_owner(HeldBytes { _permit: self.take(bytes.len())?, bytes }))
    }

    /// Waits until all permits have been returned.
    pub(crate) async fn idle(&self) {
        let _ = self.free.acquire_many(self.size).await;
    }

    fn exceeded(&self) -> Problem {
        let Self { name, size, .. } = self;
        let holder = if self.server.is_some() { "ticket" } else { "server" };
        Code::Overloaded.because(format!("the {holder} is at its limit of {size} ({name}); retry"))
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
        let mut held = greedy.take(60).unwrap();
        held.merge(greedy.take(4).unwrap());
        assert!(greedy.take(1).is_err());
        assert!(other.take(16).is_ok() && other.take(17).is_err());
        drop(held);
        assert!(other.take(64).is_ok());
    }
}
