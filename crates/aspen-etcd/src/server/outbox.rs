//! Memory accounting for the responses that a client has not read yet.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::time::Duration;

use aspen_core::runtime::memory::{Budget, Permit};
use aspen_core::runtime::{self, Instant};
use bytes::{Buf, Bytes};
use parking_lot::Mutex;

use crate::gateway::{SMALL_MESSAGE_BYTES, STALL_INTERVAL};

/// The approximate memory that HTTP/2 needs to queue a chunk.
const CHUNK_OVERHEAD_BYTES: usize = 1024;

/// How much a connection may leave unread while memory is full, so that small calls keep working.
const EXEMPT_BYTES: u64 = 128 * 1024;

/// A client is stalled if reading its backlog would take more stall intervals than this. Requiring
/// only some progress would let one live stream hide many abandoned ones.
const DRAIN_INTERVALS_MAX: u64 = 100;

const BLOCKED_INTERVAL: Duration = Duration::from_millis(250);

/// How long an address stays on probation, and the stall interval of its connections meanwhile.
const PROBATION_TIME: Duration = Duration::from_secs(60);
const PROBATION_INTERVAL: Duration = Duration::from_millis(500);

/// The addresses that have left responses unread while over half of the memory was in use. Their
/// stalled connections are closed before memory is full. Otherwise a client could keep it full by
/// reconnecting, because each connection would get a whole [`STALL_INTERVAL`].
#[derive(Default)]
pub(super) struct Probation {
    until: Mutex<BTreeMap<IpAddr, Instant>>,
}

impl Probation {
    fn add(&self, address: IpAddr) {
        let (mut until, now) = (self.until.lock(), runtime::now());
        if until.insert(address, now + PROBATION_TIME).is_none() {
            until.retain(|_, end| now < *end);
        }
    }

    fn contains(&self, address: IpAddr) -> bool {
        self.until.lock().get(&address).is_some_and(|end| runtime::now() < *end)
    }
}

/// The unsent responses of one connection.
pub(super) struct Outbox {
    memory: Budget,
    probation: Arc<Probation>,
    address: IpAddr,
    queued_total: AtomicU64,
    sent_total: AtomicU64,
}

#[derive(Clone, Copy)]
struct Sample {
    backlog: u64,
    sent_total: u64,
    refusals: usize,
}

impl Outbox {
    pub(super) fn new(memory: Budget, probation: Arc<Probation>, address: IpAddr) -> Arc<Self> {
        Arc::new(Self { memory, probation, address, queued_total: 0.into(), sent_total: 0.into() })
    }

    /// Counts a chunk against the memory limit until it is dropped.
    pub(super) fn meter(self: &Arc<Self>, data: Bytes) -> Unsent {
        let (mut memory, bytes) = (self.memory.empty_permit(), data.len() + CHUNK_OVERHEAD_BYTES);
        if memory.try_grow(bytes, SMALL_MESSAGE_BYTES).is_err() {
            // It exists already, so only further work can be refused.
            memory = self.memory.overdraw(bytes);
        }
        self.queued_total.fetch_add(bytes as u64, Relaxed);
        Unsent { data, _memory: memory, outbox: self.clone() }
    }

    /// Returns whether the client must read before it gets more responses.
    pub(super) fn is_blocked(&self) -> bool {
        self.is_memory_exceeded() && self.sample().backlog > EXEMPT_BYTES
    }

    pub(super) async fn unblocked(&self) {
        while self.is_blocked() {
            runtime::sleep(BLOCKED_INTERVAL).await;
        }
    }

    /// Returns once the client has read almost nothing for an interval, and memory is short.
    pub(super) async fn stalled(&self) {
        loop {
            let (sample, is_on_probation) = (self.sample(), self.probation.contains(self.address));
            runtime::sleep(if is_on_probation { PROBATION_INTERVAL } else { STALL_INTERVAL }).await;
            if self.has_stalled_since(sample) {
                return;
            }
        }
    }

    fn is_memory_exceeded(&self) -> bool {
        self.memory.used() > self.memory.max()
    }

    fn is_memory_half_used(&self) -> bool {
        self.memory.used() > self.memory.max() / 2
    }

