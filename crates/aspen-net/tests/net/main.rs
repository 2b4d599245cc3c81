//! Endpoints of one process that exchange requests over loopback.
#![cfg(not(madsim))]
#![allow(clippy::unwrap_used, clippy::panic, missing_docs)]

mod clients;
mod dialling;
mod hostile;
mod idle;
mod joins;
mod peers;
mod restarts;
mod slow_links;
mod support;
