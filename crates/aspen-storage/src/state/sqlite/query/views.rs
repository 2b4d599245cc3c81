//! The SQL views of the on-disk state's tables.

use aspen_sql::local::Views;
use rusqlite::Connection;

use crate::state::sqlite::disk::keys::{KeyRuns, undo_value_sql};

/// Adds the views, and refuses writes.
pub(super) fn create(connection: &Connection, keys: &KeyRuns) -> rusqlite::Result<Views> {
    keys.expose(connection)?;
    let views = Views::create(connection, &DEFINITIONS.replace("$value", &undo_value_sql()))?;
    connection.pragma_update(None, "query_only", true)?;
    Ok(views)
}

/// Keys and values are bytes. As blobs they would equal no text, so `kv` calls them text, whose
/// bytes stay as they are; the order is the same. The other casts give each column the affinity
/// that it has in a cross-shard query.
///
/// The history holds every version that can be read at the horizon or later, and the deletions
/// above it; those below may be gone already, depending on how far compaction has come.
const DEFINITIONS: &str = "
    CREATE TEMP VIEW kv_raw{suffix} AS
        SELECT c.key, CAST(iif(c.large IS NULL, c.value,
                   (SELECT l.value FROM main.large_value l WHERE l.id = c.large)) AS BLOB) AS value,
               c.version, c.create_revision, c.mod_revision, c.lease
        FROM main.current c WHERE c.version > 0;
    CREATE TEMP VIEW kv{suffix} AS
        SELECT CAST(key AS TEXT) AS key, CAST(value AS TEXT) AS value,
               version, create_revision, mod_revision, lease
        FROM kv_raw{suffix};
    CREATE TEMP VIEW kv_state{suffix} AS
        SELECT revision, horizon FROM main.register WHERE one = 1;
    CREATE TEMP VIEW kv_history{suffix} AS
        SELECT CAST(h.key AS TEXT) AS key, h.mod_revision AS revision,
               CAST(iif(h.large IS NULL, h.value,
                   (SELECT l.value FROM main.large_value l WHERE l.id = h.large)) AS TEXT) AS value,
               h.version, CAST(nullif(h.create_revision, 0) AS INTEGER) AS create_revision,
               h.lease, h.superseded_at
        FROM (SELECT key, mod_revision, create_revision, version, lease, large, value,
                     CAST(NULL AS INTEGER) AS superseded_at FROM main.current
              UNION ALL
              SELECT key, mod_revision, create_revision, version, lease, large, $value,
                     revision FROM main.undo
              WHERE revision > (SELECT horizon FROM main.register) AND mod_revision > 0) h
        WHERE h.version > 0 OR h.mod_revision > (SELECT horizon FROM main.register);
    CREATE TEMP VIEW kv AS SELECT * FROM kv{suffix};
    CREATE TEMP VIEW kv_raw AS SELECT * FROM kv_raw{suffix};
    CREATE TEMP VIEW kv_history AS SELECT * FROM kv_history{suffix};
    CREATE TEMP VIEW kv_state AS SELECT * FROM kv_state{suffix};
";
