//! Reads ahead, and answers later reads from what they found.

use aspen_core::{ConsistentCut, GatherRequest, Gathered, Key, KeyValue, Position, ReadAt};
use parking_lot::MutexGuard;

use super::StoredReads;
use crate::TransactionError;
use crate::inner::Isolation;

impl StoredReads {
    /// Returns what was read ahead, unless reads of this isolation may have revisions of their own.
    pub(super) fn gathered(&self, isolation: Isolation) -> Option<MutexGuard<'_, Gathered>> {
        let is_usable =
            isolation == Isolation::Serializable || self.progress.lock().leased.is_empty();
        is_usable.then(|| self.gathered.lock())
    }

    /// Reads keys; one result for each.
    pub(crate) async fn values(
        &self,
        keys: Vec<Key>,
        isolation: Isolation,
    ) -> Result<Vec<Option<KeyValue>>, TransactionError> {
        let known = self
            .gathered(isolation)
            .filter(|gathered| keys.iter().any(|key| gathered.value(key).is_some()))
            .map(|gathered| Vec::from_iter(keys.iter().map(|key| gathered.value(key).cloned())));
        let Some(known) = known else { return self.request_values(keys, isolation).await };
        let unknown = keys.into_iter().zip(&known).filter(|(_, known)| known.is_none());
        let unknown = Vec::from_iter(unknown.map(|(key, _)| key));
        let mut found = match unknown.is_empty() {
            true => self.check_age().map(|()| Vec::new())?,
            false => self.request_values(unknown, isolation).await?,
        }
        .into_iter();
        Ok(known.into_iter().map(|known| known.unwrap_or_else(|| found.next().flatten())).collect())
    }

    /// Reads the keys that were not read ahead yet.
    pub(crate) async fn prefetch(&self, mut keys: Vec<Key>) -> Result<(), TransactionError> {
        keys.retain(|key| self.gathered.lock().value(key).is_none());
        if !keys.is_empty() {
            let found = self.request_values(keys.clone(), Isolation::Serializable).await?;
            self.gathered.lock().add_values(keys.into_iter().zip(found));
        }
        Ok(())
    }

    /// Returns whether the store has answered.
    pub(crate) async fn gather(&self, request: GatherRequest) -> Result<bool, TransactionError> {
        let shards = self.shards().await?;
        if self.store().sole_shard(&request.within).is_none() {
            return Ok(false);
        }
        let Ok(&[shard]) = self.owners(shards, &request.within).as_deref() else {
            return Ok(false);
        };
        loop {
            let in_flight = self.begin_read(&[shard], Isolation::Serializable)?;
            let reply = self.store().gather(&request, in_flight.at.get(&shard).copied()).await;
            let Some(found) = reply.map_err(|error| self.read_error(error))? else {
                self.progress.lock().requests -= 1;
                return Ok(false);
            };
            let read = ReadAt { revisions: [(shard, found.revision)].into(), found };
            let ended = self.progress.lock().end_read(in_flight, read);
            if let Some(reply) = ended {
                self.gathered.lock().add(request.scans, reply);
                return Ok(true);
            }
        }
    }

    /// Turns these reads into those of a snapshot of the state that they have read.
    pub(crate) fn fixed_at(self, position: Position, cut: ConsistentCut) -> Self {
        debug_assert_eq!(self.revisions(), *cut.unchecked_revisions());
        Self { position: Some(position), cut: Some(cut), ..self }
    }
}
