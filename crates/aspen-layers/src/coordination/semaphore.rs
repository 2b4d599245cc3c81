//! Counting semaphores.

use std::ops::ControlFlow;
use std::time::Duration;

use aspen_core::{InvalidRequest, Key, Revision, Value, WatchFilter};
use aspen_txn::{RangeQuery, Transaction};

use super::held_lease::HeldLease;
use super::keyspace::Keyspace;
use super::wait_queue::{KeyKind, QueuePlace};
use super::waiting::with_timeout;
use super::{CoordinationError, Guard};

/// The maximum number of permits of a semaphore. Each transaction counts the holders, which must
/// fit in one page of a scan. If you need more permits, use a rate limiter.
pub const SEMAPHORE_PERMITS_MAX: u32 = 1_000;

const _: () = assert!(SEMAPHORE_PERMITS_MAX <= aspen_core::SCAN_RESULTS_DEFAULT);

/// The holders, each with its number of permits, and the wait queue.
const HOLDERS: KeyKind = b'h';
const WAITERS: KeyKind = b'w';

/// The key of the semaphore's number of permits.
const LIMIT: &[u8] = b"n";

/// A counting semaphore. Waiters get their permits in arrival order, even those that request many.
///
/// The number of permits is stored on first use, and a user that passes a different number is
/// rejected. Permits are counted in the transaction that takes them, so the limit is never
/// exceeded.
#[derive(Clone, Debug)]
pub struct Semaphore {
    keyspace: Keyspace,
    permits: u32,
}

/// Whether permits were taken: the revision at which they were, or the one at which too few were
/// free.
type Attempt = ControlFlow<Revision, Revision>;

impl Semaphore {
    pub(super) fn new(keyspace: Keyspace, permits: u32) -> Self {
        Self { keyspace, permits }
    }

    /// Waits for a permit.
    ///
    /// # Errors
    /// As [`super::Lock::lock`]; also when others use the semaphore with another number of permits.
    pub async fn acquire(&self) -> Result<Guard, CoordinationError> {
        self.acquire_many(1).await
    }

    /// Waits for several permits, which are held and released together. Dropping the future gives
    /// up the place in the queue.
    ///
    /// # Errors
    /// As [`Semaphore::acquire`], or if `permits` is 0 or exceeds the semaphore's total.
    pub async fn acquire_many(&self, permits: u32) -> Result<Guard, CoordinationError> {
        self.validate(permits)?;
        let lease = HeldLease::grant(&self.keyspace).await?;
        let since = lease.while_held(self.wait_for(permits, &lease)).await?;
        Ok(self.guard(lease, since))
    }

    /// [`Semaphore::acquire_many`] with a timeout.
    ///
    /// # Errors
    /// As [`Semaphore::acquire_many`]; [`CoordinationError::DeadlinePassed`].
    pub async fn acquire_many_within(
        &self,
        permits: u32,
        timeout: Duration,
    ) -> Result<Guard, CoordinationError> {
        with_timeout(timeout, self.acquire_many(permits)).await
    }

    /// Takes permits if they are free and nobody waits; `None` otherwise.
    ///
    /// # Errors
    /// As [`Semaphore::acquire_many`].
    pub async fn try_acquire_many(&self, permits: u32) -> Result<Option<Guard>, CoordinationError> {
        self.validate(permits)?;
        let lease = HeldLease::grant(&self.keyspace).await?;
        match lease.while_held(self.attempt(permits, &lease, None)).await? {
            Attempt::Break(since) => Ok(Some(self.guard(lease, since))),
            Attempt::Continue(_) => Ok(None),
        }
    }

    fn holder_key(&self, lease: &HeldLease) -> Key {
        self.keyspace.key(&[&[HOLDERS], &lease.id().get().to_be_bytes()])
    }

    fn guard(&self, lease: HeldLease, since: Revision) -> Guard {
        let key = self.holder_key(&lease);
        Guard::new(lease, key, since)
    }

