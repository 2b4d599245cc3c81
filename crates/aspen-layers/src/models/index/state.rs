//! States of an index.

use std::fmt;

/// The state of an index, stored with the collection. The numbers are persisted.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum IndexState {
    /// Writes update it, but queries do not use it, since older records are still being indexed.
    Building = 1,
    /// Writes update it and queries use it.
    Readable = 2,
    /// Neither writes nor queries use it: its entries may be out of date until it is rebuilt.
    Disabled = 3,
    /// It is being removed.
    Dropping = 4,
}

impl IndexState {
    /// Whether writes update it.
    pub(crate) fn is_maintained(self) -> bool {
        matches!(self, Self::Building | Self::Readable)
    }

    pub(crate) fn of(number: u8) -> Option<Self> {
        [Self::Building, Self::Readable, Self::Disabled, Self::Dropping]
            .into_iter()
            .find(|state| *state as u8 == number)
    }
}

impl fmt::Display for IndexState {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Building => "building",
            Self::Readable => "readable",
            Self::Disabled => "disabled",
            Self::Dropping => "being dropped",
        })
    }
}
