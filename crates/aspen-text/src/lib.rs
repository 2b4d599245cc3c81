//! The text and JSON forms that the `aspen` command and the HTTP API share.
//!
//! [`txn`], [`fields`] and [`duration`] parse input. [`Dialect`], [`text`] and [`key_tree`] present
//! stored data. [`documents`] and [`time_series`] do both for their layers.
//!
//! Architecture invariant: this crate knows nothing of terminals, files or HTTP.

mod dialect;
pub mod documents;
pub mod duration;
pub mod expiry;
pub mod feed;
pub mod fields;
pub mod key_tree;
pub mod removal;
pub mod sql;
pub mod tag_condition;
pub mod text;
pub mod time_series;
pub mod txn;

pub use dialect::Dialect;
