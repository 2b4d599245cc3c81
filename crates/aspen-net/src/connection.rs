//! Connections: the QUIC endpoint, dialling, reconnecting and closing.

pub(crate) mod addressee;
pub(crate) mod close;
mod congestion;
pub(crate) mod deadline;
pub(crate) mod dial;
pub(crate) mod endpoint;
pub(crate) mod frame;
pub(crate) mod liveness;
pub(crate) mod paths;
pub(crate) mod receive_window;
pub(crate) mod registry;
pub(crate) mod relay_certificate;
mod relay_dns;
pub(crate) mod resolver;
pub(crate) mod rpc;
pub(crate) mod send_queue;
pub(crate) mod slot;
pub(crate) mod standby;
pub(crate) mod transfer;
