//! The prefix to which a database's transactions and snapshots are confined.

use aspen_core::{InvalidRequest, Key, KeyRange};
use bytes::Bytes;

/// The keys that a [`crate::Database`] may read and write. The default allows all.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Prefix(Bytes);

impl Prefix {
    /// Allows the keys that start with these bytes.
    pub fn new(bytes: Bytes) -> Self {
        Self(bytes)
    }

    /// Returns the bytes that all allowed keys start with.
    pub fn as_bytes(&self) -> &Bytes {
        &self.0
    }

    /// Checks that a key is allowed.
    ///
    /// # Errors
    /// If it is not; the error names the key and the prefix.
    pub fn check_key(&self, key: &Key) -> Result<(), InvalidRequest> {
        key.as_bytes().starts_with(&self.0).ok_or_else(|| self.refusal(&format!("key {key}")))
    }

    /// Checks that all keys of a range are allowed.
    ///
    /// # Errors
    /// If some are not; the error names the range's start and the prefix.
    pub fn check_range(&self, range: &KeyRange) -> Result<(), InvalidRequest> {
        (self.0.is_empty() || range.is_empty() || self.clamp(range)? == *range)
            .ok_or_else(|| self.range_refusal(range))
    }

    /// Returns the allowed part of a range.
    ///
    /// # Errors
    /// If the range has keys, and none of them is allowed.
    pub fn clamp(&self, range: &KeyRange) -> Result<KeyRange, InvalidRequest> {
        let part = range.intersection(&KeyRange::prefix(self.0.clone()));
        if part.is_empty() && !range.is_empty() { Err(self.range_refusal(range)) } else { Ok(part) }
    }

    fn range_refusal(&self, range: &KeyRange) -> InvalidRequest {
        self.refusal(&format!("the range from \"{}\"", range.start.escape_ascii()))
    }

    fn refusal(&self, what: &str) -> InvalidRequest {
        InvalidRequest::new(format!(
            "{what} is outside the namespace \"{}\"; begin keys with that prefix, or use a handle \
             that covers them",
            self.0.escape_ascii()
        ))
    }
}
