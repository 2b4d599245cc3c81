//! Data models: collections with indexes and queries, JSON documents, time series.

#[cfg(feature = "documents")]
pub mod document;
#[cfg(feature = "indexes")]
pub mod index;
#[cfg(feature = "indexes")]
pub mod query;
#[cfg(feature = "time-series")]
pub mod time_series;

#[cfg(feature = "indexes")]
pub(crate) mod declared;
#[cfg(feature = "indexes")]
pub(crate) mod document_layout;
#[cfg(feature = "indexes")]
pub(crate) mod field_list;
#[cfg(any(feature = "indexes", feature = "time-series"))]
mod removal_mark;
