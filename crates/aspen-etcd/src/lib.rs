//! etcd's v3 protocol on top of one Aspen group.
//!
//! A [`Gateway`] translates etcd's requests for a [`Backend`], which a node implements with its
//! replica of the etcd keyspace. The translation uses no sockets, so the simulator can run it. The
//! `server` feature adds the listener, and `import` adds a reader for etcd's snapshots. Either
//! adds their writer.

#[cfg(all(any(feature = "server", feature = "import"), not(madsim)))]
pub mod export;
// Messages gain fields when etcd's do, so they are not part of the stable API.
#[cfg(all(feature = "import", not(madsim)))]
pub mod import;
#[doc(hidden)]
pub mod proto;
#[cfg(all(feature = "server", not(madsim)))]
pub mod server;

mod auth;
mod backend;
#[cfg(all(any(feature = "server", feature = "import"), not(madsim)))]
mod bolt_format;
mod compactor;
mod concurrency;
mod defragment;
mod error;
mod gateway;
mod kv;
mod lease;
mod maintenance;
mod outpaced;
#[cfg(all(any(feature = "server", feature = "import"), not(madsim)))]
mod raw_codec;
mod watch;

pub use backend::{AuthAge, Backend, ReplicaState, StoredAuth};
pub use compactor::AutoCompaction;
pub use error::{Code, Error};
pub use gateway::{Gateway, GatewayOptions, Messages};

/// The version of etcd that the gateway reports. Clients enable features by it.
pub const ETCD_VERSION: &str = "3.6.0";
