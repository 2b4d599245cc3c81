//! Discovery on the local network, by mDNS.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use aspen_core::{ClusterId, Rights, runtime};
use futures_util::StreamExt;
use futures_util::stream::BoxStream;
use iroh::EndpointId;
use iroh::address_lookup::{AddressLookup, EndpointData};
use iroh_mdns_address_lookup::{DiscoveryEvent, MdnsAddressLookup};

use super::{DiscoveryError, announcement};
use crate::connection::endpoint::endpoint_key;
use crate::{
    ADDRESSES_PER_PEER_MAX, Cookie, Grant, NodeNet, PeerAddress, SecretKey, TICKET_PEERS_MAX,
    Ticket,
};

/// How long a search goes on after the first answer. Longer hears more nodes, and notices a second
/// cluster with the same cookie more surely; shorter starts a command sooner.
const MORE_ANSWERS_WAIT: Duration = Duration::from_millis(800);

/// How often a node looks whether its own addresses have changed.
const OWN_ADDRESSES_INTERVAL: Duration = Duration::from_secs(2);

/// Finds the cluster of a cookie on the local network, and makes a ticket of it with these rights.
/// Nothing is announced. It takes a second or two, and gives up after `timeout`.
///
/// # Errors
/// See [`DiscoveryError`].
pub async fn find_on_lan(
    cookie: &Cookie,
    rights: Rights,
    timeout: Duration,
) -> Result<Ticket, DiscoveryError> {
    let mut browser = Browser::start(cookie, SecretKey::generate().to_iroh().public()).await?;
    let first = runtime::timeout(timeout, browser.next()).await.ok().flatten();
    let (cluster, first) =
        first.ok_or(DiscoveryError::NotFound { waited_ms: timeout.as_millis() })?;
    let mut peers = BTreeMap::from([(first.endpoint, first)]);
    let more = async {
        while let Some((other, peer)) = browser.next().await {
            if other != cluster {
                return Err(DiscoveryError::SeveralClusters(cluster, other));
            }
            peers.insert(peer.endpoint, peer);
        }
        Ok(())
    };
    runtime::timeout(MORE_ANSWERS_WAIT, more).await.unwrap_or(Ok(()))?;
    let peers = peers.into_values().take(TICKET_PEERS_MAX).collect();
    Ok(Ticket { cluster, peers, grant: Some(Grant::issue(cookie, cluster, rights, None)) })
}

/// Announces a node on the local network, and tells its endpoint where the other members are.
pub struct LanDiscovery {
    net: Arc<NodeNet>,
    browser: Browser,
}

impl LanDiscovery {
    /// Opens the sockets of mDNS.
    ///
    /// # Errors
    /// [`DiscoveryError::Start`] on a machine without a route for multicast.
    pub async fn start(net: Arc<NodeNet>) -> Result<Self, DiscoveryError> {
        let browser = Browser::start(&net.options.cookie, net.dialer.endpoint.id()).await?;
        Ok(Self { net, browser })
    }

    /// Works for a member of `cluster` until it is dropped.
    pub async fn run(mut self, cluster: ClusterId) {
        loop {
            self.browser.announce(cluster, &PeerAddress::from(&self.net.record()));
            match runtime::timeout(OWN_ADDRESSES_INTERVAL, self.browser.next()).await {
                Ok(Some((found, peer))) if found == cluster => self.net.look_also_at(&[peer]),
                Ok(Some((other, _))) => {
                    tracing::warn!("{}", DiscoveryError::SeveralClusters(cluster, other));
                }
                Ok(None) => return tracing::error!("mDNS has stopped"),
                Err(_) => {}
            }
        }
    }
}

/// Hears the nodes that know a cookie.
struct Browser {
    cookie: Cookie,
    mdns: MdnsAddressLookup,
    events: BoxStream<'static, DiscoveryEvent>,
}

impl Browser {
    async fn start(cookie: &Cookie, own: EndpointId) -> Result<Self, DiscoveryError> {
        let builder = MdnsAddressLookup::builder().service_name(announcement::service_name(cookie));
        let mdns = builder.build(own).map_err(DiscoveryError::start("mDNS"))?;
        let events = mdns.subscribe().await.boxed();
        Ok(Self { cookie: cookie.clone(), mdns, events })
    }

    /// Answers queries with these addresses from now on.
    fn announce(&self, cluster: ClusterId, own: &PeerAddress) {
        let mut data = EndpointData::from(own.sockets().collect::<BTreeSet<_>>());
        data.set_user_data(announcement::sign(&self.cookie, cluster, own.endpoint).parse().ok());
        self.mdns.publish(&data);
    }

    /// The next node that is new, or has new addresses.
    async fn next(&mut self) -> Option<(ClusterId, PeerAddress)> {
        loop {
            let event = self.events.next().await?;
            if let Some(found) = self.verify(event) {
                return Some(found);
            }
        }
    }

    fn verify(&self, event: DiscoveryEvent) -> Option<(ClusterId, PeerAddress)> {
        let DiscoveryEvent::Discovered { endpoint_info: info, .. } = event else { return None };
        let endpoint = endpoint_key(info.endpoint_id);
        let cluster = announcement::verify(&self.cookie, endpoint, info.user_data()?.as_ref())?;
        let addresses = info.ip_addrs().copied().take(ADDRESSES_PER_PEER_MAX).collect();
        Some((cluster, PeerAddress { endpoint, addresses }))
    }
}
