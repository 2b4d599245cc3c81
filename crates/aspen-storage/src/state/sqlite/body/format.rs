//! The formats of a state's database.

use rusqlite::Connection;

use crate::state::sqlite::checksums::vfs;

/// The number of the newest format that this program reads and writes.
pub const STATE_FORMAT: u32 = StateFormat::SortedRuns.number();

/// The formats that this program writes, oldest first. All have the same snapshots and digests.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
#[non_exhaustive]
pub enum StateFormat {
    /// Format 5, without page checksums. Older formats are upgraded to it when they are opened.
    #[default]
    Plain,
    /// Format 6, since Aspen 0.1.2.
    Checksummed,
    /// Format 7, since Aspen 0.1.5. It has checksums, and is cheaper to write when it is large.
    SortedRuns,
}

impl StateFormat {
    pub(crate) const fn number(self) -> u32 {
        match self {
            Self::Plain => 5,
            Self::Checksummed => 6,
            Self::SortedRuns => 7,
        }
    }

    /// Returns the format that a database has once it is open.
    pub(crate) fn of_number(number: u32) -> Self {
        match number {
            ..=5 => Self::Plain,
            6 => Self::Checksummed,
            7.. => Self::SortedRuns,
        }
    }

    /// Returns whether the format has page checksums.
    pub fn checksums(self) -> Checksums {
        if self == Self::Plain { Checksums::Off } else { Checksums::On }
    }
}

impl From<Checksums> for StateFormat {
    fn from(checksums: Checksums) -> Self {
        match checksums {
            Checksums::Off => Self::Plain,
            Checksums::On => Self::Checksummed,
        }
    }
}

/// Whether a database has page checksums. Versions before 0.1.2 cannot open one that has.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Checksums {
    /// Format 5.
    Off,
    /// Format 6 or later.
    On,
}

impl Checksums {
    pub(crate) fn of(connection: &Connection) -> Self {
        if vfs::database_id(connection).is_some() { Self::On } else { Self::Off }
    }
}
