//! A limited amount of bytes, connections or requests, and the permits that take from it.

use std::sync::Arc;
use std::sync::atomic::AtomicUsize;
use std::sync::atomic::Ordering::{AcqRel, Acquire, Relaxed};
use std::time::Duration;

use tokio::sync::{Mutex, Notify};

/// Long enough for a burst to pass.
pub(super) const PATIENCE: Duration = Duration::from_secs(2);

/// A limited amount, which its clones share. Those who wait for room are served in order.
#[derive(Clone, Debug)]
pub struct Budget(Arc<Usage>);

#[derive(Debug, Default)]
struct Usage {
    max: usize,
    used: AtomicUsize,
    refusals: AtomicUsize,
    released: Notify,
    queue: Mutex<()>,
    /// The budget that this one is a part of.
    whole: Option<Budget>,
}

// No panic can leave a counter in between two states.
impl std::panic::RefUnwindSafe for Usage {}

/// An amount of a budget, which is returned when this is dropped.
#[derive(Debug)]
pub struct Permit {
    budget: Budget,
    amount: usize,
    whole: Option<Box<Permit>>,
}

/// A budget has no room.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Exhausted {
    /// The size of that budget.
    pub max: usize,
    /// Whether it is a part of another.
    pub is_part: bool,
}

impl Budget {
    /// Returns an unused budget.
    pub fn new(max: usize) -> Self {
        Self(Arc::new(Usage { max, ..Usage::default() }))
    }

    /// Returns a budget whose permits count against this one too.
    #[must_use]
    pub fn part(&self, max: usize) -> Self {
        Self(Arc::new(Usage { max, whole: Some(self.clone()), ..Usage::default() }))
    }

    /// Returns this budget, and then those that it is a part of.
    pub fn levels(&self) -> impl Iterator<Item = &Self> {
        std::iter::successors(Some(self), |level| level.0.whole.as_ref())
    }

    /// Returns the limit.
    pub fn max(&self) -> usize {
        self.0.max
    }

    /// Returns the amount of all permits, which can exceed the limit.
    pub fn used(&self) -> usize {
        self.0.used.load(Acquire)
    }

    /// Returns how often [`Budget::try_take`] has failed.
    pub fn refusals(&self) -> usize {
        self.0.refusals.load(Relaxed)
    }

    /// Takes at once, ahead of those who wait.
    ///
    /// # Errors
    /// If there is no room.
    pub fn try_take(&self, amount: usize) -> Result<Permit, Exhausted> {
        let Some(mut permit) = self.take_own(amount, self.max()) else {
            self.0.refusals.fetch_add(1, Relaxed);
            return Err(Exhausted { max: self.max(), is_part: self.0.whole.is_some() });
        };
        if let Some(whole) = &self.0.whole {
            permit.whole = Some(Box::new(whole.try_take(amount)?));
        }
        Ok(permit)
    }

    /// Waits for room. More than the limit is granted once nothing else is in use. The caller
    /// bounds the wait.
    pub async fn take(&self, amount: usize) -> Permit {
        match self.take_in_turn(amount) {
            Some(permit) => permit,
            None => Box::pin(self.wait(amount)).await,
        }
    }

    /// Like [`Budget::take`], but waits only for two seconds.
    ///
    /// # Errors
    /// If there is no room by then.
    pub async fn take_soon(&self, amount: usize) -> Result<Permit, Exhausted> {
        if let Some(permit) = self.take_in_turn(amount) {
            return Ok(permit);
        }
        let waited = Box::pin(crate::timeout(PATIENCE, self.wait(amount))).await;
        waited.or_else(|_| self.try_take(amount))
    }

    /// Takes even beyond the limit, for what can no longer be refused.
    pub fn overdraw(&self, amount: usize) -> Permit {
        self.0.used.fetch_add(amount, AcqRel);
        let whole = self.0.whole.as_ref().map(|whole| Box::new(whole.overdraw(amount)));
        Permit { budget: self.clone(), amount, whole }
    }

    /// Returns a permit of nothing, which can grow.
    pub fn empty_permit(&self) -> Permit {
        self.overdraw(0)
    }

    /// Waits until all permits have been returned.
    pub async fn idle(&self) {
        crate::wait_until(&self.0.released, || self.used() == 0).await;
    }

    fn take_own(&self, amount: usize, max: usize) -> Option<Permit> {
        let add = |used: usize| used.checked_add(amount).filter(|sum| *sum <= max);
        self.0.used.try_update(AcqRel, Acquire, add).ok()?;
        Some(Permit { budget: self.clone(), amount, whole: None })
    }

