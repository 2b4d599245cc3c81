//! The choice among the network paths to a peer.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::time::Duration;

use iroh::endpoint::Connection;
use iroh::endpoint::transports::{FourTuple, PathSelection, PathSelectionContext, PathSelector};
use iroh::{EndpointAddr, EndpointId, TransportAddr};
use parking_lot::Mutex;

/// How many peers' addresses are remembered; the cluster's own limit.
const REMEMBERED_PEERS_MAX: usize = 10_000;

/// How much faster a path must be to replace one of the same kind, so that jitter does not.
const SWITCH_GAIN_MIN: Duration = Duration::from_millis(5);

/// The network path that a connection uses.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct PeerPath {
    /// The peer's socket address, or the URL of the relay.
    pub address: String,
    /// Whether packets pass through a relay.
    pub is_relayed: bool,
    /// The round-trip time.
    pub rtt: Duration,
}

impl PeerPath {
    /// Returns the selected path of an open connection.
    pub(crate) fn of(connection: &Connection) -> Option<Self> {
        let paths = connection.paths();
        let path = paths.iter().max_by_key(|path| path.is_selected())?;
        let address = match path.remote_addr() {
            TransportAddr::Ip(socket) => socket.to_string(),
            TransportAddr::Relay(url) => url.to_string(),
            _ => return None,
        };
        Some(Self { address, is_relayed: path.is_relay(), rtt: path.rtt() })
    }
}

/// Kinds of paths, the best first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum PathKind {
    Advertised,
    Discovered,
    Relayed,
}

/// Prefers the addresses that peers advertise. iroh discovers all of a peer's interfaces, and would
/// otherwise move to the fastest, even on a network that is not meant for the traffic.
#[derive(Debug, Default)]
pub(crate) struct AdvertisedFirst {
    sockets: Mutex<BTreeMap<EndpointId, Vec<SocketAddr>>>,
}

impl AdvertisedFirst {
    /// Replaces the advertised addresses of a peer.
    pub(crate) fn set(&self, peer: &EndpointAddr) {
        let mut sockets = self.sockets.lock();
        if sockets.len() >= REMEMBERED_PEERS_MAX {
            sockets.pop_first();
        }
        sockets.insert(peer.id, peer.ip_addrs().copied().collect());
    }

    /// iroh does not say whose path it is, so every peer's addresses count.
    fn kind(&self, path: &FourTuple) -> PathKind {
        let FourTuple::Ip { remote, .. } = path else { return PathKind::Relayed };
        let is_advertised = self.sockets.lock().values().any(|sockets| sockets.contains(remote));
        if is_advertised { PathKind::Advertised } else { PathKind::Discovered }
    }
}

impl PathSelector for AdvertisedFirst {
    fn select(&self, context: &PathSelectionContext<'_>) -> PathSelection {
        let ranked = context.paths().filter_map(|path| {
            let is_current = context.current() == Some(path.network_path());
            let penalty = if is_current { Duration::ZERO } else { SWITCH_GAIN_MIN };
            Some(((self.kind(path.network_path()), path.stats()?.rtt + penalty), path))
        });
        let mut selection = PathSelection::none();
        if let Some((_, best)) = ranked.min_by_key(|(rank, _)| *rank) {
            selection.set(&best);
        }
        selection
    }
}
