//! The etcd gateway on real nodes, compared with etcd and used by real programs.

mod auth;
mod client_suite;
mod differential;
mod endpoint;
mod keyspace;
mod large_deletes;
mod limits;
mod operation;
mod programs;
mod protocol;
mod released;
mod requests;
mod restore;
mod site_loss;
mod snapshot;
mod stalled_client;
mod tickets;
mod web_pages;