    fn take_in_turn(&self, amount: usize) -> Option<Permit> {
        let is_first = self.levels().all(|level| level.0.queue.try_lock().is_ok());
        if is_first { self.try_take(amount).ok() } else { None }
    }

    async fn wait(&self, amount: usize) -> Permit {
        let mut permit = self.wait_for_own(amount).await;
        let mut last = &mut permit;
        while let Some(whole) = last.budget.0.whole.clone() {
            last = last.whole.insert(Box::new(whole.wait_for_own(amount).await));
        }
        permit
    }

    async fn wait_for_own(&self, amount: usize) -> Permit {
        let _turn = self.0.queue.lock().await;
        crate::wait_for(&self.0.released, || self.take_own(amount, self.max().max(amount))).await
    }
}

impl Permit {
    /// Returns what it holds.
    pub fn amount(&self) -> usize {
        self.amount
    }

    /// Takes more. A permit always grows to `exempt`, so large ones cannot lock small ones out.
    ///
    /// # Errors
    /// If there is no room.
    pub fn try_grow(&mut self, amount: usize, exempt: usize) -> Result<(), Exhausted> {
        let (budget, is_exempt) = (&self.budget, self.amount + amount <= exempt);
        let more = if is_exempt { budget.overdraw(amount) } else { budget.try_take(amount)? };
        self.merge(more);
        Ok(())
    }

    /// Adds a permit of the same budget.
    pub fn merge(&mut self, mut other: Self) {
        debug_assert!(Arc::ptr_eq(&self.budget.0, &other.budget.0), "the budgets differ");
        self.amount += std::mem::take(&mut other.amount);
        if let Some((own, other)) = self.whole.as_mut().zip(other.whole.take()) {
            own.merge(*other);
        }
    }

    /// Moves up to `amount` into a new permit.
    #[must_use]
    pub fn split(&mut self, amount: usize) -> Self {
        let amount = amount.min(self.amount);
        self.amount -= amount;
        let whole = self.whole.as_mut().map(|whole| Box::new(whole.split(amount)));
        Self { budget: self.budget.clone(), amount, whole }
    }
}

impl Drop for Permit {
    fn drop(&mut self) {
        if self.amount > 0 {
            self.budget.0.used.fetch_sub(self.amount, AcqRel);
            self.budget.0.released.notify_waiters();
        }
    }
}

#[cfg(all(test, not(madsim)))]
mod tests {
    #![allow(clippy::unwrap_used)]
    use std::pin::pin;

    use super::*;

    async fn is_waiting(work: impl Future) -> bool {
        crate::timeout(PATIENCE, work).await.is_err()
    }

    #[test]
    fn a_part_counts_against_its_whole_and_a_refusal_takes_nothing() {
        let whole = Budget::new(5);
        let [greedy, other] = [whole.part(4), whole.part(4)];
        let mut held = greedy.try_take(3).unwrap();
        held.try_grow(1, 0).unwrap();
        assert_eq!(greedy.try_take(1).unwrap_err(), Exhausted { max: 4, is_part: true });
        assert_eq!(other.try_take(2).unwrap_err(), Exhausted { max: 5, is_part: false });
        drop(held.split(3));
        assert_eq!([greedy.used(), other.used(), whole.used()], [1, 0, 1]);
        drop(held);
        assert_eq!([greedy.used(), whole.used()], [0, 0]);
    }

    #[test]
    fn a_full_budget_refuses_only_large_permits() {
        let budget = Budget::new(10);
        assert!(budget.try_take(11).is_err());
        let (_full, mut small) = (budget.try_take(10).unwrap(), budget.empty_permit());
        small.try_grow(2, 2).unwrap();
        assert!(small.try_grow(1, 2).is_err());
        assert_eq!([small.amount(), budget.used(), budget.refusals()], [2, 12, 2]);
    }

    #[tokio::test(start_paused = true)]
    async fn waiting_is_in_order_and_giving_up_returns_everything() {
        let whole = Budget::new(4);
        let (part, held) = (whole.part(4), whole.take(1).await);
        assert_eq!(part.take_soon(4).await.unwrap_err(), Exhausted { max: 4, is_part: false });
        let mut oversized = pin!(whole.take(9));
        assert!(is_waiting(&mut oversized).await && is_waiting(part.take(1)).await);
        assert_eq!(part.used(), 0);
        drop(held);
        let oversized = oversized.await;
        let mut idle = pin!(whole.idle());
        assert!(is_waiting(&mut idle).await);
        drop(oversized);
        assert!(!is_waiting(idle).await);
    }
}
