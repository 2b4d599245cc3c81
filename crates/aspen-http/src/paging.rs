//! Cursors that only continue the request that returned them.

use aspen_core::codec;
use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::call::Call;
use crate::opaque;
use crate::problem::{Code, Result, invalid};

/// The kind of cursor for one request to one cluster.
pub(crate) struct Paging(String);

impl Paging {
    /// `request` is what every page must repeat, along with the snapshot.
    pub(crate) fn of(call: &Call, route: &str, request: &impl Serialize) -> Result<Self> {
        let identity = codec::encode(&(call.caller.ticket.cluster, route, request));
        let identity = identity.map_err(|error| Code::Internal.because(error))?;
        let snapshot = call.params.bytes("snapshot").unwrap_or_default();
        Ok(Self(blake3::Hasher::new().update(&identity).update(&snapshot).finalize().to_string()))
    }

    pub(crate) fn encode(&self, next: Option<impl Serialize>) -> Result<Option<String>> {
        next.map(|next| opaque::encode(&self.0, &next)).transpose()
    }

    pub(crate) fn decode<T: DeserializeOwned>(&self, cursor: Option<&str>) -> Result<Option<T>> {
        let decoded = cursor.map(|cursor| opaque::decode(&self.0, cursor)).transpose();
        decoded.map_err(|_| invalid("cursor", "malformed, or from another request or cluster"))
    }
}
