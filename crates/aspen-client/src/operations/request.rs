//! The requests of [`aspen_core::request`]: routing and retries.

use std::sync::Arc;

use aspen_core::pacing::{Clients, ClusterLatencies};
use aspen_core::request::growth::GetLatencies;
use aspen_core::request::{
    BatchClass, EncodedRequest, EncodedResponse, Request, RequestError, decode_response,
};
use aspen_core::runtime::boxed;
use aspen_core::{ClientResponse, ErrorKind, GroupId, InvalidRequest, ReadError, Rights};
use aspen_net::{CallError, PeerAddress};

use crate::Client;
use crate::retry::attempts::{Attempts, UNAVAILABLE_RETRY_TIME};
use crate::retry::deadline::Deadline;
use crate::routing::routes::Affinity;
use crate::shared::Shared;

/// How many attempt timeouts a request gets that waits for other nodes.
const ALONE_TIMEOUTS: u32 = 3;

impl Client {
    /// Sends one of the requests in [`aspen_core::request`], and retries it until the request
    /// timeout. During a rolling upgrade it looks for a node that supports the request.
    ///
    /// ```no_run
    /// # async fn example(client: aspen_client::Client) -> Result<(), Box<dyn std::error::Error>> {
    /// use aspen_core::request::replication::{GetReplication, SetReplication};
    ///
    /// client.request(&SetReplication { factor: 5 }).await?;
    /// let status = client.request(&GetReplication).await?;
    /// println!("{} of {} shards have 5 voters", status.shards_done, status.shards);
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    /// See [`RequestError`]. Every request is safe to repeat.
    pub async fn request<R: Request>(&self, request: &R) -> Result<R::Response, RequestError> {
        self.shared.request(request).await
    }
}

impl Shared {
    pub(crate) async fn request<R: Request>(
        self: &Arc<Self>,
        request: &R,
    ) -> Result<R::Response, RequestError> {
        self.request_patiently(request, 1).await
    }

    /// Sends a request whose timeouts are `patience` times the usual ones.
    pub(crate) async fn request_patiently<R: Request>(
        self: &Arc<Self>,
        request: &R,
        patience: u32,
    ) -> Result<R::Response, RequestError> {
        let (group, affinity) = match request.leader_of() {
            Some(group) => (group, Affinity::Leader),
            None => (GroupId::META, Affinity::Any),
        };
        let encoded = EncodedRequest::new(request)?;
        let deadline = Deadline::after(self.options.request_timeout() * patience);
        let attempts = Attempts::new(self, group, affinity, deadline);
        let mut retries = Retries { attempts, unsupported: None, may_have_happened: false };
        let response = self.send_encoded(&mut retries, encoded, patience).await;
        let is_uncertain = retries.may_have_happened && R::SPEC.rights > Rights::Read;
        decode_response::<R>(ClientResponse::Encoded(response))
            .map_err(|error| if is_uncertain { error.maybe_applied() } else { error })
    }

    pub(crate) async fn latencies(self: &Arc<Self>, clients: Clients) -> Option<ClusterLatencies> {
        let request = match clients {
            Clients::All => GetLatencies::All,
            Clients::Others => GetLatencies::WithoutCaller,
        };
        match self.request(&request).await {
            Err(error) if error.kind() == ErrorKind::Denied => None,
            response => Some(response.unwrap_or_default()),
        }
    }

    #[boxed]
    async fn send_encoded(
        &self,
        retries: &mut Retries<'_>,
        request: EncodedRequest,
        patience: u32,
    ) -> EncodedResponse {
        let timeouts = if request.batch_class() == BatchClass::Alone { ALONE_TIMEOUTS } else { 1 };
        while let Some(peer) = retries.attempts.next().await {
            let timeout = retries.attempts.timeout(request.len_bytes()) * timeouts * patience;
            let timeout = timeout.min(retries.attempts.remaining());
            let call = self.channel.call(&peer, request.clone().into(), timeout);
            match retries.attempts.progress().scope(call).await.map(ClientResponse::into_encoded) {
                Ok(Ok(response)) => return Ok(response),
                Ok(Err(error)) => retries.refused(&peer, error)?,
                Err(error) => retries.call_failed(&peer, &error)?,
            }
            if retries.attempts.round_is_over()
                && let Some(unsupported) = retries.unsupported.take()
            {
                return Err(unsupported);
            }
        }
        Err(RequestError::new(ErrorKind::Unavailable, retries.attempts.describe_end()))
    }
}

struct Retries<'a> {
    attempts: Attempts<'a>,
    /// The refusal of a node that is too old. It is final unless another node serves the request.
    unsupported: Option<RequestError>,
    may_have_happened: bool,
}

impl Retries<'_> {
    /// Returns the error if another attempt cannot help.
    fn refused(&mut self, peer: &PeerAddress, error: RequestError) -> Result<(), RequestError> {
        self.may_have_happened |= error.may_have_happened();
        if let Some(hint) = error.not_leader() {
            self.attempts.not_leader(peer, hint);
            return Ok(());
        }
        let reason = error.message().to_owned();
        match error.kind() {
            _ if error.is_unsupported() => self.unsupported = Some(error),
            _ if error.is_not_enabled() => return Err(error),
            ErrorKind::Retry => self.attempts.pause_before_next(&reason),
            ErrorKind::Refresh => self.attempts.try_another(&reason),
            ErrorKind::Unavailable
                if self.attempts.unavailable(&reason, UNAVAILABLE_RETRY_TIME) => {}
            _ => return Err(error),
        }
        Ok(())
    }

    fn call_failed(&mut self, peer: &PeerAddress, error: &CallError) -> Result<(), RequestError> {
        self.attempts.call_failed(peer, error);
        self.may_have_happened |= error.may_have_happened();
        match error.kind() {
            ErrorKind::Retry => Ok(()),
            kind => Err(RequestError::new(kind, error.to_string())),
        }
    }
}

/// Converts the refusal of a request that only reads.
pub(crate) fn read_error(error: RequestError) -> ReadError {
    let wrap: fn(String) -> ReadError = match error.kind() {
        ErrorKind::Denied => ReadError::Denied,
        ErrorKind::Retry => ReadError::Overloaded,
        ErrorKind::Refresh | ErrorKind::Unavailable => ReadError::Unavailable,
        ErrorKind::Invalid => |detail| InvalidRequest::new(detail).into(),
        _ => ReadError::Bug,
    };
    // The message may already start with the variant's heading.
    let heading = wrap(String::new()).to_string();
    wrap(error.message().trim_start_matches(heading.as_str()).to_owned())
}
