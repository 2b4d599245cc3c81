//! The position of a state on disk, without opening the state.

use std::path::Path;

use aspen_core::{GroupId, LogIndex, Revision};
use rusqlite::OpenFlags;

use super::registers::Registers;
use super::schema::{check_identity, check_log, complete, keep_log_on_close};
use super::sql::from_sql;
use crate::state::sqlite::checksums::vfs;
use crate::state::sqlite::files::Files;
use crate::state::{AppliedState, StateError};

/// How far a state on disk has come.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct StoredPosition {
    /// The last entry and membership applied.
    pub applied: AppliedState,
    /// The group's clock: when the last entry with proposals was proposed, in Unix milliseconds.
    pub clock_ms: u64,
}

/// Reads how far the state of `group` has come in a directory that no process uses, and changes
/// nothing there. `None` when there is no state. Blocks on the disk.
///
/// # Errors
/// `Incompatible` when the state is another group's or a newer program's; `Corrupt` when it is
/// damaged.
pub fn stored_position(dir: &Path, group: GroupId) -> Result<Option<StoredPosition>, StateError> {
    let position = |Registers { applied, clock_ms, .. }| StoredPosition { applied, clock_ms };
    Ok(stored_registers(dir, group)?.map(position))
}

/// Like [`stored_position`], but returns the revision of the state.
///
/// # Errors
/// As [`stored_position`].
pub fn stored_revision(dir: &Path, group: GroupId) -> Result<Option<Revision>, StateError> {
    Ok(stored_registers(dir, group)?.map(|registers| registers.revision))
}

/// Returns the last entry in the files of a state, even of one that is marked as damaged.
///
/// # Errors
/// As [`stored_position`].
#[doc(hidden)]
pub fn index_in_files(dir: &Path, group: GroupId) -> Result<Option<LogIndex>, StateError> {
    let registers = registers_in_files(&Files::new(dir), group)?;
    Ok(registers.and_then(|it| it.applied.position).map(|position| position.index))
}

fn stored_registers(dir: &Path, group: GroupId) -> Result<Option<Registers>, StateError> {
    let files = Files::new(dir);
    files.generation()?.map(|_| files.check_damage()).transpose()?;
    registers_in_files(&files, group)
}

fn registers_in_files(files: &Files, group: GroupId) -> Result<Option<Registers>, StateError> {
    let Some(generation) = files.generation()? else { return Ok(None) };
    let path = files.database(generation);
    check_log(&path)?;
    let connection = vfs::connect(&path, OpenFlags::SQLITE_OPEN_READ_WRITE)?;
    keep_log_on_close(&connection);
    connection.execute_batch("BEGIN").map_err(from_sql)?;
    complete(&connection, check_identity(&connection, &path, Some(group))?)?;
    Registers::load(&connection).map(Some)
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use aspen_core::{LogIndex, ProposalBatch, codec};
    use bytes::Bytes;

    use super::*;
    use crate::state::{Entry, EntryPayload, Position, StateFormat, StateMachine};
    use crate::{SqliteStateMachine, StateOptions};

    #[tokio::test]
    async fn the_position_is_that_of_the_last_flush() {
        let dir = tempfile::tempdir().unwrap();
        let group = GroupId::META;
        assert_eq!(stored_position(dir.path(), group).unwrap(), None);
        let state = SqliteStateMachine::open_in_format(
            dir.path(),
            group,
            StateOptions::default(),
            StateFormat::SortedRuns,
        )
        .unwrap();
        let position = Position { index: LogIndex::new(7), marker: Bytes::from_static(b"m") };
        let batch = codec::encode(&ProposalBatch { time_ms: 42, proposals: Vec::new() }).unwrap();
        let entry = Entry { position: position.clone(), payload: EntryPayload::Batch(batch) };
        state.apply(vec![entry]).await.unwrap();
        state.close().await.unwrap();
        let stored = stored_position(dir.path(), group).unwrap().unwrap();
        assert_eq!((stored.applied.position, stored.clock_ms), (Some(position), 42));
        assert!(stored_position(dir.path(), GroupId::from_raw(1)).is_err(), "another group's");
    }
}
