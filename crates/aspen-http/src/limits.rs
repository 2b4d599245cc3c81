//! Limits on what all callers together can make the server hold.

use std::sync::Arc;
use std::time::Duration;

use aspen_core::runtime;
use bytes::Bytes;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

use crate::problem::{Code, Problem, Result};

const HTTP_CONNECTIONS_MAX: u32 = 5_120;
const HTTP_REQUESTS_MAX: u32 = 1_024;
const HTTP_WATCHES_MAX: u32 = 2_048;

/// Separate from other requests, which renew leases and end the waits.
const HTTP_WAITS_MAX: u32 = 1_024;

/// Requests that can each read megabytes before their response is counted.
const HTTP_QUERIES_MAX: u32 = 64;

/// Request bodies, their parsed form, and unsent responses.
const HTTP_BUFFERED_BYTES_MAX: u32 = 512 << 20;

/// Smaller bodies are bounded by the number of connections, so they pass when memory is short.
pub(crate) const SMALL_BYTES: usize = 16 * 1024;

const QUEUE_TIMEOUT: Duration = Duration::from_secs(2);

const _: () = assert!(HTTP_REQUESTS_MAX + HTTP_WATCHES_MAX + HTTP_WAITS_MAX < HTTP_CONNECTIONS_MAX);

pub(crate) type Permit = OwnedSemaphorePermit;

pub(crate) struct Limits {
    pub(crate) connections: Limit,
    pub(crate) requests: Limit,
    pub(crate) watches: Limit,
    pub(crate) waits: Limit,
    pub(crate) queries: Limit,
    pub(crate) memory: Limit,
}

pub(crate) struct Limit {
    name: &'static str,
    size: u32,
    free: Arc<Semaphore>,
}

impl Limits {
    pub(crate) fn new() -> Self {
        Self {
            connections: Limit::new("HTTP_CONNECTIONS_MAX", HTTP_CONNECTIONS_MAX),
            requests: Limit::new("HTTP_REQUESTS_MAX", HTTP_REQUESTS_MAX),
            watches: Limit::new("HTTP_WATCHES_MAX", HTTP_WATCHES_MAX),
            waits: Limit::new("HTTP_WAITS_MAX", HTTP_WAITS_MAX),
            queries: Limit::new("HTTP_QUERIES_MAX", HTTP_QUERIES_MAX),
            memory: Limit::new("HTTP_BUFFERED_BYTES_MAX", HTTP_BUFFERED_BYTES_MAX),
        }
    }
}

impl Limit {
    pub(crate) fn new(name: &'static str, size: u32) -> Self {
        Self { name, size, free: Arc::new(Semaphore::new(size as usize)) }
    }

    pub(crate) fn take(&self, amount: usize) -> Result<Permit> {
        let amount = u32::try_from(amount).map_err(|_| self.exceeded())?;
        self.free.clone().try_acquire_many_owned(amount).map_err(|_| self.exceeded())
    }

    /// Takes one unit, and waits briefly for it, so that a burst is not refused.
    pub(crate) async fn take_soon(&self) -> Result<Permit> {
        let taken = runtime::timeout(QUEUE_TIMEOUT, self.free.clone().acquire_owned()).await;
        taken.ok().and_then(|permit| permit.ok()).ok_or_else(|| self.exceeded())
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
        Code::Overloaded.because(format!("the server is at its limit of {size} ({name}); retry"))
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