    fn validate(&self, permits: u32) -> Result<(), InvalidRequest> {
        match permits {
            wanted if (1..=self.permits).contains(&wanted) => Ok(()),
            wanted => {
                let detail =
                    format!("permits must be between 1 and {}, got {wanted}", self.permits);
                Err(InvalidRequest::new(detail))
            }
        }
    }

    async fn wait_for(
        &self,
        permits: u32,
        lease: &HeldLease,
    ) -> Result<Revision, CoordinationError> {
        if let Attempt::Break(since) = self.attempt(permits, lease, None).await? {
            return Ok(since);
        }
        let joined = self.keyspace.join(WAITERS, Value::default(), lease.id(), &[WAITERS]).await?;
        let place = match joined {
            ControlFlow::Break(first) => first,
            ControlFlow::Continue(place) => {
                self.keyspace.wait_turn(&place, &[WAITERS]).await?;
                place
            }
        };
        loop {
            match self.attempt(permits, lease, Some(&place)).await? {
                Attempt::Break(since) => return Ok(since),
                Attempt::Continue(counted) => {
                    let holders = self.keyspace.range(&[HOLDERS]);
                    self.keyspace.wait_for_change(holders, WatchFilter::Deletes, counted).await?;
                }
            }
        }
    }

    /// Takes permits if there are enough and nobody waits before `place`, which is then given up;
    /// without a place, if nobody waits at all.
    async fn attempt(
        &self,
        permits: u32,
        lease: &HeldLease,
        place: Option<&QueuePlace>,
    ) -> Result<Attempt, CoordinationError> {
        let holder = self.holder_key(lease);
        let run = self.keyspace.coordinator.database.run_committed(async |tx| {
            self.check_total(&tx).await?;
            let first = self.first_waiter(&tx).await?;
            let is_turn = first.as_ref() == place.map(|place| &place.key);
            if !is_turn || self.permits_held(&tx).await? + permits > self.permits {
                return Ok(Some(tx.read_revision().await?));
            }
            if let Some(place) = place {
                tx.delete(place.key.clone())?;
            }
            tx.set_leased(holder.clone(), number(permits)?, lease.id())?;
            Ok::<_, CoordinationError>(None)
        });
        let committed = run.await?;
        match (committed.value, committed.revision) {
            (None, Some(since)) => Ok(Attempt::Break(since)),
            (counted, _) => Ok(Attempt::Continue(counted.unwrap_or_default())),
        }
    }

    /// Stores the number of permits, or checks that it is the stored one.
    async fn check_total(&self, tx: &Transaction) -> Result<(), CoordinationError> {
        let key = self.keyspace.key(&[LIMIT]);
        let Some(found) = tx.get(&key).await? else {
            return Ok(tx.set(key, number(self.permits)?)?);
        };
        match number_of(&found) {
            agreed if agreed == self.permits => Ok(()),
            agreed => {
                let detail = format!(
                    "permits is {}, but the semaphore was created with {agreed}",
                    self.permits
                );
                Err(InvalidRequest::new(detail).into())
            }
        }
    }

    async fn first_waiter(&self, tx: &Transaction) -> Result<Option<Key>, CoordinationError> {
        let first = RangeQuery::new(self.keyspace.range(&[WAITERS])).limit(1);
        Ok(tx.get_range(first).await?.entries.pop().map(|(key, _)| key))
    }

    async fn permits_held(&self, tx: &Transaction) -> Result<u32, CoordinationError> {
        let holders = tx.get_range(self.keyspace.range(&[HOLDERS])).await?.entries;
        Ok(holders.iter().map(|(_, permits)| number_of(permits)).sum())
    }
}

fn number(number: u32) -> Result<Value, InvalidRequest> {
    Ok(Value::new(number.to_le_bytes().to_vec())?)
}

fn number_of(value: &Value) -> u32 {
    value.as_bytes().try_into().map_or(0, u32::from_le_bytes)
}
