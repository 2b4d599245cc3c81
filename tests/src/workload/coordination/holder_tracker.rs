//! Tracker of a limited resource's holders.

use std::collections::BTreeMap;
use std::time::Duration;

use aspen_layers::coordination::{CoordinationError, FencingToken, Guard, Leadership};
use parking_lot::Mutex;

use crate::check::{Violation, count};

/// A held lock, permits or leadership.
pub(super) enum Held {
    Guard(Guard),
    Leadership(Box<Leadership>),
}

impl Held {
    fn token(&self) -> FencingToken {
        match self {
            Self::Guard(guard) => guard.token(),
            Self::Leadership(leadership) => leadership.token(),
        }
    }

    fn remaining(&self) -> Duration {
        match self {
            Self::Guard(guard) => guard.remaining(),
            Self::Leadership(leadership) => leadership.remaining(),
        }
    }

    /// Releases it.
    pub(super) async fn release(self) -> Result<(), CoordinationError> {
        match self {
            Self::Guard(guard) => guard.release().await,
            Self::Leadership(leadership) => leadership.resign().await,
        }
    }
}

/// A client that holds part of the resource and has not begun to release it.
struct ResourceHolder {
    held: Held,
    ttl: Duration,
    weight: u32,
}

impl ResourceHolder {
    /// Whether it certainly still holds it. Clocks of nodes run up to 30 % too fast in simulation
    /// (`sim/nemesis/draw.rs`), and 1 / 1.3 > 3 / 4.
    fn is_sure(&self) -> bool {
        self.held.remaining() > self.ttl / 4
    }
}

/// The holders of a resource of limited capacity, and the rule that they must keep.
pub(super) struct HolderTracker {
    rule: &'static str,
    capacity: u32,
    state: Mutex<HolderTrackerState>,
}

#[derive(Default)]
struct HolderTrackerState {
    next: u64,
    holders: BTreeMap<u64, ResourceHolder>,
    highest: Option<FencingToken>,
}

impl HolderTracker {
    /// A resource without holders. The rule names the violation when more than `capacity` is held.
    pub(super) fn new(rule: &'static str, capacity: u32) -> Self {
        Self { rule, capacity, state: Mutex::default() }
    }

    /// Notes that a client acquired so much, and checks it.
    pub(super) fn acquired(
        &self,
        held: Held,
        ttl: Duration,
        weight: u32,
    ) -> Result<u64, Violation> {
        count("coordination", "grants", 1);
        let mut state = self.state.lock();
        let (token, holder) = (held.token(), ResourceHolder { held, ttl, weight });
        // The token of an exclusive holder is above those of all earlier holders.
        let older = state.highest.filter(|highest| *highest >= token);
        if let Some(highest) = older.filter(|_| weight == self.capacity && holder.is_sure()) {
            let detail = format!("{}: {token} was given after {highest}", self.rule);
            return Err(Violation::new("exclusive tokens grow", detail));
        }
        state.highest = state.highest.max(Some(token));
        let holder_id = state.next;
        state.next += 1;
        state.holders.insert(holder_id, holder);
        self.judge(&state)?;
        Ok(holder_id)
    }

    /// Checks that no more than the capacity is held.
    pub(super) fn check(&self) -> Result<(), Violation> {
        self.judge(&self.state.lock())
    }

    fn judge(&self, state: &HolderTrackerState) -> Result<(), Violation> {
        let sure: Vec<&ResourceHolder> =
            state.holders.values().filter(|holder| holder.is_sure()).collect();
        let had: u32 = sure.iter().map(|holder| holder.weight).sum();
        if had <= self.capacity {
            return Ok(());
        }
        let tokens: Vec<String> = sure.iter().map(|it| it.held.token().to_string()).collect();
        let detail = format!("{had} of {} by {}", self.capacity, tokens.join(", "));
        Err(Violation::new(self.rule, detail))
    }

    /// Notes that a client is about to release its part.
    pub(super) fn releasing(&self, holder_id: u64) -> Option<Held> {
        self.state.lock().holders.remove(&holder_id).map(|holder| holder.held)
    }

    /// Removes the holders that were stopped and releases what they hold.
    pub(super) fn clear(&self) {
        let left = std::mem::take(&mut self.state.lock().holders);
        drop(left);
    }
}
