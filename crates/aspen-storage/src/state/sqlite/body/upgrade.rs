//! The upgrade of databases of older formats, in place.

use rusqlite::Connection;

use super::format::StateFormat;
use super::schema::VERSION;
use super::sql::from_sql;
use crate::state::StateError;
use crate::state::sqlite::flush::write::in_transaction;

/// The oldest format that has all tables.
pub(crate) const FORMAT_WITHOUT_CHECKSUMS: u32 = StateFormat::Plain.number();

/// What format 2 adds to format 1: leases. In format 1 no lease could be granted, so a lease that a
/// key names does not exist.
const FROM_1: &str = "
    ALTER TABLE register ADD COLUMN lease_grants INTEGER NOT NULL DEFAULT 0;
    CREATE TABLE lease (
        lease INTEGER PRIMARY KEY, grant_number INTEGER NOT NULL, ttl_ms INTEGER NOT NULL);
    CREATE TABLE leased (
        lease INTEGER NOT NULL, key BLOB NOT NULL, PRIMARY KEY (lease, key)) WITHOUT ROWID;
    UPDATE current SET lease = NULL WHERE lease IS NOT NULL;
";

/// What format 3 adds to format 2: pins.
const FROM_2: &str = "
    CREATE TABLE pin (
        revision INTEGER NOT NULL, lease INTEGER NOT NULL,
        PRIMARY KEY (revision, lease)) WITHOUT ROWID;
    CREATE TABLE pinned (
        key BLOB NOT NULL, revision INTEGER NOT NULL,
        mod_revision INTEGER NOT NULL, create_revision INTEGER NOT NULL, version INTEGER NOT NULL,
        lease INTEGER, large INTEGER, value BLOB, PRIMARY KEY (key, revision)) WITHOUT ROWID;
";

/// What format 4 adds to format 3: transactions over several shards.
const FROM_3: &str = "
    ALTER TABLE register ADD COLUMN abort_floor_ms INTEGER NOT NULL DEFAULT 0;
    CREATE TABLE txn (id BLOB PRIMARY KEY, state BLOB NOT NULL) WITHOUT ROWID;
";

/// What format 5 adds to format 4: the list of the parts that were applied of transactions over
/// several shards. Of the history so far nobody knows them.
const FROM_4: &str = "
    ALTER TABLE register ADD COLUMN parts_floor INTEGER NOT NULL DEFAULT 0;
    UPDATE register SET parts_floor = revision;
    CREATE TABLE part (
        revision INTEGER NOT NULL, id BLOB NOT NULL, part BLOB NOT NULL,
        PRIMARY KEY (revision, id)) WITHOUT ROWID;
";

/// Upgrades a database in one transaction; nothing happens to one that has all tables.
pub(crate) fn upgrade(connection: &Connection, format: u32) -> Result<(), StateError> {
    if format >= FORMAT_WITHOUT_CHECKSUMS {
        return Ok(());
    }
    tracing::info!(from = format, to = FORMAT_WITHOUT_CHECKSUMS, "upgrading the state's database");
    in_transaction(connection, || upgrade_in_transaction(connection, format))
}

/// The steps of the upgrade, in the transaction of the caller, who may roll it back.
pub(crate) fn upgrade_in_transaction(
    connection: &Connection,
    format: u32,
) -> Result<(), StateError> {
    if format < 2 {
        connection.execute_batch(FROM_1).map_err(from_sql)?;
    }
    if format < 3 {
        connection.execute_batch(FROM_2).map_err(from_sql)?;
    }
    if format < 4 {
        connection.execute_batch(FROM_3).map_err(from_sql)?;
    }
    if format < 5 {
        connection.execute_batch(FROM_4).map_err(from_sql)?;
    }
    let update = "UPDATE meta SET value = ? WHERE name = ?";
    connection.execute(update, (FORMAT_WITHOUT_CHECKSUMS, "format")).map_err(from_sql)?;
    connection.execute(update, (VERSION, "aspen_version")).map_err(from_sql)?;
    Ok(())
}
