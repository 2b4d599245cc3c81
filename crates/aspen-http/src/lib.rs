//! Aspen's HTTP API and web console.
//!
//! A [`Server`] is a client of the cluster. A request passes through `listener` (connections),
//! `dispatch` (credentials and limits), and one handler in `routes`. `openapi.yaml` describes the
//! routes, and `console/` holds the files that the browser loads.
//!
//! Architecture invariant: any server can answer any request. Transactions, cursors, watches,
//! locks and deliveries keep their state in the cluster or in what the caller sends back.
//! Nodes enforce all rights, because every request uses the caller's own grant.

mod body;
mod call;
mod clients;
mod console;
mod dispatch;
mod idempotency;
mod kept_collections;
mod limits;
mod listener;
mod opaque;
mod paging;
mod params;
mod problem;
mod reply;
mod routes;
mod server;
mod snapshot;
mod transaction;

pub use aspen_listener::Tls;
pub use server::{Diagnostics, Report, Server};
