//! Memory accounting for the responses that a client has not read yet.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::time::Duration;

use aspen_core::runtime;
use bytes::{Buf, Bytes};

use crate::budget::{Budget, Charge, STALL_INTERVAL};

/// The approximate memory that HTTP/2 needs to queue a chunk.
const CHUNK_OVERHEAD_BYTES: usize = 1024;

/// How much a connection may leave unread while memory is full, so that small calls keep working.
const EXEMPT_BYTES: u64 = 128 * 1024;

/// A client is stalled if reading its backlog would take more stall intervals than this. Requiring
/// only some progress would let one live stream hide many abandoned ones.
const DRAIN_INTERVALS_MAX: u64 = 100;

const BLOCKED_INTERVAL: Duration = Duration::from_millis(250);

/// The unsent responses of one connection.
pub(super) struct Outbox {
    memory: Budget,
    queued_total: AtomicU64,
    sent_total: AtomicU64,
}

#[derive(Clone, Copy)]
struct Sample {
    backlog: u64,
    sent_total: u64,
    overruns: usize,
}

impl Outbox {
    pub(super) fn new(memory: Budget) -> Arc<Self> {
        Arc::new(Self { memory, queued_total: 0.into(), sent_total: 0.into() })
    }

    /// Counts a chunk against the memory limit until it is dropped.
    pub(super) fn meter(self: &Arc<Self>, data: Bytes) -> Unsent {
        let mut memory = self.memory.open();
        // It exists already, so only further work can be refused.
        let _ = memory.add(data.len() + CHUNK_OVERHEAD_BYTES);
        self.queued_total.fetch_add(memory.amount() as u64, Relaxed);
        Unsent { data, _memory: memory, outbox: self.clone() }
    }

    /// Returns whether the client must read before it gets more responses.
    pub(super) fn is_blocked(&self) -> bool {
        self.memory.is_exceeded() && self.sample().backlog > EXEMPT_BYTES
    }

    pub(super) async fn unblocked(&self) {
        while self.is_blocked() {
            runtime::sleep(BLOCKED_INTERVAL).await;
        }
    }

    /// Returns once the client has read almost nothing for an interval, and memory is short.
    pub(super) async fn stalled(&self) {
        loop {
            let sample = self.sample();
            runtime::sleep(STALL_INTERVAL).await;
            if self.has_stalled_since(sample) {
                return;
            }
        }
    }

    fn sample(&self) -> Sample {
        let sent_total = self.sent_total.load(Relaxed);
        let backlog = self.queued_total.load(Relaxed).saturating_sub(sent_total);
        Sample { backlog, sent_total, overruns: self.memory.overruns() }
    }

    fn has_stalled_since(&self, earlier: Sample) -> bool {
        let now = self.sample();
        let is_short = now.overruns != earlier.overruns && self.memory.is_half_used();
        now.sent_total - earlier.sent_total < earlier.backlog / DRAIN_INTERVALS_MAX
            && (is_short || self.memory.is_exceeded())
    }
}

/// A chunk of a response, which records its progress as it is written to the socket.
pub(super) struct Unsent {
    data: Bytes,
    _memory: Charge,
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
        self.outbox.sent_total.fetch_add((self.data.len() + CHUNK_OVERHEAD_BYTES) as u64, Relaxed);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MIB: usize = 1 << 20;

    #[test]
    fn small_unread_responses_block_only_their_own_connection() {
        let memory = Budget::new(MIB, 0);
        let [stalled, reading] = [memory.clone(), memory].map(Outbox::new);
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
        let memory = Budget::new(MIB, 0);
        let outbox = Outbox::new(memory.clone());
        let (idle, mut response) = (outbox.sample(), outbox.meter(vec![0; 100_000].into()));
        let (sample, others) = (outbox.sample(), memory.charge(MIB / 2).unwrap());
        assert!(!outbox.has_stalled_since(sample), "nobody was refused");
        memory.charge(MIB).unwrap_err();
        response.advance(100);
        assert!(outbox.has_stalled_since(sample) && !outbox.has_stalled_since(idle));
        drop(others);
        assert!(!outbox.has_stalled_since(sample), "memory is free again");
        let _others = memory.charge(MIB / 2).unwrap();
        response.advance(2_000);
        assert!(!outbox.has_stalled_since(sample), "it is reading");
        drop(response);
        assert_eq!(outbox.sample().backlog, 0);
    }
}
