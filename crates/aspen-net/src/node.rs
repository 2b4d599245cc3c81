//! A node's endpoint: messages between members, and the service for clients.

pub(crate) mod call_service;
pub(crate) mod call_stream;
mod client_connection;
mod mixed_batch;
pub(crate) mod net;
mod peer_streams;
pub(crate) mod peer_transport;
pub(crate) mod rate_limit;
pub(crate) mod serve;
pub(crate) mod streams;
pub(crate) mod ticket_quota;
