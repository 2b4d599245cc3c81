//! Discovery of nodes: on the local network by mDNS, and elsewhere by DNS, pkarr or the DHT.
//!
//! What is found is a hint: keys, cookies and grants are checked as on any other connection.

mod announcement;
mod browser;
mod lan;
mod lookups;

use aspen_core::{ClusterId, ErrorKind};

pub use lan::{LanDiscovery, find_on_lan};
pub use lookups::AddressLookups;

/// A cluster that was not found, or a look-up that cannot start.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum DiscoveryError {
    /// A look-up cannot be used as it is set.
    #[error("cannot start {service} discovery: {detail}")]
    Start {
        /// `mDNS`, `DNS`, `pkarr` or `DHT`.
        service: &'static str,
        /// The reason in words.
        detail: String,
    },
    /// No node has answered.
    #[error(
        "no node with this cookie was found on the local network within {waited_ms} ms; nodes need \
         `--discover lan`, and the network must carry multicast"
    )]
    NotFound {
        /// For how long it was tried, in milliseconds.
        waited_ms: u128,
    },
    /// Nodes of different clusters have answered.
    #[error("the clusters {0} and {1} have the same cookie; give each its own, or use a ticket")]
    SeveralClusters(ClusterId, ClusterId),
}

impl DiscoveryError {
    /// What the caller should do.
    pub fn kind(&self) -> ErrorKind {
        match self {
            Self::Start { .. } | Self::NotFound { .. } => ErrorKind::Unavailable,
            Self::SeveralClusters(..) => ErrorKind::Invalid,
        }
    }

    fn start<E: std::fmt::Display>(service: &'static str) -> impl Fn(E) -> Self {
        move |error| Self::Start { service, detail: format!("{error:#}") }
    }
}
