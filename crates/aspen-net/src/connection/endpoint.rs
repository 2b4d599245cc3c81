//! The QUIC endpoint and its transport configuration, with values chosen by measurement.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr, UdpSocket};
use std::sync::Arc;
use std::time::Duration;

use aspen_core::runtime::boxed;
use aspen_core::{EndpointKey, runtime};
use iroh::endpoint::{
    BindOpts, Builder, IdleTimeout, PortmapperConfig, QuicTransportConfig, ServerConfig, VarInt,
    presets,
};
use iroh::tls::CaTlsConfig;
use iroh::{Endpoint, EndpointId, RelayMode, RelayUrl, Watcher};
use tokio::sync::watch;

use crate::connection::addressee;
use crate::connection::congestion::CooperativeCubicFactory;
use crate::connection::liveness::QUIET_KEEP_ALIVE;
use crate::connection::paths::AdvertisedFirst;
use crate::connection::receive_window::{
    UNAUTHENTICATED_STREAMS_MAX, UNAUTHENTICATED_WINDOW_BYTES,
};
use crate::connection::relay_certificate::RelayCertificate;
use crate::connection::relay_dns;
use crate::connection::standby::Standby;
use crate::options::{bind_address, invalid};
use crate::protocol::Protocol;
use crate::{
    BindError, InvalidNetOptions, NetTimings, PeerAddress, RELAY_URL_BYTES_MAX, Reach, SecretKey,
    relay_address,
};

/// How many streams a peer may hold open on a connection; every request is one. The library's
/// default of 100 throttles 256 concurrent calls.
pub(crate) const STREAMS_MAX: u32 = 4096;

/// The round trip that is assumed before the first measurement. The default of 333 ms delays the
/// first retransmission to a second.
///
/// Retransmissions also keep a distant node from timing out before it has measured the round trip.
/// With this value they are sent after 756 and 1,524 ms, which bridges a round trip of 2.5 s.
const INITIAL_RTT: Duration = Duration::from_millis(4);

/// How many bytes a connection buffers until they are acknowledged. A backup's pages would fill the
/// library's 10 MB, and block the responses to lease keep-alives.
const SEND_WINDOW_BYTES: u64 = 64 * 1024 * 1024;

/// Datagrams are only probes, which nothing reads.
const PROBE_BUFFER_BYTES: usize = 256;

/// How often binding an endpoint is tried, and the pause between tries.
const BIND_TRIES: u32 = 20;
const BIND_RETRY_PAUSE: Duration = Duration::from_millis(100);

/// How often a node checks that it is connected to its relay.
const RELAY_CHECK_INTERVAL: Duration = Duration::from_secs(10);

/// How long closing may wait for the last packets to be sent.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(3);

/// A builder for an endpoint that publishes nothing and listens on the given address only.
pub(crate) fn builder(
    secret: &SecretKey,
    listen: SocketAddr,
    reach: &Reach,
    timings: &NetTimings,
    roots: &CaTlsConfig,
    paths: Arc<AdvertisedFirst>,
) -> Result<Builder, BindError> {
    timings.validate()?;
    let listen = dual_stack(listen, reach)?;
    let address = bind_address(listen, reach)?;
    let failed = |error| BindError::Socket { listen, detail: format!("{error:#}") };
    let relay = match relay_url(reach)? {
        Some(url) => RelayMode::custom([url]),
        None => RelayMode::Disabled,
    };
    let builder = Endpoint::builder(presets::Empty)
        .crypto_provider(addressee::crypto_provider(matches!(reach, Reach::Relay { .. })))
        .relay_mode(relay)
        .dns_resolver(relay_dns::resolver())
        .ca_tls_config(roots.clone())
        .clear_ip_transports()
        .path_selector(paths)
        .portmapper_config(PortmapperConfig::Disabled)
        .transport_config(transport_config(timings, Side::Accepts)?)
        .secret_key(secret.to_iroh())
        .bind_addr(address)
        .map_err(failed)?;
    // An IPv6 socket receives no IPv4 packets.
    if listen.ip() == IpAddr::V6(Ipv6Addr::UNSPECIFIED) {
        let all = SocketAddr::from((Ipv4Addr::UNSPECIFIED, listen.port()));
        let also = bind_address(all, reach)?;
        return builder.bind_addr_with_opts(also, optional()).map_err(failed);
    }
    Ok(builder)
}

