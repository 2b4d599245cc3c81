//! Guides with examples. These modules contain only documentation.

pub mod coordination;
#[cfg(feature = "documents")]
pub mod documents;
#[cfg(feature = "time-series")]
pub mod time_series;
