//! One prefix for the keys of all layers.

use std::str::FromStr;

use aspen_core::{InvalidRequest, Key};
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

    /// Returns whether a key or prefix certainly lies within this namespace, or one nested in it.
    /// Nesting needs a separator: `app-10` is a neighbor of `app-1`.
    pub fn contains(&self, key: &[u8]) -> bool {
        let Some(rest) = key.strip_prefix(&self.0[..]) else { return false };
        let has_separator =
            self.0.last().is_none_or(|last| last.is_ascii() && !last.is_ascii_alphanumeric());
        // A collection's keys start with a packed integer, and the directory's with 0xfe.
        has_separator || rest.starts_with(b"table/") || matches!(rest, [0x14..=0x1c | 0xfe, ..])
    }

    /// Returns whether a key is another namespace's table entry, or part of its directory of
    /// collections.
    pub fn is_foreign(&self, key: &Key) -> bool {
        let bytes = key.as_bytes();
        !self.contains(bytes) && (crate::table::is_entry_key(key) || is_directory_node(bytes))
    }
}

/// A node's key is the namespace, `0xfe`, and a packed prefix that starts with the namespace again.
fn is_directory_node(key: &[u8]) -> bool {
    (0..key.len().min(NAMESPACE_BYTES_MAX + 1)).any(|at| {
        let (namespace, rest) = key.split_at(at);
        rest.strip_prefix(b"\xfe\x01").is_some_and(|packed| {
            // Packing escapes a zero byte.
            packed.starts_with(namespace.split(|byte| *byte == 0).next().unwrap_or_default())
        })
    })
}

impl FromStr for Namespace {
    type Err = InvalidRequest;

    fn from_str(prefix: &str) -> Result<Self, InvalidRequest> {
        Self::new(prefix.to_owned())
    }
}
