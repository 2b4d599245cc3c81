//! A shard as a participant in transactions over several shards.

use std::collections::BTreeMap;

use aspen_core::request::backup::GetConsistentRevisions;
use aspen_core::{
    ClientRequest, ClientResponse, Command, CommitReply, CommitStep, Consistency, KeyRange,
    KeyValueStore, LoadStep, Participant, PartsReply, PartsRequest, Pins, ReadConflict, ReadError,
    ReadRequest, Reply, Revision, ShardId, Validation, WriteError,
};
use async_trait::async_trait;

use crate::ShardClient;
use crate::read::{AttemptTimeout, ReadCall, wrong_answer};
use crate::routes::Affinity;
use crate::write::wrong_reply;

#[async_trait]
impl Participant for ShardClient {
    async fn commit_step(&self, step: CommitStep) -> Result<CommitReply, WriteError> {
        step.validate()?;
        match self.propose_once(Command::Commit(step)).await? {
            Reply::Commit(reply) => Ok(reply),
            other => Err(WriteError::maybe_applied(wrong_reply("Commit", &other))),
        }
    }

    async fn validate(&self, reads: Vec<ReadConflict>) -> Result<Validation, ReadError> {
        let group = self.group.id;
        let request = ClientRequest::Validate { group, reads };
        let attempt = AttemptTimeout::Answer { bytes: 0 };
        match ReadCall::new(self, Affinity::Leader, request, attempt).run().await? {
            ClientResponse::Validate(result) => result,
            _ => Err(wrong_answer()),
        }
    }

    async fn parts(&self, request: PartsRequest) -> Result<PartsReply, ReadError> {
        request.validate()?;
        let group = self.group.id;
        let request = ClientRequest::Parts { group, request };
        let attempt = AttemptTimeout::Answer { bytes: 0 };
        match ReadCall::new(self, Affinity::Leader, request, attempt).run().await? {
            ClientResponse::Parts(result) => result,
            _ => Err(wrong_answer()),
        }
    }

    async fn snapshot_of_store(
        &self,
        range: &KeyRange,
    ) -> Result<Option<BTreeMap<ShardId, Revision>>, ReadError> {
        let request = GetConsistentRevisions { group: self.group.id, range: range.clone() };
        let failure = match self.shared.request(&request).await {
            Ok(Some(revisions)) => return Ok(Some(revisions.into_iter().collect())),
            Err(error) if error.is_unsupported() => return Ok(None),
            Ok(None) => "the number of shards is changing".to_owned(),
            Err(error) => error.to_string(),
        };
        // If the keys have moved, this tells the caller so.
        self.read(ReadRequest { keys: Vec::new(), consistency: Consistency::Linearizable }).await?;
        Err(ReadError::Unavailable(failure))
    }

    fn chooses_lease_ids(&self) -> bool {
        self.shared.has_named_ticket
    }

    fn pins(&self) -> Option<&dyn Pins> {
        Some(self)
    }

    async fn load(&self, step: LoadStep) -> Result<bool, WriteError> {
        step.validate()?;
        match self.propose_load(step).await? {
            Reply::Loaded { is_repeated, .. } => Ok(is_repeated),
            other => Err(WriteError::maybe_applied(wrong_reply("Load", &other))),
        }
    }
}
