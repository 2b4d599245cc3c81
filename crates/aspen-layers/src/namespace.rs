//! One prefix for the keys of all layers.

use std::str::FromStr;

use aspen_core::{InvalidRequest, Key, KeyRange};
use bytes::Bytes;

/// Leaves room for each layer's own prefix within that layer's limit.
const NAMESPACE_BYTES_MAX: usize = 512;

/// The prefixes within a namespace that layers use and that text can collide with, in key order.
pub(crate) const LAYER_PREFIXES: [&str; 3] = ["coordination/", "table/", "timeseries/"];

/// The bytes that can continue a name, as half-open ranges: `-`, `.`, digits, letters, `_`, UTF-8.
const WORD_BYTES: [(u8, u8); 6] =
    [(b'-', b'/'), (b'0', b':'), (b'A', b'['), (b'_', b'`'), (b'a', b'{'), (0x80, 0xfe)];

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

    /// Returns whether it lies within a layer's prefix in an outer namespace, as `app/table/` does.
    pub(crate) fn is_inside_layer(&self) -> bool {
        let is_start = |at: &usize| *at == 0 || !self.0[at - 1].is_ascii_alphanumeric();
        let mut parts = (0..self.0.len()).filter(is_start).map(|at| &self.0[at..]);
        parts.any(|part| LAYER_PREFIXES.iter().any(|layer| part.starts_with(layer.as_bytes())))
    }

    /// Returns whether a key or prefix certainly lies within this namespace, or one nested in it.
    /// Nesting needs a separator: `app-10` is a neighbor of `app-1`.
    pub fn contains(&self, key: &[u8]) -> bool {
        let Some(rest) = key.strip_prefix(&self.0[..]) else { return false };
        // A collection's keys start with a packed integer, and the directory's with 0xfe.
        self.has_separator()
            || LAYER_PREFIXES.iter().any(|layer| rest.starts_with(layer.as_bytes()))
            || matches!(rest, [0x14..=0x1c | 0xfe, ..])
    }

    /// Refuses a range that may hold a neighbor's plain keys, as `app-1` holds those of `app-10`.
    ///
    /// # Errors
    /// If the namespace has no separator, and a key of the range can continue its last word.
    #[doc(hidden)]
    pub fn refuse_neighbors(&self, range: &KeyRange) -> Result<(), InvalidRequest> {
        if self.has_separator() {
            return Ok(());
        }
        let is_in = |layer| range.intersection(&KeyRange::prefix(self.join(layer))) == *range;
        let overlaps = |(first, end)| {
            let words = KeyRange::half_open(self.join([first]), self.join([end]));
            !range.intersection(&words).is_empty()
        };
        if LAYER_PREFIXES.into_iter().any(is_in) || !WORD_BYTES.into_iter().any(overlaps) {
            return Ok(());
        }
        Err(InvalidRequest::new(format!(
            "the namespace \"{0}\" does not end with a separator, so this could reach the keys of \
             another, such as \"{0}0\"; use keys under a prefix such as \"{0}/\", or a handle \
             without a namespace",
            self.0.escape_ascii()
        )))
    }

    /// Like [`Namespace::refuse_neighbors`], for one key.
    ///
    /// # Errors
    /// If the key continues the namespace's last word.
    #[doc(hidden)]
    pub fn refuse_neighbor(&self, key: &Key) -> Result<(), InvalidRequest> {
        if self.has_separator() { Ok(()) } else { self.refuse_neighbors(&KeyRange::single(key)) }
    }

    fn has_separator(&self) -> bool {
        self.0.last().is_none_or(|last| last.is_ascii() && !last.is_ascii_alphanumeric())
    }
}

impl FromStr for Namespace {
    type Err = InvalidRequest;

    fn from_str(prefix: &str) -> Result<Self, InvalidRequest> {
        Self::new(prefix.to_owned())
    }
}
