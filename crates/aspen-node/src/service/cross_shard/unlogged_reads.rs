//! The node's part in commits that write no log entry in the shards that they only read.

use aspen_core::request::RequestError;
use aspen_core::request::commit::ValidateNow;
use aspen_core::{Caller, ClientRequest, ClientResponse, InvalidRequest, ReadError, Validation};

use crate::base::core::Core;
use crate::replicas::contention::Contention;
use crate::service::data;
use crate::service::data::checks::BatchChecks;

/// Returns `None` if the shard cannot check the reads. The prepare that follows reports why.
pub(crate) async fn validate_now(
    core: &Core,
    contention: &Contention,
    caller: Caller,
    ValidateNow { group, reads }: ValidateNow,
) -> Result<Option<Validation>, RequestError> {
    if group.shard_id().is_none() {
        return Err(ReadError::from(InvalidRequest::new("group: expected a shard")).into());
    }
    let mut checks = BatchChecks::new(core, caller);
    let checked = checks.check(0, ClientRequest::Validate { group, reads });
    let Ok(ClientRequest::Validate { reads, .. }) = checked else { return Ok(None) };
    let result =
        data::validate(core, contention, group, |replica| replica.validate_now(reads)).await;
    let mut responses = [ClientResponse::Validate(result)];
    checks.recheck(&mut responses);
    match responses {
        [ClientResponse::Validate(Ok(validation))] => Ok(Some(validation)),
        [ClientResponse::Validate(Err(ReadError::NotLeader(hint)))] => Err(hint.into()),
        _ => Ok(None),
    }
}
