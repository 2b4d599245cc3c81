//! One prefix for the keys of all layers.

use std::str::FromStr;

use aspen_core::InvalidRequest;
use bytes::Bytes;

/// Leaves room for each layer's own prefix within that layer's limit.
const NAMESPACE_BYTES_MAX: usize = 512;

/// A prefix that is prepended to the layers' default prefixes. The default namespace is empty.
///
/// Applications share a lock or a collection if and only if they use the same namespace. A
/// namespace that contains a zero byte keeps all of its keys in one shard.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Namespace(Bytes);

impl Namespace {
    /// Creates a namespace.
    ///
    /// # Errors
    /// If the prefix exceeds 512 bytes.
    pub fn new(prefix: impl Into<Bytes>) -> Result<Self, InvalidRequest> {
        let prefix = prefix.into();
        InvalidRequest::check_limit("NAMESPACE_BYTES_MAX", NAMESPACE_BYTES_MAX, prefix.len())?;
        Ok(Self(prefix))
    }

    /// Returns the namespace's prefix followed by `rest`.
    pub fn join(&self, rest: impl AsRef<[u8]>) -> Bytes {
        [&self.0, rest.as_ref()].concat().into()
    }
}

impl FromStr for Namespace {
    type Err = InvalidRequest;

    fn from_str(prefix: &str) -> Result<Self, InvalidRequest> {
        Self::new(prefix.to_owned())
    }
}
