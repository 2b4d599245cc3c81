//! Leader elections.

mod observer;

use std::time::Duration;

use aspen_core::{Compare, CompareOperator, CompareTarget, Key, KeyValue, Operation, Value};
use aspen_txn::TransactionBuilder;
use futures_util::stream::BoxStream;

use self::observer::Observer;
use super::held_lease::HeldLease;
use super::keyspace::Keyspace;
use super::wait_queue::KeyKind;
use super::waiting::with_timeout;
use super::{CoordinationError, FencingToken, Guard};

/// The candidates in the order in which they came. The first one leads.
const CANDIDATES: KeyKind = b'c';

/// A leader election. Candidates become leader one at a time, in arrival order (etcd's recipe).
#[derive(Clone, Debug)]
pub struct Election {
    keyspace: Keyspace,
}

/// The leader of an election, as others see it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Leader {
    /// The leader's fencing token.
    pub token: FencingToken,
    /// The value that the leader has proclaimed.
    pub value: Value,
}

impl Leader {
    fn of(entry: &KeyValue) -> Self {
        Self { token: FencingToken::new(entry.create_revision), value: entry.value.clone() }
    }
}

impl Election {
    pub(super) fn new(keyspace: Keyspace) -> Self {
        Self { keyspace }
    }

    /// Becomes a candidate and waits until elected. `value` is the leader's initial proclaimed
    /// value. Dropping the future withdraws the candidacy.
    ///
    /// # Errors
    /// As [`super::Lock::lock`].
    pub async fn campaign(&self, value: Value) -> Result<Leadership, CoordinationError> {
        let lease = HeldLease::grant(&self.keyspace).await?;
        let place = self.keyspace.take_turn(&lease, CANDIDATES, value, &[CANDIDATES]).await?;
        let guard = Guard::new(lease, place.key.clone(), place.revision);
        Ok(Leadership { keyspace: self.keyspace.clone(), key: place.key, guard })
    }

    /// [`Election::campaign`] with a timeout.
    ///
    /// # Errors
    /// As [`Election::campaign`]; [`CoordinationError::DeadlinePassed`].
    pub async fn campaign_within(
        &self,
        value: Value,
        timeout: Duration,
    ) -> Result<Leadership, CoordinationError> {
        with_timeout(timeout, self.campaign(value)).await
    }

    /// Returns the current leader, or `None` if there are no candidates.
    ///
    /// # Errors
    /// If the read fails.
    pub async fn leader(&self) -> Result<Option<Leader>, CoordinationError> {
        let (first, _) = self.keyspace.first(self.keyspace.range(&[CANDIDATES])).await?;
        Ok(first.as_ref().map(Leader::of))
    }

    /// Returns a stream of the current leader, every later leader and every value they proclaim, in
    /// order and without gaps. An observer that falls behind the retained history resumes with the
    /// leader at that time. Periods without a leader are not reported.
    ///
    /// The stream ends with an error if the cluster is unavailable for a minute, or rejects the
    /// request.
    pub fn observe(&self) -> BoxStream<'static, Result<Leader, CoordinationError>> {
        Observer::new(self.keyspace.clone()).into_stream()
    }
}

/// A guard for leadership, which lasts until it is resigned or dropped, or its lease is lost.
#[must_use = "dropping the leadership resigns it"]
pub struct Leadership {
    keyspace: Keyspace,
    key: Key,
    guard: Guard,
}

impl Leadership {
    /// Returns the [`FencingToken`], which is higher than that of every earlier leader.
    pub fn token(&self) -> FencingToken {
        self.guard.token()
    }

    /// Returns whether this candidate is guaranteed to still be the leader.
    pub fn is_held(&self) -> bool {
        self.guard.is_held()
    }

    /// Returns how much longer the leadership is guaranteed to last; see [`Guard::remaining`].
    pub fn remaining(&self) -> Duration {
        self.guard.remaining()
    }

    /// Waits until the leadership is no longer guaranteed.
    pub async fn lost(&self) {
        self.guard.lost().await;
    }

    /// Publishes a new value to observers.
    ///
    /// # Errors
    /// [`CoordinationError::LeaseLost`] if another candidate is, or may be, the leader; see
    /// [`CoordinationError`].
    pub async fn proclaim(&self, value: Value) -> Result<(), CoordinationError> {
        let (key, lease) = (self.key.clone(), Some(self.guard.lease_id()));
        let is_mine = Compare {
            key: key.clone(),
            target: CompareTarget::CreateRevision(self.token().revision()),
            operator: CompareOperator::Equal,
        };
        let proclaimed = TransactionBuilder::new()
            .when([is_mine])
            .then([Operation::Put { key, value, lease }])
            .execute(&**self.keyspace.store())
            .await?;
        match proclaimed.succeeded {
            true => Ok(()),
            false => Err(CoordinationError::LeaseLost),
        }
    }

    /// Steps down, and waits until the next candidate can lead.
    ///
    /// # Errors
    /// As [`Guard::release`].
    pub async fn resign(self) -> Result<(), CoordinationError> {
        self.guard.release().await
    }
}

impl std::fmt::Debug for Leadership {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Leadership").field("token", &self.token()).finish_non_exhaustive()
    }
}
