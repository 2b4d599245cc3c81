//! The process around a composed node: settings, files, sockets, monitoring and offline recovery.

pub(crate) mod error;
pub(crate) mod recovery;

// A simulation replaces everything below.
#[cfg(not(madsim))]
mod backup_job;
#[cfg(not(madsim))]
pub(crate) mod config;
#[cfg(not(madsim))]
mod monitoring;
#[cfg(not(madsim))]
pub(crate) mod node;
#[cfg(not(madsim))]
pub(crate) mod start;
#[cfg(all(feature = "program", not(madsim)))]
pub(crate) mod telemetry;
