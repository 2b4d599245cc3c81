//! Wait queues: leased keys in the order of their create revisions.

use std::ops::ControlFlow;

use aspen_core::runtime::boxed;
use aspen_core::{
    Key, KeyRange, LeaseId, Operation, OperationResult, Projection, Revision, ScanOrder,
    ScanRequest, StampPosition, Value, Versionstamp,
};
use aspen_txn::{RangeQuery, TransactionBuilder};

use super::CoordinationError;
use super::held_lease::HeldLease;
use super::keyspace::Keyspace;

/// What a key of a primitive is for: the first byte of its suffix. In a wait queue, the
/// versionstamp follows.
pub(super) type KeyKind = u8;

/// A place in a wait queue.
#[derive(Clone, Debug)]
pub(super) struct QueuePlace {
    pub(super) key: Key,
    /// The revision at which it was taken: nobody can come before it any more.
    pub(super) revision: Revision,
}

impl Keyspace {
    /// The place that was taken at a revision.
    fn place(&self, kind: KeyKind, revision: Revision) -> QueuePlace {
        let key = self.key(&[&[kind], Versionstamp::of(revision).as_bytes()]);
        QueuePlace { key, revision }
    }

    /// The revision at which the place of a key was taken.
    pub(super) fn stamp_revision(&self, key: &Key) -> Option<Revision> {
        let stamp = key.as_bytes().get(self.prefix_len() + 1..)?;
        Some(Versionstamp::from_bytes(stamp.try_into().ok()?).revision())
    }

    /// The key of a place that is yet to be taken, and the position of its versionstamp.
    pub(super) fn unstamped_key(&self, kind: KeyKind) -> (Key, StampPosition) {
        let position = u32::try_from(self.prefix_len() + 1).unwrap_or(u32::MAX);
        (self.key(&[&[kind], &Versionstamp::PLACEHOLDER]), StampPosition::Key(position))
    }

    /// Takes the last place of a queue, in one write. `Continue` when one of the queues `before`
    /// has places, `Break` when none has: then nobody will come before this one.
    #[boxed]
    pub(super) async fn join(
        &self,
        kind: KeyKind,
        value: Value,
        lease: LeaseId,
        before: &[KeyKind],
    ) -> Result<ControlFlow<QueuePlace, QueuePlace>, CoordinationError> {
        let (key, position) = self.unstamped_key(kind);
        let scan = |kind: &KeyKind| Operation::Scan { range: self.range(&[*kind]), limit: 1 };
        let join = Operation::PutVersionstamped { key, value, position, lease: Some(lease) };
        let operations = before.iter().map(scan).chain([join]);
        let outcome = TransactionBuilder::new().then(operations).execute(&**self.store()).await?;
        let place = self.place(kind, outcome.revision);
        let has_places = |result: &OperationResult| match result {
            OperationResult::Scan { entries, .. } => !entries.is_empty(),
            _ => false,
        };
        match outcome.results.iter().any(has_places) {
            true => Ok(ControlFlow::Continue(place)),
            false => Ok(ControlFlow::Break(place)),
        }
    }

    /// Takes a place if the queues `before` are empty.
    #[boxed]
    pub(super) async fn try_join(
        &self,
        kind: KeyKind,
        value: Value,
        lease: LeaseId,
        before: &[KeyKind],
    ) -> Result<Option<QueuePlace>, CoordinationError> {
        let run = self.coordinator.database.run_committed(async |tx| {
            for kind in before {
                let first = RangeQuery::new(self.range(&[*kind])).limit(1);
                if !tx.get_range(first).await?.entries.is_empty() {
                    return Ok(());
                }
            }
            let (key, position) = self.unstamped_key(kind);
            tx.set_versionstamped_leased(key, value.clone(), position, lease)?;
            Ok::<_, CoordinationError>(())
        });
        let committed = run.await?;
        Ok(committed.revision.map(|revision| self.place(kind, revision)))
    }

    /// Waits until the queues `before` have no places ahead of this one. Each waiter watches only
    /// the last of them, so that a hand-over wakes one waiter.
    #[boxed]
    pub(super) async fn wait_turn(
        &self,
        place: &QueuePlace,
        before: &[KeyKind],
    ) -> Result<(), CoordinationError> {
        for kind in before {
            while let (Some(last), revision) = self.last_before(*kind, place).await? {
                self.wait_for_delete(&last, revision).await?;
            }
        }
        // A waiter that lost its lease meanwhile has lost its place.
        match self.first(KeyRange::single(&place.key)).await? {
            (Some(_), _) => Ok(()),
            (None, _) => Err(CoordinationError::LeaseLost),
        }
    }

    /// The last key of a queue ahead of a place.
    async fn last_before(
        &self,
        kind: KeyKind,
        place: &QueuePlace,
    ) -> Result<(Option<aspen_core::KeyValue>, Revision), CoordinationError> {
        let start = self.range(&[kind]).start;
        let range = KeyRange::half_open(start, self.place(kind, place.revision).key.into_bytes());
        let (order, projection) = (ScanOrder::Reverse, Projection::KeysOnly);
        let request = ScanRequest { order, projection, limit: 1, ..ScanRequest::new(range) };
        let mut page = self.scan(request).await?;
        Ok((page.entries.pop(), page.revision))
    }

    /// Takes a place and waits until nobody is ahead of it.
    #[boxed]
    pub(super) async fn take_turn(
        &self,
        lease: &HeldLease,
        kind: KeyKind,
        value: Value,
        before: &[KeyKind],
    ) -> Result<QueuePlace, CoordinationError> {
        lease
            .while_held(async {
                match self.join(kind, value, lease.id(), before).await? {
                    ControlFlow::Break(place) => Ok(place),
                    ControlFlow::Continue(place) => {
                        self.wait_turn(&place, before).await?;
                        Ok::<_, CoordinationError>(place)
                    }
                }
            })
            .await
    }
}
