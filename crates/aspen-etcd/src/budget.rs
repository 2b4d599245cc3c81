//! A limit that all clients share, such as on bytes in memory or on open streams.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};
use std::time::Duration;

use crate::error::{Error, Result};

/// When memory runs out, a client that does not read is disconnected within two of these intervals.
pub(crate) const STALL_INTERVAL: Duration = Duration::from_secs(10);

#[derive(Clone, Debug)]
pub(crate) struct Budget {
    usage: Arc<Usage>,
    max: usize,
    /// A charge up to this amount is never refused, so large ones cannot lock small ones out.
    exempt: usize,
}

#[derive(Debug, Default)]
struct Usage {
    used: AtomicUsize,
    overruns: AtomicUsize,
}

/// A part of a budget, returned when dropped.
#[derive(Debug)]
pub(crate) struct Charge {
    budget: Budget,
    amount: usize,
}

impl Budget {
    pub(crate) fn new(max: usize, exempt: usize) -> Self {
        Self { usage: Arc::default(), max, exempt }
    }

    /// Returns a charge of nothing.
    pub(crate) fn open(&self) -> Charge {
        Charge { budget: self.clone(), amount: 0 }
    }

    pub(crate) fn charge(&self, amount: usize) -> Result<Charge> {
        let mut charge = self.open();
        charge.add(amount).map(|()| charge)
    }
}

#[cfg(all(feature = "server", not(madsim)))]
impl Budget {
    pub(crate) fn is_exceeded(&self) -> bool {
        self.usage.used.load(Relaxed) > self.max
    }

    pub(crate) fn is_half_used(&self) -> bool {
        self.usage.used.load(Relaxed) > self.max / 2
    }

    /// Returns how many charges have failed.
    pub(crate) fn overruns(&self) -> usize {
        self.usage.overruns.load(Relaxed)
    }
}

impl Charge {
    /// Adds to the charge, even if that exceeds the budget and fails.
    pub(crate) fn add(&mut self, amount: usize) -> Result<()> {
        self.amount += amount;
        let Budget { usage, max, exempt } = &self.budget;
        if usage.used.fetch_add(amount, Relaxed) + amount <= *max || self.amount <= *exempt {
            return Ok(());
        }
        usage.overruns.fetch_add(1, Relaxed);
        Err(Error::TOO_MANY_REQUESTS)
    }

    /// Returns the size of the whole budget.
    pub(crate) fn max(&self) -> usize {
        self.budget.max
    }

    pub(crate) fn amount(&self) -> usize {
        self.amount
    }

    pub(crate) fn release(&mut self, amount: usize) {
        let amount = amount.min(self.amount);
        self.amount -= amount;
        self.budget.usage.used.fetch_sub(amount, Relaxed);
    }
}

impl Drop for Charge {
    fn drop(&mut self) {
        self.release(self.amount);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_full_budget_refuses_only_large_charges_until_it_is_released() {
        let budget = Budget::new(10, 2);
        let large = budget.charge(10).unwrap();
        budget.charge(3).unwrap_err();
        budget.charge(2).unwrap();
        drop(large);
        budget.charge(10).unwrap();
    }
}
