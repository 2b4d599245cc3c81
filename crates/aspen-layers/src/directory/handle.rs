//! The handle of an open directory.

use bytes::Bytes;

use crate::subspace::Subspace;

/// A handle to a directory as it was when opened. It stays valid if the directory is moved. If the
/// directory is removed, writes through the handle may not be visible to others.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Directory {
    pub(super) path: Vec<String>,
    pub(super) layer: Bytes,
    pub(super) subspace: Subspace,
}

impl Directory {
    /// Returns the path components, starting at the root.
    pub fn path(&self) -> &[String] {
        &self.path
    }

    /// Returns the layer id given at creation, which identifies the kind of contents. It is empty
    /// if none was given.
    pub fn layer(&self) -> &Bytes {
        &self.layer
    }

    /// Returns the subspace for the directory's contents. It shares no keys with any other
    /// directory, including ancestors and descendants.
    pub fn subspace(&self) -> &Subspace {
        &self.subspace
    }
}
