//! Subspaces: prefixes for the keys of tuples, as in FoundationDB.

use std::cmp::Ordering;
use std::hash::{Hash, Hasher};

use aspen_core::{Key, KeyRange, StampPosition};
use bytes::Bytes;

use crate::tuple::{self, PackError, PackTuple, Packer, UnpackError, UnpackReason, UnpackTuple};

/// The keys that consist of a prefix and a packed tuple. Cheap to clone.
///
/// ```
/// use aspen_layers::subspace::Subspace;
///
/// let orders = Subspace::new("app/").nested(&("orders",))?;
/// let key = orders.pack(&("alice", 7))?;
/// assert_eq!(key.as_bytes(), b"app/\x02orders\0\x02alice\0\x15\x07");
/// assert!(orders.range_of(&("alice",))?.contains(key.as_bytes()));
///
/// let (customer, number): (String, u32) = orders.unpack(&key)?;
/// assert_eq!((customer.as_str(), number), ("alice", 7));
/// # Ok::<_, Box<dyn std::error::Error>>(())
/// ```
///
/// # Partitions
///
/// The bytes of a key before its first `00` are its *partition*, which alone determines its shard.
/// Packed tuples contain `00` bytes: at the end of strings, byte strings and nested tuples, for
/// null, and sometimes inside numbers. As a result:
///
/// * the keys of a subspace whose prefix holds a `00` all live in one partition
///   ([`Subspace::partition`] names it), so that one shard serves all of them.
///   [`Subspace::in_one_partition`] turns any subspace into one of these;
/// * the keys of any other subspace spread over partitions by the elements that follow, up to the
///   first that contains a `00`. To spread by customer, make the customer the first element; to
///   spread by order, begin with a number or a raw prefix, and put text after it.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Subspace {
    prefix: Bytes,
    name: Name,
}

/// What errors call a subspace. It takes no part in comparisons.
#[derive(Clone, Debug, Default, Eq)]
struct Name(#[cfg(feature = "indexes")] Option<std::sync::Arc<str>>);

impl PartialEq for Name {
    fn eq(&self, _: &Self) -> bool {
        true
    }
}

impl Ord for Name {
    fn cmp(&self, _: &Self) -> Ordering {
        Ordering::Equal
    }
}

impl PartialOrd for Name {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl Hash for Name {
    fn hash<H: Hasher>(&self, _: &mut H) {}
}

impl Subspace {
    /// Creates the subspace of keys that begin with `prefix`, which may be empty.
    pub fn new(prefix: impl Into<Bytes>) -> Self {
        Self { prefix: prefix.into(), name: Name::default() }
    }

    /// The subspace of the tuples that begin with this one.
    ///
    /// # Errors
    /// As [`tuple::pack`].
    pub fn nested<T: PackTuple + ?Sized>(&self, tuple: &T) -> Result<Self, PackError> {
        Ok(Self::new(self.packed(tuple)?.finish()?))
    }

    /// The bytes that its keys begin with.
    pub fn prefix(&self) -> &Bytes {
        &self.prefix
    }

    /// Packs a tuple into a key in this subspace. The empty tuple packs to the prefix itself.
    ///
    /// # Errors
    /// As [`tuple::pack`], or if the key exceeds `KEY_BYTES_MAX`.
    pub fn pack<T: PackTuple + ?Sized>(&self, tuple: &T) -> Result<Key, PackError> {
        Ok(Key::new(self.packed(tuple)?.finish()?)?)
    }

    /// Packs a tuple that contains one incomplete versionstamp. Returns the key and the position at
    /// which the commit writes the stamp, for [`aspen_txn::Transaction::set_versionstamped`].
    ///
    /// # Errors
    /// As [`tuple::pack_with_versionstamp`], or if the key exceeds `KEY_BYTES_MAX`.
    pub fn pack_with_versionstamp<T: PackTuple + ?Sized>(
        &self,
        tuple: &T,
    ) -> Result<(Key, StampPosition), PackError> {
        let (bytes, offset) = self.packed(tuple)?.finish_with_versionstamp()?;
        Ok((Key::new(bytes)?, StampPosition::Key(offset)))
    }

    /// Unpacks a key in this subspace into a tuple.
    ///
    /// # Errors
    /// If the key is outside this subspace, or is not a tuple of type `T`. The error gives the
    /// offset in the key.
    pub fn unpack<T: UnpackTuple>(&self, key: &Key) -> Result<T, UnpackError> {
        let bytes = key.as_bytes();
        if !self.contains(key) {
            let same = bytes.iter().zip(&self.prefix).take_while(|(found, own)| found == own);
            let reason = UnpackReason::OutsideSubspace;
            return Err(UnpackError { offset: same.count(), reason });
        }
        tuple::unpack_after(bytes, self.prefix.len())
    }

    /// Whether a key begins with the prefix.
    pub fn contains(&self, key: &Key) -> bool {
        key.as_bytes().starts_with(&self.prefix)
    }

    /// Returns the key range of all non-empty tuples.
    pub fn range(&self) -> KeyRange {
        tuple::range_after(&self.prefix)
    }

    /// The keys of all tuples that begin with this one and have more elements.
    ///
    /// # Errors
    /// As [`tuple::pack`].
    pub fn range_of<T: PackTuple + ?Sized>(&self, tuple: &T) -> Result<KeyRange, PackError> {
        Ok(tuple::range_after(&self.packed(tuple)?.finish()?))
    }

    /// Every key that begins with the prefix, tuple or not.
    pub fn all(&self) -> KeyRange {
        KeyRange::prefix(self.prefix.clone())
    }

    /// The partition in which all its keys live; `None` when they spread over several.
    pub fn partition(&self) -> Option<&[u8]> {
        let zero = self.prefix.iter().position(|byte| *byte == 0)?;
        Some(&self.prefix[..zero])
    }

    /// Returns a subspace whose keys all live in one partition. This is the subspace itself if they
    /// already do, and otherwise the subspace of tuples that begin with null, which packs to a zero
    /// byte.
    pub fn in_one_partition(&self) -> Self {
        match self.partition() {
            Some(_) => self.clone(),
            None => Self::new([&self.prefix, &[0][..]].concat()),
        }
    }

    #[cfg(feature = "documents")]
    pub(crate) fn named(&self, name: &str) -> Self {
        Self { prefix: self.prefix.clone(), name: Name(Some(name.into())) }
    }

    /// The name, or else the prefix as text, for messages.
    #[cfg(feature = "indexes")]
    pub(crate) fn described(&self) -> String {
        match &self.name.0 {
            Some(name) => name.to_string(),
            None => format!("under the prefix \"{}\"", self.prefix.escape_ascii()),
        }
    }

    /// Describes a collection that a handle no longer finds. Its name may be in use again.
    #[cfg(feature = "indexes")]
    pub(crate) fn described_as_gone(&self) -> String {
        let advice = " for this handle (if it was dropped and created again, open it again)";
        self.described() + self.name.0.as_ref().map_or("", |_| advice)
    }

    fn packed<T: PackTuple + ?Sized>(&self, tuple: &T) -> Result<Packer, PackError> {
        let mut packer = Packer::after(&self.prefix);
        tuple.pack_elements(&mut packer)?;
        Ok(packer)
    }
}
