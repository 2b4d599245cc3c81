//! The on-disk state: the SQLite file below the memtable, its tables and their rows.

pub(crate) mod ended_leases;
pub(crate) mod format;
pub(crate) mod integrity;
pub(crate) mod key_state;
pub(crate) mod keys;
pub(crate) mod lease_rows;
pub(crate) mod part_rows;
pub(crate) mod pin_rows;
pub(crate) mod registers;
pub(crate) mod schema;
pub(crate) mod sql;
pub(crate) mod stored_position;
pub(crate) mod transaction_rows;