/// Adapts `[::]` to the machine: `0.0.0.0` if it lacks IPv6, and otherwise one port for both
/// families, because a node saves only one for its next run.
fn dual_stack(listen: SocketAddr, reach: &Reach) -> Result<SocketAddr, InvalidNetOptions> {
    if listen.ip() != IpAddr::V6(Ipv6Addr::UNSPECIFIED) {
        return Ok(listen);
    }
    let trial = UdpSocket::bind((bind_address(listen, reach)?.ip(), 0));
    Ok(match trial.and_then(|socket| socket.local_addr()) {
        Ok(free) if listen.port() == 0 => SocketAddr::new(listen.ip(), free.port()),
        Ok(_) => listen,
        Err(_) => SocketAddr::from((Ipv4Addr::UNSPECIFIED, listen.port())),
    })
}

/// Returns the certificate authorities for relays and pkarr: the built-in ones and the system's,
/// which `SSL_CERT_FILE` and `SSL_CERT_DIR` replace.
pub(crate) async fn trusted_roots(reach: &Reach) -> CaTlsConfig {
    if !matches!(reach, Reach::Relay { .. }) {
        return CaTlsConfig::embedded();
    }
    let found = runtime::spawn_blocking(rustls_native_certs::load_native_certs).await;
    let found = found.unwrap_or_default();
    for error in &found.errors {
        tracing::warn!(%error, "cannot load the system's CA certificates");
    }
    if found.certs.is_empty() && std::env::var_os("SSL_CERT_FILE").is_some() {
        tracing::warn!("SSL_CERT_FILE has no certificate in PEM format");
    }
    CaTlsConfig::embedded().with_extra_roots(found.certs)
}

/// Opens a client's endpoint. It also binds an IPv6 socket if the machine has IPv6, unless the
/// cluster is on the IPv4 loopback address.
pub(crate) async fn bind_client(
    secret: SecretKey,
    peers: &[PeerAddress],
    reach: &Reach,
    timings: &NetTimings,
    paths: Arc<AdvertisedFirst>,
    certificate: &RelayCertificate,
) -> Result<(Endpoint, Standby), BindError> {
    let (listen, also) = match reach {
        Reach::Loopback => (Ipv4Addr::LOCALHOST, Ipv6Addr::LOCALHOST),
        Reach::Lan | Reach::Relay { .. } => (Ipv4Addr::UNSPECIFIED, Ipv6Addr::UNSPECIFIED),
    };
    let (listen, also) = (SocketAddr::from((listen, 0)), SocketAddr::from((also, 0)));
    let new_builder = {
        let roots = certificate.observe(trusted_roots(reach).await, relay_url(reach)?);
        let (reach, timings) = (reach.clone(), timings.clone());
        move || builder(&secret, listen, &reach, &timings, &roots, Arc::clone(&paths))
    };
    let mut builder = new_builder()?;
    let may_use_ipv6 = |peer: &PeerAddress| {
        peer.sockets().any(|address| address.is_ipv6()) || !peer.names().is_empty()
    };
    if *reach != Reach::Loopback || peers.iter().any(may_use_ipv6) {
        let bound = builder.bind_addr_with_opts(also, optional());
        builder = bound
            .map_err(|error| BindError::Socket { listen: also, detail: format!("{error:#}") })?;
    }
    let endpoint = bind(builder, listen).await?;
    let standby = Standby::start(&endpoint, relay_url(reach)?, new_builder);
    Ok((endpoint, standby))
}

fn optional() -> BindOpts {
    BindOpts::default().set_is_required(false)
}

/// Binds the endpoint; an error names the address.
#[boxed]
pub(crate) async fn bind(builder: Builder, listen: SocketAddr) -> Result<Endpoint, BindError> {
    let bound = builder.bind().await;
    bound.map_err(|error| BindError::Socket { listen, detail: format!("{error:#}") })
}

/// Binds the endpoint at an address that an earlier endpoint of this process may be about to
/// release: tries again for about two seconds.
pub(crate) async fn bind_when_free(
    builder: impl Fn() -> Result<Builder, BindError>,
    listen: SocketAddr,
) -> Result<Endpoint, BindError> {
    let mut tries = BIND_TRIES;
    loop {
        tries -= 1;
        match bind(builder()?, listen).await {
            Err(BindError::Socket { .. }) if tries > 0 => runtime::sleep(BIND_RETRY_PAUSE).await,
            bound => return bound,
        }
    }
}

