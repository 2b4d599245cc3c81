//! Look-ups of a member's relay by its key: DNS, a pkarr relay, and the Mainline DHT.

use iroh::Endpoint;
use iroh::address_lookup::{
    AddrFilter, AddressLookupBuilder, DnsAddressLookup, PkarrPublisher, PkarrResolver,
};
use iroh_mainline_address_lookup::DhtAddressLookup;
use n0_mainline::DhtBuilder;

use super::DiscoveryError;
use crate::NodeNet;

/// The services that a node asks for members to which it has no connection. Where it publishes, it
/// publishes its key and the URL of its relay, and no IP address.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct AddressLookups {
    /// The domain below which `_iroh.KEY` has TXT records. Nothing is published there.
    pub dns_domain: Option<String>,
    /// The URL of a pkarr relay, to ask and to publish to.
    pub pkarr_url: Option<String>,
    /// The first nodes (`host:port`) of a DHT to ask and to publish to; empty for the public one.
    pub dht_nodes: Option<Vec<String>>,
}

impl AddressLookups {
    /// Lets an endpoint use them, until it is closed.
    ///
    /// # Errors
    /// [`DiscoveryError::Start`] names the service.
    pub fn start(&self, net: &NodeNet) -> Result<(), DiscoveryError> {
        let endpoint = &net.dialer.endpoint;
        if let Some(domain) = &self.dns_domain {
            add(endpoint, "DNS", DnsAddressLookup::builder(domain.clone()))?;
        }
        if let Some(url) = &self.pkarr_url {
            let url = || url.parse().map_err(DiscoveryError::start("pkarr"));
            let publisher = PkarrPublisher::builder(url()?).addr_filter(AddrFilter::relay_only());
            add(endpoint, "pkarr", publisher)?;
            add(endpoint, "pkarr", PkarrResolver::builder(url()?))?;
        }
        if let Some(nodes) = &self.dht_nodes {
            let lookup = DhtAddressLookup::builder().addr_filter(AddrFilter::relay_only());
            add(endpoint, "DHT", lookup.dht_builder(dht(nodes)))?;
        }
        Ok(())
    }
}

fn dht(nodes: &[String]) -> DhtBuilder {
    let mut dht = DhtBuilder::default();
    if !nodes.is_empty() {
        dht.bootstrap(nodes);
    }
    dht
}

fn add(
    endpoint: &Endpoint,
    service: &'static str,
    builder: impl AddressLookupBuilder,
) -> Result<(), DiscoveryError> {
    let lookup = builder.into_address_lookup(endpoint).map_err(DiscoveryError::start(service))?;
    endpoint.address_lookup().map_err(DiscoveryError::start(service))?.add(lookup);
    Ok(())
}
