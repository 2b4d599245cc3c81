//! Reads ahead in one request, if the shard's leader can.

use std::time::Duration;

use aspen_core::request::gather::Gather;
use aspen_core::request::{EncodedRequest, decode_response};
use aspen_core::{GatherReply, GatherRequest, ReadError, Revision, runtime};

use super::read::{AttemptTimeout, ReadCall};
use super::request::read_error;
use crate::ShardClient;
use crate::routing::routes::Affinity;

/// How long a shard is not asked again after a node of the previous release has refused.
const UNSUPPORTED_TIME: Duration = Duration::from_secs(10);

/// About the largest reply.
const REPLY_BYTES: usize = 2 * 1024 * 1024;

impl ShardClient {
    /// Leaves every refusal to the ordinary reads, which know how to deal with it.
    pub(crate) async fn gather_once(
        &self,
        request: &GatherRequest,
        at: Option<Revision>,
    ) -> Result<Option<GatherReply>, ReadError> {
        request.validate()?;
        let refused = *self.group.gather_refused.lock();
        if refused.is_some_and(|time| runtime::elapsed(time) < UNSUPPORTED_TIME) {
            return Ok(None);
        }
        let gather = Gather { group: self.group(), request: request.clone(), at };
        let request = EncodedRequest::new(&gather).map_err(read_error)?.into();
        let affinity = if at.is_some() { Affinity::Any } else { Affinity::Leader };
        let attempt = AttemptTimeout::Answer { bytes: REPLY_BYTES };
        let response = ReadCall::new(self, affinity, request, attempt).leader_first().run().await?;
        let reply = decode_response::<Gather>(response);
        if reply.as_ref().is_err_and(|error| error.is_unsupported()) {
            *self.group.gather_refused.lock() = Some(runtime::now());
        }
        Ok(reply.ok())
    }
}
