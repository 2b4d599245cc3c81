//! Peer addresses: a key and the sockets where it may answer.

use std::net::SocketAddr;

use aspen_core::{EndpointKey, NodeRecord};
use serde::{Deserialize, Serialize};

use crate::{host_names, relay_address};

/// How many socket addresses of one peer are tried. A host has few; more would only let a hostile
/// ticket make this process send packets to third parties.
pub const ADDRESSES_PER_PEER_MAX: usize = 16;

/// A peer's key and the socket addresses where it may be found.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct PeerAddress {
    /// Who it is; a process with another key at the same address is not it.
    pub endpoint: EndpointKey,
    /// Where to try, all at once; at most [`ADDRESSES_PER_PEER_MAX`] are used. Those in `100::/64`
    /// encode [`PeerAddress::relay`] and [`PeerAddress::names`]; [`PeerAddress::sockets`] leaves
    /// them out.
    pub addresses: Vec<SocketAddr>,
}

impl PeerAddress {
    /// The URL of the relay server through which the peer can be reached, if it has one.
    pub fn relay(&self) -> Option<String> {
        relay_address::from_addresses(&self.addresses)
    }

    /// The sockets at which the peer may answer directly.
    pub fn sockets(&self) -> impl Iterator<Item = SocketAddr> {
        self.addresses.iter().copied().filter(|address| !relay_address::is_piece(address))
    }

    /// The same peer, reached through this relay server too (`https://relay.example.org`). A URL
    /// longer than `RELAY_URL_BYTES_MAX` is left out.
    #[must_use]
    pub fn with_relay(self, url: &str) -> Self {
        let relay = relay_address::to_addresses(url);
        let sockets: Vec<SocketAddr> =
            self.sockets().take(ADDRESSES_PER_PEER_MAX - relay.len()).collect();
        let names = host_names::to_addresses(self.names());
        Self { addresses: [relay, sockets, names].concat(), ..self }
    }

    /// Returns the peer's host names, as `host:port`. They are resolved for every new connection.
    pub fn names(&self) -> Vec<String> {
        host_names::from_addresses(&self.addresses)
    }

    /// Replaces the peer's host names. Those that are not `host:port`, or that exceed
    /// `HOST_NAMES_BYTES_MAX`, are left out.
    #[must_use]
    pub fn with_names(mut self, names: impl IntoIterator<Item = impl AsRef<str>>) -> Self {
        self.addresses.retain(|address| !host_names::is_name_piece(address));
        self.addresses.extend(host_names::to_addresses(names));
        self
    }

    /// Returns all sockets, host names and the relay, as text.
    pub fn texts(&self) -> Vec<String> {
        host_names::format_addresses(&self.addresses).into_iter().chain(self.relay()).collect()
    }
}

impl From<&NodeRecord> for PeerAddress {
    /// Addresses that do not parse are left out: a record may come from a newer version.
    fn from(record: &NodeRecord) -> Self {
        let parsed = record.addresses.iter().filter_map(|text| text.parse().ok());
        let addresses = parsed.take(ADDRESSES_PER_PEER_MAX).collect();
        let peer = Self { endpoint: record.endpoint, addresses }.with_names(&record.addresses);
        match record.addresses.iter().find(|text| relay_address::is_url(text)) {
            Some(url) => peer.with_relay(url),
            None => peer,
        }
    }
}
