//! Fencing tokens, by which a resource tells an earlier holder from a later one.

use aspen_core::Revision;

/// A number that increases with each holder of a primitive: the create revision of the holder's
/// key.
///
/// Send it with every request to the protected resource, which must reject any token lower than the
/// highest it has seen. A holder that was paused, and does not know that another has taken over,
/// then does no harm (Kleppmann, "How to do distributed locking", 2016). Tokens of different
/// primitives are not comparable.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct FencingToken(Revision);

impl FencingToken {
    /// The token of a key that was created at a revision.
    pub const fn new(revision: Revision) -> Self {
        Self(revision)
    }

    /// The revision.
    pub const fn revision(self) -> Revision {
        self.0
    }

    /// The raw number.
    pub const fn get(self) -> u64 {
        self.0.get()
    }
}

impl std::fmt::Display for FencingToken {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        self.0.fmt(f)
    }
}
