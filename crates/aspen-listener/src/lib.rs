//! The accept loop and the TLS certificates that Aspen's HTTP servers share.
//!
//! An [`Acceptor`] limits connections, runs each in a task, and drains them at a shutdown. The
//! feature `tls` adds certificates that are renewed without a restart.

mod acceptor;
mod connections;
mod shutdown;
#[cfg(feature = "tls")]
mod tls;

pub use acceptor::Acceptor;
pub use connections::{Busy, Connection};
pub use shutdown::Shutdown;
#[cfg(feature = "tls")]
pub use tls::{Expiry, Stream, Tls, open};
