//! Memory accounting for the responses that a client has not read yet.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::time::Duration;

use aspen_core::runtime;
use bytes::Bytes;

use crate::budget::{Budget, Charge, STALL_INTERVAL};

/// The approximate memory that HTTP/2 needs to queue a chunk.
const CHUNK_OVERHEAD_BYTES: usize = 1024;

/// How much a connection may leave unread while memory is full, so that small calls keep working.
const EXEMPT_BYTES: u64 = 128 * 1024;

const BLOCKED_INTERVAL: Duration = Duration::from_millis(250);

/// The unsent responses of one connection.
pub(super) struct Outbox {
    memory: Budget,
    queued_total: AtomicU64,
    sent_total: AtomicU64,
}

#[derive(Clone, Copy)]
struct Sample {
    queued_total: u64,
    overruns: usize,
}

impl Outbox {
    pub(super) fn new(memory: Budget) -> Arc<Self> {
        Arc::new(Self { memory, queued_total: 0.into(), sent_total: 0.into() })
    }

    /// Counts a chunk against the memory limit until it is dropped.
    pub(super) fn meter(self: &Arc<Self>, data: Bytes) -> Bytes {
        let mut memory = self.memory.open();
        // It exists already, so only further work can be refused.
        let _ = memory.add(data.len() + CHUNK_OVERHEAD_BYTES);
        self.queued_total.fetch_add(memory.amount() as u64, Relaxed);
        Bytes::from_owner(Unsent { data, memory, outbox: self.clone() })
    }

    /// Returns whether the client must read before it gets more responses.
    pub(super) fn is_blocked(&self) -> bool {
        self.memory.is_exceeded()
            && self.queued_total.load(Relaxed) > self.sent_total.load(Relaxed) + EXEMPT_BYTES
    }

    pub(super) async fn unblocked(&self) {
        while self.is_blocked() {
            runtime::sleep(BLOCKED_INTERVAL).await;
        }
    }

    /// Returns once the client has left responses unread for an interval in which memory ran out.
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
        Sample { queued_total: self.queued_total.load(Relaxed), overruns: self.memory.overruns() }
    }

    fn has_stalled_since(&self, sample: Sample) -> bool {
        self.sent_total.load(Relaxed) < sample.queued_total
            && (self.memory.is_exceeded() || self.memory.overruns() != sample.overruns)
    }
}

struct Unsent {
    data: Bytes,
    memory: Charge,
    outbox: Arc<Outbox>,
}

impl AsRef<[u8]> for Unsent {
    fn as_ref(&self) -> &[u8] {
        &self.data
    }
}

impl Drop for Unsent {
    fn drop(&mut self) {
        self.outbox.sent_total.fetch_add(self.memory.amount() as u64, Relaxed);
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
    fn a_connection_stalls_only_if_it_holds_old_responses_when_memory_runs_out() {
        let memory = Budget::new(MIB, 0);
        let outbox = Outbox::new(memory.clone());
        let old = outbox.meter("old".into());
        let sample = outbox.sample();
        let _new = outbox.meter("new".into());
        assert!(!outbox.has_stalled_since(sample));
        memory.charge(MIB).unwrap_err();
        assert!(outbox.has_stalled_since(sample));
        drop(old);
        assert!(!outbox.has_stalled_since(sample));
    }
}
