//! The model as one of several shards.

use std::collections::BTreeMap;

use async_trait::async_trait;

use super::{MemoryStore, refused, transaction};
use crate::access::KeySet;
use crate::request::commit::TransactionEnd;
use crate::{
    Access, CommitReply, CommitStep, KeyRange, LoadStep, LockHeld, PartState, Participant,
    PartsReply, PartsRequest, Pins, ReadConflict, ReadError, Reply, Revision, ShardId,
    TransactionId, Validation, WriteError, runtime,
};

impl MemoryStore {
    /// Applies a step of a cross-shard transaction, as a group would when its clock reads
    /// `time_ms`, in Unix milliseconds.
    pub fn execute_step(&self, step: &CommitStep, time_ms: u64) -> Reply {
        let reply = self.contents.lock().commit_step(step, time_ms);
        self.changed.notify_waiters();
        reply
    }

    /// Returns the oldest cross-shard transaction whose lock blocks an access, if any.
    pub fn lock_on(&self, access: &Access) -> Option<LockHeld> {
        self.contents.lock().transactions.lock_on(access)
    }

    /// Returns the cross-shard transactions that are prepared here, or are committed but not known
    /// to be finished everywhere, oldest first.
    pub fn held_transactions(&self) -> Vec<LockHeld> {
        self.contents.lock().transactions.held(|_| true).collect()
    }

    /// Returns the number of prepared cross-shard transactions.
    pub fn prepared_transactions(&self) -> usize {
        self.contents.lock().transactions.prepared()
    }

    /// Checks reads as a group would.
    pub fn validate_reads(&self, reads: &[ReadConflict]) -> Validation {
        let contents = self.up_to_date();
        let locks = contents.transactions.check(reads.iter().map(Access::of_conflict));
        let checked = locks
            .map_err(Into::into)
            .and_then(|()| transaction::check_all(&contents.history, reads));
        match checked {
            Ok(()) => Validation::Unchanged,
            Err(rejection) => Validation::Refused(rejection),
        }
    }
}

#[async_trait]
impl Participant for MemoryStore {
    async fn commit_step(&self, step: CommitStep) -> Result<CommitReply, WriteError> {
        step.validate()?;
        let mut contents = self.up_to_date();
        let reply = contents.commit_step(&step, runtime::unix_time_ms());
        contents.start_clocks();
        drop(contents);
        self.changed.notify_waiters();
        match reply {
            Reply::Commit(reply) => Ok(reply),
            other => Err(refused(other)),
        }
    }

    async fn validate(&self, reads: Vec<ReadConflict>) -> Result<Validation, ReadError> {
        Ok(self.validate_reads(&reads))
    }

    async fn validate_now(&self, reads: Vec<ReadConflict>) -> Option<Validation> {
        Some(self.validate_reads(&reads))
    }

    async fn parts(&self, request: PartsRequest) -> Result<PartsReply, ReadError> {
        request.validate()?;
        let contents = self.up_to_date();
        let PartsRequest { after, through, transactions, range } = request;
        let state = |id: TransactionId| match contents.transactions.part_of(id) {
            None => PartState::Prepared,
            Some(None) => PartState::Unlisted,
            Some(Some(part)) => {
                let changes = contents.history.changes();
                let mut inside = changes.filter(|it| range.contains(it.key.as_bytes()));
                let has_changed =
                    part.has_changes && inside.any(|change| change.revision == part.revision);
                let revision = has_changed.then_some(part.revision);
                PartState::Applied { revision, participants: part.participants.clone() }
            }
        };
        let states = transactions.into_iter().map(state).collect();
        Ok(PartsReply { parts: contents.transactions.parts(after, through), through, states })
    }

    fn pins(&self) -> Option<&dyn Pins> {
        Some(self)
    }

    async fn load(&self, step: LoadStep) -> Result<bool, WriteError> {
        step.validate()?;
        let mut contents = self.up_to_date();
        let reply = contents.load(&step);
        contents.start_clocks();
        drop(contents);
        self.changed.notify_waiters();
        match reply {
            Reply::Loaded { is_repeated, .. } => Ok(is_repeated),
            other => Err(refused(other)),
        }
    }

    async fn renew_locks(&self, _: TransactionId) -> bool {
        false
    }

    async fn end_transactions(&self, _: Vec<TransactionEnd>) -> bool {
        false
    }

    fn chooses_lease_ids(&self) -> bool {
        false
    }

    async fn shared_snapshot(
        &self,
        _: &KeySet,
        _: &[ShardId],
    ) -> Result<Option<BTreeMap<ShardId, Revision>>, WriteError> {
        Ok(None)
    }

    async fn readable_keys(&self) -> Result<KeySet, ReadError> {
        Ok(KeyRange::all().into())
    }
}
