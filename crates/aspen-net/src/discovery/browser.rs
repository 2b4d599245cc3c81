//! The mDNS sockets, on every interface that supports multicast.

use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, SocketAddr};

use aspen_core::{ClusterId, EndpointKey, runtime};
use data_encoding::BASE32_NOPAD;
use swarm_discovery::{Discoverer, DropGuard, IpClass, Peer};
use tokio::sync::mpsc;

use super::{DiscoveryError, announcement};
use crate::{ADDRESSES_PER_PEER_MAX, Cookie, PeerAddress};

/// The TXT attribute that holds the proof of the cookie.
const PROOF_ATTRIBUTE: &str = "user-data";

/// How many answers wait to be read. Further ones are dropped; nodes repeat theirs.
const ANSWERS_MAX: usize = 64;

/// Finds the nodes that know a cookie, and announces this one on request.
pub(super) struct Browser {
    cookie: Cookie,
    mdns: DropGuard,
    answers: mpsc::Receiver<(ClusterId, PeerAddress)>,
    /// The addresses of the interfaces that the sockets were opened on.
    interfaces: BTreeSet<IpAddr>,
    announced: Option<PeerAddress>,
}

impl Browser {
    /// Opens the sockets.
    pub(super) async fn start(cookie: &Cookie, own: EndpointKey) -> Result<Self, DiscoveryError> {
        let interfaces = multicast_interfaces().await?;
        let ipv4 = interfaces.iter().filter_map(|address| match address {
            IpAddr::V4(address) => Some(*address),
            IpAddr::V6(_) => None,
        });
        let ((sender, answers), of_callback) = (mpsc::channel(ANSWERS_MAX), cookie.clone());
        let callback = move |name: &str, peer: &Peer| {
            if let Some(found) = verify(&of_callback, name, peer).filter(|it| it.1.endpoint != own)
            {
                let _ = sender.try_send(found);
            }
        };
        let name = BASE32_NOPAD.encode(own.as_bytes()).to_ascii_lowercase();
        let mdns = Discoverer::new_interactive(announcement::service_name(cookie), name)
            .with_callback(callback)
            .with_ip_class(IpClass::Auto)
            .with_multicast_interfaces_v4(ipv4.collect())
            .spawn(&tokio::runtime::Handle::current())
            .map_err(DiscoveryError::start("mDNS"))?;
        Ok(Self { cookie: cookie.clone(), mdns, answers, interfaces, announced: None })
    }

    /// Returns whether the machine's interfaces have changed, so that the sockets must be reopened.
    pub(super) async fn is_outdated(&self) -> bool {
        !multicast_interfaces().await.is_ok_and(|interfaces| interfaces == self.interfaces)
    }

    /// Answers queries with these addresses from now on.
    pub(super) fn announce(&mut self, cluster: ClusterId, own: PeerAddress) {
        if self.announced.as_ref() == Some(&own) {
            return;
        }
        let mut by_port: BTreeMap<u16, Vec<IpAddr>> = BTreeMap::new();
        own.sockets()
            .for_each(|socket| by_port.entry(socket.port()).or_default().push(socket.ip()));
        self.mdns.remove_all();
        by_port.into_iter().for_each(|(port, addresses)| self.mdns.add(port, addresses));
        let proof = announcement::sign(&self.cookie, cluster, own.endpoint);
        if let Err(error) = self.mdns.set_txt_attribute(PROOF_ATTRIBUTE.to_owned(), Some(proof)) {
            tracing::warn!(%error, "this node is not announced");
        }
        self.announced = Some(own);
    }

    /// Returns the next answer of a node, or `None` if mDNS has stopped.
    pub(super) async fn next(&mut self) -> Option<(ClusterId, PeerAddress)> {
        self.answers.recv().await
    }
}

/// Returns one address of each interface that is up and supports multicast, IPv4 if it has one.
async fn multicast_interfaces() -> Result<BTreeSet<IpAddr>, DiscoveryError> {
    let all = runtime::spawn_blocking(|| netdev::interfaces().collect::<Vec<_>>()).await;
    let all = all.map_err(DiscoveryError::start("mDNS"))?;
    let usable = all.iter().filter(|interface| interface.is_up() && interface.is_multicast());
    let addresses: BTreeSet<IpAddr> =
        usable.filter_map(|interface| interface.ip_addrs().into_iter().min()).collect();
    if addresses.is_empty() {
        let names: Vec<&str> = all.iter().map(|interface| &*interface.name).collect();
        return Err(DiscoveryError::start("mDNS")(format!(
            "none of the network interfaces ({}) is up with an address and supports multicast",
            names.join(", ")
        )));
    }
    Ok(addresses)
}

/// Returns the cluster and addresses of a node, if its answer proves that it knows the cookie.
fn verify(cookie: &Cookie, name: &str, peer: &Peer) -> Option<(ClusterId, PeerAddress)> {
    let key = BASE32_NOPAD.decode(name.to_ascii_uppercase().as_bytes()).ok()?;
    let endpoint = EndpointKey::new(key.try_into().ok()?);
    let cluster = announcement::verify(cookie, endpoint, peer.txt_attribute(PROOF_ATTRIBUTE)??)?;
    let addresses = peer.addrs().iter().copied().map(SocketAddr::from);
    let addresses: Vec<SocketAddr> = addresses.take(ADDRESSES_PER_PEER_MAX).collect();
    (!addresses.is_empty()).then_some((cluster, PeerAddress { endpoint, addresses }))
}
