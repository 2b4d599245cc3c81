//! The row of a group's registers and position in the on-disk state, and the rows of its sessions.

use std::collections::BTreeMap;

use aspen_core::{ClientId, LogIndex, Revision, codec};
use bytes::Bytes;
use rusqlite::{Connection, OptionalExtension, params};

use super::pin_rows::{load_pins, store_pins};
use super::sql::{from_sql, revision_in, revision_out};
use crate::state::readable::ReadableRevisions;
use crate::state::{AppliedState, GroupState, PinTable, Position, Session, StateError};

/// The part of the state that readers need and that becomes durable as a whole: [`GroupState`]
/// without its sessions and leases, and the applied position.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Registers {
    pub(crate) revision: Revision,
    pub(crate) horizon: Revision,
    pub(crate) clock_ms: u64,
    pub(crate) applied: AppliedState,
    /// How many leases the group has ever granted.
    pub(crate) lease_grants: u64,
    /// Revisions that may be read below the horizon too.
    pub(crate) pins: PinTable,
    /// The floor of aborted transactions.
    pub(crate) abort_floor_ms: u64,
    /// The floor of the list of parts of transactions.
    pub(crate) parts_floor: Revision,
}

impl Registers {
    pub(crate) fn new(group: &GroupState, applied: &AppliedState) -> Self {
        Self {
            revision: group.revision,
            horizon: group.horizon,
            clock_ms: group.clock_ms,
            applied: applied.clone(),
            lease_grants: group.leases.grants(),
            pins: group.pins.clone(),
            abort_floor_ms: group.transactions.floor_ms(),
            parts_floor: group.transactions.parts().floor(),
        }
    }

    /// The revision that a read at `at` reads.
    pub(crate) fn resolve(&self, at: Option<Revision>) -> Result<Revision, StateError> {
        self.readable().resolve(at)
    }

    /// Which revisions may be read.
    pub(crate) fn readable(&self) -> ReadableRevisions<'_> {
        ReadableRevisions { revision: self.revision, horizon: self.horizon, pins: &self.pins }
    }

    pub(crate) fn load(connection: &Connection) -> Result<Self, StateError> {
        let mut select = connection
            .prepare_cached(
                "SELECT revision, horizon, clock_ms, applied_index, applied_marker, \
                 membership_index, membership_marker, membership, lease_grants, \
                 abort_floor_ms, parts_floor \
                 FROM register WHERE one = 1",
            )
            .map_err(from_sql)?;
        let registers = select.query_row([], from_row).map_err(from_sql)?;
        Ok(Self { pins: load_pins(connection)?, ..registers })
    }

    pub(crate) fn store(&self, connection: &Connection) -> Result<(), StateError> {
        let position = self.applied.position.as_ref();
        let membership = self.applied.membership.as_ref();
        connection
            .prepare_cached("REPLACE INTO register VALUES (1, ?, ?, ?, ?, ?, ?, ?, ?, ?, ?, ?)")
            .and_then(|mut replace| {
                replace.execute(params![
                    revision_in(self.revision),
                    revision_in(self.horizon),
                    self.clock_ms.cast_signed(),
                    position.map(|at| at.index.get().cast_signed()),
                    position.map(|at| &at.marker[..]),
                    membership.map(|(at, _)| at.index.get().cast_signed()),
                    membership.map(|(at, _)| &at.marker[..]),
                    membership.map(|(_, members)| &members[..]),
                    self.lease_grants.cast_signed(),
                    self.abort_floor_ms.cast_signed(),
                    revision_in(self.parts_floor),
                ])
            })
            .map_err(from_sql)?;
        store_pins(connection, &self.pins)
    }
}

fn from_row(row: &rusqlite::Row<'_>) -> rusqlite::Result<Registers> {
    let position = |index: Option<i64>, marker: Option<Vec<u8>>| {
        let index = LogIndex::new(index?.cast_unsigned());
        Some(Position { index, marker: Bytes::from(marker?) })
    };
    let membership = position(row.get(5)?, row.get(6)?);
    let members: Option<Vec<u8>> = row.get(7)?;
    Ok(Registers {
        revision: revision_out(row.get(0)?),
        horizon: revision_out(row.get(1)?),
        clock_ms: row.get::<_, i64>(2)?.cast_unsigned(),
        applied: AppliedState {
            position: position(row.get(3)?, row.get(4)?),
            membership: membership.zip(members.map(Bytes::from)),
        },
        lease_grants: row.get::<_, i64>(8)?.cast_unsigned(),
        pins: PinTable::default(),
        abort_floor_ms: row.get::<_, i64>(9)?.cast_unsigned(),
        parts_floor: revision_out(row.get(10)?),
    })
}

/// Writes sessions that changed; `None` removes one.
pub(crate) fn store_sessions(
    connection: &Connection,
    sessions: &BTreeMap<ClientId, Option<Session>>,
) -> Result<(), StateError> {
    for (client, session) in sessions {
        match session {
            Some(session) => {
                let bytes = codec::encode(session)
                    .map_err(|error| StateError::Io(format!("session of {client}: {error}")))?;
                store_session(connection, *client, &bytes)?;
            }
            None => {
                connection
                    .prepare_cached("DELETE FROM session WHERE client = ?")
                    .and_then(|mut delete| delete.execute([&client.as_bytes()[..]]))
                    .map_err(from_sql)?;
            }
        }
    }
    Ok(())
}

/// Writes one encoded session.
pub(crate) fn store_session(
    connection: &Connection,
    client: ClientId,
    encoded: &[u8],
) -> Result<(), StateError> {
    connection
        .prepare_cached("REPLACE INTO session VALUES (?, ?)")
        .and_then(|mut replace| replace.execute((&client.as_bytes()[..], encoded)))
        .map_err(from_sql)?;
    Ok(())
}

/// Reads every session.
pub(crate) fn load_sessions(
    connection: &Connection,
) -> Result<BTreeMap<ClientId, Session>, StateError> {
    let mut sessions = BTreeMap::new();
    each_session(connection, |client, encoded| {
        sessions.insert(client, decode_session(client, encoded)?);
        Ok(())
    })?;
    Ok(sessions)
}

/// Decodes a stored session.
pub(crate) fn decode_session(client: ClientId, encoded: &[u8]) -> Result<Session, StateError> {
    codec::decode(encoded)
        .map_err(|error| StateError::Corrupt(format!("session of {client}: {error}")))
}

/// Visits every session in its encoded form, in the order of clients.
pub(crate) fn each_session(
    connection: &Connection,
    mut visit: impl FnMut(ClientId, &[u8]) -> Result<(), StateError>,
) -> Result<(), StateError> {
    let mut select = connection
        .prepare_cached("SELECT client, session FROM session ORDER BY client")
        .map_err(from_sql)?;
    let mut rows = select.query([]).map_err(from_sql)?;
    while let Some(row) = rows.next().map_err(from_sql)? {
        let client: [u8; 16] = row.get(0).map_err(from_sql)?;
        let session = row.get_ref(1).map_err(from_sql)?;
        let session = session
            .as_blob()
            .map_err(|error| StateError::Corrupt(format!("session column: {error}")))?;
        visit(ClientId::new(client), session)?;
    }
    Ok(())
}

/// Whether the table has its row.
pub(crate) fn has_row(connection: &Connection) -> Result<bool, StateError> {
    connection
        .query_row("SELECT 1 FROM register WHERE one = 1", [], |_| Ok(()))
        .optional()
        .map(|row| row.is_some())
        .map_err(from_sql)
}