    fn sample(&self) -> Sample {
        let sent_total = self.sent_total.load(Relaxed);
        let backlog = self.queued_total.load(Relaxed).saturating_sub(sent_total);
        Sample { backlog, sent_total, refusals: self.memory.refusals() }
    }

    fn has_stalled_since(&self, earlier: Sample) -> bool {
        let now = self.sample();
        let is_short = self.is_memory_half_used()
            && (now.refusals != earlier.refusals || self.probation.contains(self.address));
        now.sent_total - earlier.sent_total < earlier.backlog / DRAIN_INTERVALS_MAX
            && (is_short || self.is_memory_exceeded())
    }
}

/// A chunk of a response, which records its progress as it is written to the socket.
pub(super) struct Unsent {
    data: Bytes,
    _memory: Permit,
    outbox: Arc<Outbox>,
}

impl Buf for Unsent {
    fn remaining(&self) -> usize {
        self.data.len()
    }

    fn chunk(&self) -> &[u8] {
        &self.data
    }

    fn advance(&mut self, len: usize) {
        self.data.advance(len);
        self.outbox.sent_total.fetch_add(len as u64, Relaxed);
    }
}

impl Drop for Unsent {
    fn drop(&mut self) {
        if !self.data.is_empty() && self.outbox.is_memory_half_used() {
            self.outbox.probation.add(self.outbox.address);
        }
        self.outbox.sent_total.fetch_add((self.data.len() + CHUNK_OVERHEAD_BYTES) as u64, Relaxed);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MIB: usize = 1 << 20;

    fn outbox(memory: Budget) -> Arc<Outbox> {
        Outbox::new(memory, Arc::default(), [127, 0, 0, 1].into())
    }

    #[tokio::test(start_paused = true)]
    async fn reconnecting_does_not_renew_the_time_to_read() {
        let (memory, probation) = (Budget::new(MIB), Arc::<Probation>::default());
        let is_closed = async |host: u8, bytes: usize| {
            let outbox = Outbox::new(memory.clone(), probation.clone(), [127, 0, 0, host].into());
            let _unread = outbox.meter(vec![0; bytes].into());
            runtime::timeout(STALL_INTERVAL / 5, outbox.stalled()).await.is_ok()
        };
        assert!(!is_closed(1, MIB).await, "it leaves before the interval ends");
        assert!(is_closed(1, MIB * 3 / 4).await);
        assert!(!is_closed(1, MIB / 4).await, "memory is not short");
        assert!(!is_closed(2, MIB).await, "another client");
        runtime::sleep(PROBATION_TIME).await;
        assert!(!is_closed(1, MIB).await);
    }

    #[test]
    fn small_unread_responses_block_only_their_own_connection() {
        let memory = Budget::new(MIB);
        let [stalled, reading] = [memory.clone(), memory].map(outbox);
        let respond = |_| (!stalled.is_blocked()).then(|| stalled.meter("x".into()));
        let mut unread: Vec<_> = (0..2_000).map_while(respond).collect();
        assert_eq!(unread.len(), MIB / CHUNK_OVERHEAD_BYTES);
        let _in_transit = reading.meter("x".into());
        assert!(!reading.is_blocked());
        unread.truncate(1_000);
        assert!(!stalled.is_blocked());
    }

    #[test]
    fn a_connection_stalls_only_if_it_does_not_read_while_memory_is_short() {
        let memory = Budget::new(MIB);
        let outbox = outbox(memory.clone());
        let (idle, mut response) = (outbox.sample(), outbox.meter(vec![0; 100_000].into()));
        let (sample, others) = (outbox.sample(), memory.try_take(MIB / 2).unwrap());
        assert!(!outbox.has_stalled_since(sample), "nobody was refused");
        memory.try_take(MIB).unwrap_err();
        response.advance(100);
        assert!(outbox.has_stalled_since(sample) && !outbox.has_stalled_since(idle));
        drop(others);
        assert!(!outbox.has_stalled_since(sample), "memory is free again");
        let _others = memory.try_take(MIB / 2).unwrap();
        response.advance(2_000);
        assert!(!outbox.has_stalled_since(sample), "it is reading");
        drop(response);
        assert_eq!(outbox.sample().backlog, 0);
    }
}