/// Closes an endpoint, and waits until its last packets are sent.
pub(crate) async fn close(endpoint: &Endpoint) {
    if runtime::timeout(CLOSE_TIMEOUT, endpoint.close()).await.is_err() {
        tracing::warn!("the endpoint did not close in time");
    }
}

/// Logs once for each period in which the relay cannot be reached, which iroh does not.
pub(crate) async fn watch_relay(
    endpoint: Endpoint,
    relay: RelayUrl,
    certificate: RelayCertificate,
    mut stop: watch::Receiver<()>,
) {
    let mut is_logged = false;
    // The channel changes only when the node is dropped.
    while runtime::timeout(RELAY_CHECK_INTERVAL, stop.changed()).await.is_err()
        && !endpoint.is_closed()
    {
        let relays = endpoint.home_relay_status().get();
        let is_down = !relays.iter().any(|status| status.is_connected());
        if is_down && !is_logged {
            let error =
                relays.iter().find_map(|status| Some(format!("{:#}", status.last_error()?)));
            let error = certificate.rejection().or(error);
            tracing::warn!(
                %relay, error,
                "cannot connect to the relay; check its URL, and that its certificate's CA is in \
                 the system's trust store or in SSL_CERT_FILE"
            );
        }
        is_logged = is_down;
    }
}

/// The relay server of a reach.
pub(crate) fn relay_url(reach: &Reach) -> Result<Option<RelayUrl>, InvalidNetOptions> {
    match reach {
        Reach::Relay { url: Some(url) } if !has_relay_scheme(url) => {
            Err(invalid("reach", "a relay url must begin with http:// or https://"))
        }
        Reach::Relay { url: Some(url) } if !relay_address::fits(url) => {
            let detail = format!(
                "a relay url has at most {RELAY_URL_BYTES_MAX} bytes after https:// \
                 (RELAY_URL_BYTES_MAX)"
            );
            Err(invalid("reach", &detail))
        }
        Reach::Relay { url: Some(url) } => parse_relay_url(url).map(Some),
        _ => Ok(None),
    }
}

fn has_relay_scheme(url: &str) -> bool {
    let scheme = url.trim_start().split_once("://").map(|(scheme, _)| scheme.to_ascii_lowercase());
    matches!(scheme.as_deref(), Some("http" | "https" | "ws" | "wss"))
}

/// Parses a relay's URL, whether it is a setting or comes from a ticket or the registry.
pub(crate) fn parse_relay_url(text: &str) -> Result<RelayUrl, InvalidNetOptions> {
    let url = text.parse::<RelayUrl>();
    let mut url = (*url.map_err(|error| invalid("reach", &format!("relay url: {error}")))?).clone();
    // Relays do not use them, and the URL ends up in tickets and logs. This fails only for a URL
    // without a host, which these schemes do not allow.
    let _ = (url.set_username(""), url.set_password(None));
    // iroh appends `relay` to the path, so a URL of that endpoint stands for its server. Parsing a
    // result again must not change it, because peers parse the URL that a node publishes.
    let prefix = format!("{}/", url.path().trim_end_matches('/').trim_end_matches("/relay"));
    url.set_path(&prefix);
    Ok(url.into())
}

/// The key in the type that the other crates use.
pub(crate) fn endpoint_key(id: EndpointId) -> EndpointKey {
    EndpointKey::new(*id.as_bytes())
}

/// The configuration with which a node accepts quiet connections.
pub(crate) fn quiet_config(
    endpoint: &Endpoint,
    timings: &NetTimings,
) -> Result<Arc<ServerConfig>, InvalidNetOptions> {
    let builder = endpoint.create_server_config_builder(vec![Protocol::Client.alpn().to_vec()]);
    let transport = transport_config(timings, Side::AcceptsQuiet)?;
    Ok(Arc::new(builder.set_transport_config(transport).build()))
}

/// The side of a connection. Those of clients are [quiet](super::liveness).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Side {
    Dials,
    Accepts,
    DialsQuiet,
    AcceptsQuiet,
}

