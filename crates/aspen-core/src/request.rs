//! The requests that are declared in a table.
//!
//! Each is a type that implements [`Request`], and travels as [`ClientRequest::Encoded`].
//!
//! Clients resend a request whose response was lost, so every request must be safe to repeat. Once
//! released, the encodings of a request and its response are fixed; a change takes a new id.

pub mod access;
pub mod backup;
#[doc(hidden)]
pub mod commit;
pub mod contention;
pub mod credentials;
pub mod etcd;
#[doc(hidden)]
pub mod gather;
pub mod growth;
pub mod health;
pub mod integrity;
pub mod replication;
#[doc(hidden)]
pub mod snapshot;
pub mod sql;
pub mod transfers;
pub mod upgrade;
pub mod watch;

mod error;
mod table;

use bytes::Bytes;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

pub use error::RequestError;

use crate::{ClientRequest, ClientResponse, GroupId, Rights, codec};

/// A request, with everything that clients, transports and nodes need to know about it.
pub trait Request: Serialize + DeserializeOwned + Send + Sync + 'static {
    /// The result of a successful request.
    type Response: Serialize + DeserializeOwned + Send;

    /// The properties of all requests of this type.
    const SPEC: RequestSpec;

    /// Returns the group whose leader serves the request, or `None` if any node does.
    fn leader_of(&self) -> Option<GroupId>;
}

/// The properties of a type of request. None of them has a default.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct RequestSpec {
    /// Identifies the type on the wire.
    pub id: RequestId,
    /// The `kind` label in metrics, and the name in error messages.
    pub label: &'static str,
    /// The minimum rights that the request needs.
    pub rights: Rights,
    /// Which other requests may share its batch.
    pub batch: BatchClass,
}

/// The number of a type of request. Numbers are never reused.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct RequestId(u16);

/// What a request waits for. A batch may be answered as a whole, so it holds only one class.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum BatchClass {
    /// Nothing: the node answers from its own state.
    Local,
    /// A quorum that confirms the leader.
    Read,
    /// A log entry.
    Write,
    /// Other nodes or an event. The request is sent in a batch of its own.
    Alone,
}

/// A request in the form that transports carry.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct EncodedRequest {
    id: RequestId,
    payload: Bytes,
    /// Only the sender batches.
    #[serde(skip, default = "alone")]
    batch: BatchClass,
    #[serde(skip)]
    group: Option<GroupId>,
}

fn alone() -> BatchClass {
    BatchClass::Alone
}

/// The encoded [`Request::Response`], or the reason why there is none.
pub type EncodedResponse = Result<Bytes, RequestError>;

impl EncodedRequest {
    /// Encodes a request.
    ///
    /// # Errors
    /// If a field exceeds its limit.
    pub fn new<R: Request>(request: &R) -> Result<Self, RequestError> {
        let payload = codec::encode(request).map_err(|error| invalid::<R>(&error))?;
        Ok(Self { id: R::SPEC.id, payload, batch: R::SPEC.batch, group: request.leader_of() })
    }

    /// Returns the id of the request's type.
    pub fn id(&self) -> RequestId {
        self.id
    }

    /// Returns the batch class of the request's type.
    pub fn batch_class(&self) -> BatchClass {
        self.batch
    }

    /// Returns [`Request::leader_of`]. Only the sender knows it.
    pub fn group(&self) -> Option<GroupId> {
        self.group
    }

    /// Returns the length of the encoded fields.
    pub fn len_bytes(&self) -> usize {
        self.payload.len()
    }

    /// Decodes the request as the type that [`EncodedRequest::id`] names.
    ///
    /// # Errors
    /// If the bytes are malformed.
    pub fn decode<R: Request>(&self) -> Result<R, RequestError> {
        codec::decode(&self.payload).map_err(|error| invalid::<R>(&error))
    }
}

impl From<EncodedRequest> for ClientRequest {
    fn from(request: EncodedRequest) -> Self {
        Self::Encoded(request)
    }
}

/// Decodes the response to a request of type `R`.
///
/// # Errors
/// The error that the node sent, or a bug if its response is malformed.
pub fn decode_response<R: Request>(response: ClientResponse) -> Result<R::Response, RequestError> {
    codec::decode(&response.into_encoded()?).map_err(|error| {
        let message = format!("malformed response to `{}`: {error}", R::SPEC.label);
        RequestError::new(crate::ErrorKind::Bug, message).maybe_applied()
    })
}

fn invalid<R: Request>(error: &codec::CodecError) -> RequestError {
    RequestError::invalid(format!("invalid request `{}`: {error}", R::SPEC.label))
}

#[cfg(test)]
mod tests;
