//! Names the intended node in a connection's first packet, so that other nodes stay silent.
//!
//! iroh sends that packet to every address that it has known of a peer, and continues with the
//! first process that answers. Another node may be at one of them: all machines with Docker have
//! 172.17.0.1, and pods inherit each other's addresses. The name is an extra ALPN protocol.

use std::sync::Arc;

use bytes::Bytes;
use iroh::EndpointId;
use iroh::endpoint::Incoming;
use rustls::crypto::CryptoProvider;
use rustls::crypto::ring::{self, kx_group};

const PREFIX: &[u8] = b"aspen/to/";

/// Anyone on the path can read the packet, so it carries only the start of the key.
const KEY_BYTES: usize = 4;

/// Returns the ALPN protocol that names a node.
pub(crate) fn alpn(node: EndpointId) -> Vec<u8> {
    [PREFIX, &node.as_bytes()[..KEY_BYTES]].concat()
}

/// Returns TLS algorithms whose hello fits in the first packet.
///
/// iroh's default depends on features that any crate of a program can enable. With its post-quantum
/// key exchange the hello takes two packets, and no node would answer.
///
/// If both sides offer P-384, rustls insists on it, which costs a round trip and much CPU time. So
/// it is offered only for the sake of a relay's HTTPS server, which shares these algorithms.
#[allow(deprecated, reason = "the other provider needs aws-lc, a large C build")]
pub(crate) fn crypto_provider(uses_relay: bool) -> Arc<CryptoProvider> {
    let mut kx_groups = vec![kx_group::X25519, kx_group::SECP256R1];
    kx_groups.extend(uses_relay.then_some(kx_group::SECP384R1));
    Arc::new(CryptoProvider { kx_groups, ..ring::default_provider() })
}

/// Returns the protocols that a connection's first packet offers, if `node` should answer it.
pub(crate) fn offered_to(incoming: &Incoming, node: EndpointId) -> Option<Vec<Bytes>> {
    // A loss probe may lack the TLS hello. Acknowledging it would capture the connection too.
    let offered: Vec<Bytes> = incoming.decrypt()?.alpns()?.map_while(Result::ok).collect();
    let named = offered.iter().find(|protocol| protocol.starts_with(PREFIX));
    named.is_none_or(|named| *named == alpn(node)).then_some(offered)
}