impl Side {
    /// The lower value of the two sides applies once the peer has answered. Until then, the
    /// dialling side must outlast a long round trip.
    fn idle_timeout(self, timings: &NetTimings) -> Duration {
        let timeout = Duration::from_millis(timings.idle_timeout_ms);
        match self {
            Self::Dials => timings.silence_max(),
            Self::Accepts => timeout,
            Self::DialsQuiet => QUIET_KEEP_ALIVE + timings.silence_max(),
            Self::AcceptsQuiet => QUIET_KEEP_ALIVE + timeout,
        }
    }

    /// How long a side is idle before it sends a keep-alive. Every packet restarts the timers of
    /// both sides, so with equal intervals both would always send at once; the accepting side waits
    /// longer and sends one only when the dialling side's is late.
    fn keep_alive(self, timings: &NetTimings) -> Duration {
        let interval = Duration::from_millis(timings.keep_alive_ms);
        match self {
            Self::Dials => interval,
            Self::Accepts => interval * 3 / 2,
            Self::DialsQuiet => QUIET_KEEP_ALIVE,
            Self::AcceptsQuiet => QUIET_KEEP_ALIVE + interval * 3 / 2,
        }
    }
}

/// The windows of streams stay at their default of 1.25 MB. noq-proto closes a connection if a
/// stream's buffer has more than 1,024 separate pieces, which lost packets could cause in a larger
/// window.
///
/// Peers are not asked to acknowledge less often, which would spare little: noq-proto 1.7 writes
/// that frame without checking that the packet has room for it. Occasionally it has none when a
/// connection begins; the panic poisons the endpoint's lock, on which a destructor panics, and the
/// process aborts.
pub(crate) fn transport_config(
    timings: &NetTimings,
    side: Side,
) -> Result<QuicTransportConfig, InvalidNetOptions> {
    let idle = IdleTimeout::try_from(side.idle_timeout(timings))
        .map_err(|error| invalid("idle_timeout_ms", &error.to_string()))?;
    let config = QuicTransportConfig::builder()
        .keep_alive_interval(side.keep_alive(timings))
        .max_idle_timeout(Some(idle))
        .initial_rtt(INITIAL_RTT)
        .send_window(SEND_WINDOW_BYTES)
        .congestion_controller_factory(Arc::new(CooperativeCubicFactory::default()))
        .datagram_receive_buffer_size(Some(PROBE_BUFFER_BYTES))
        .max_concurrent_uni_streams(VarInt::from_u32(0));
    let config = match side {
        Side::Dials | Side::DialsQuiet => {
            config.max_concurrent_bidi_streams(VarInt::from_u32(STREAMS_MAX))
        }
        // Until the caller has authenticated.
        Side::Accepts | Side::AcceptsQuiet => config
            .max_concurrent_bidi_streams(VarInt::from_u32(UNAUTHENTICATED_STREAMS_MAX))
            .receive_window(VarInt::from_u32(UNAUTHENTICATED_WINDOW_BYTES)),
    };
    Ok(config.build())
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use super::*;

    #[test]
    fn a_relay_url_needs_a_scheme_and_loses_its_credentials() {
        let parse = |text: &str| relay_url(&Reach::Relay { url: Some(text.to_owned()) });
        let url = parse("https://me:s3cret@relay.test:8443").unwrap();
        assert_eq!(url, "https://relay.test:8443".parse().ok());
        for text in ["relay.test:8443", "ftp://me:s3cret@relay.test", "https://me:s3cret@", ""] {
            let error = parse(text).unwrap_err().to_string();
            assert!(error.contains("relay url") && !error.contains("s3cret"), "{error}");
        }
    }

    #[test]
    fn a_relay_url_keeps_a_prefix_but_not_the_path_of_the_endpoint() {
        for (text, expected) in [
            ("http://relay", "http://relay/"),
            ("http://relay/relay", "http://relay/"),
            ("https://r.test/relay/?token=a", "https://r.test/?token=a"),
            ("https://r.test/iroh/relay", "https://r.test/iroh/"),
            ("https://r.test/my-relay", "https://r.test/my-relay/"),
        ] {
            assert_eq!(parse_relay_url(text).unwrap().as_str(), expected);
            assert_eq!(parse_relay_url(expected).unwrap().as_str(), expected);
        }
    }
}
