//! Guides to the lower-level crates. These modules contain only documentation.
//!
//! [`raw`](crate::raw) re-exports the crates: `aspen_core` in the examples is
//! `aspen_db::raw::core`, and likewise for `aspen_txn` and `aspen_layers`. To use them beside an
//! [`Aspen`](crate::Aspen) handle, call `db.client()`, `db.database()`, `db.coordinator()` or
//! `tx.raw()`.

pub mod coordination;
pub mod documents;
pub mod leases;
pub mod snapshots;
pub mod sql;
pub mod stores;
pub mod time_series;
pub mod transactions;
pub mod watches;
