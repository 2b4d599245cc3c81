//! A model of a shard's group: the reference store with sessions and a clock.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use aspen_core::runtime::{self, Instant};
use aspen_core::{CommitStep, MemoryStore, Reply};
use parking_lot::Mutex;

/// The number of a step in its session.
pub(crate) type Stamp = u64;

pub(crate) struct Group {
    pub(crate) store: MemoryStore,
    /// The first answers to stamped steps.
    answered: Mutex<BTreeMap<Stamp, Reply>>,
    down: AtomicBool,
    began: Instant,
    /// The time of the group's clock when the group began, in Unix milliseconds.
    clock_ms: AtomicU64,
}

impl Group {
    pub(crate) fn new() -> Self {
        Self {
            store: MemoryStore::new(),
            answered: Mutex::default(),
            down: AtomicBool::new(false),
            began: runtime::now(),
            clock_ms: AtomicU64::new(runtime::unix_time_ms()),
        }
    }

    /// The group's clock.
    pub(crate) fn clock_ms(&self) -> u64 {
        let elapsed = runtime::now().duration_since(self.began);
        self.clock_ms.load(Ordering::Relaxed) + u64::try_from(elapsed.as_millis()).unwrap()
    }

    /// Sets the group's clock ahead of others.
    pub(crate) fn set_ahead(&self, ahead: Duration) {
        let ahead_ms = u64::try_from(ahead.as_millis()).unwrap();
        self.clock_ms.fetch_add(ahead_ms, Ordering::Relaxed);
    }

    /// Applies a step, which may be delivered several times.
    pub(crate) fn deliver(&self, stamp: Stamp, step: &CommitStep) -> Reply {
        let is_stamped = step.transaction().is_some();
        if is_stamped && let Some(first) = self.answered.lock().get(&stamp) {
            return first.clone();
        }
        let reply = self.store.execute_step(step, self.clock_ms());
        if is_stamped {
            self.answered.lock().insert(stamp, reply.clone());
        }
        reply
    }

    pub(crate) fn set_down(&self, down: bool) {
        self.down.store(down, Ordering::Relaxed);
    }

    pub(crate) fn is_down(&self) -> bool {
        self.down.load(Ordering::Relaxed)
    }

    /// The number of transactions that hold locks or records.
    pub(crate) fn held(&self) -> usize {
        self.store.held_transactions().len()
    }
}
