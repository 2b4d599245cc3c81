//! Encoding of a relay's URL as socket addresses.
//!
//! Tickets and [`PeerAddress`](crate::PeerAddress) list socket addresses and nothing else. The URL
//! of a peer's relay is encoded among them, in addresses whose packets every network discards
//! (`100::/64`, RFC 6666): a program that does not know the encoding sends a few packets that are
//! dropped.

use std::net::{IpAddr, Ipv6Addr, SocketAddr};

/// The longest URL of a relay, in bytes after `https://`.
pub(crate) const RELAY_URL_BYTES_MAX: usize = PIECES_MAX * PIECE_BYTES;

/// How many addresses a URL takes at most. A peer has no more than
/// [`ADDRESSES_PER_PEER_MAX`](crate::ADDRESSES_PER_PEER_MAX), and some are for its sockets.
const PIECES_MAX: usize = 10;
pub(crate) const PIECE_BYTES: usize = 8;

/// The scheme of almost every relay's URL.
const USUAL_SCHEME: &str = "https://";

/// Whether one of a node's addresses is the URL of its relay.
pub(crate) fn is_url(address: &str) -> bool {
    address.contains("://")
}

/// A URL without the usual scheme and trailing slashes.
fn shortened(url: &str) -> &str {
    url.strip_prefix(USUAL_SCHEME).unwrap_or(url).trim_end_matches('/')
}

/// Whether the URL is short enough to be encoded.
pub(crate) fn fits(url: &str) -> bool {
    !shortened(url).is_empty() && shortened(url).len() <= RELAY_URL_BYTES_MAX
}

/// The addresses that encode a URL; none when it is too long.
pub(crate) fn to_addresses(url: &str) -> Vec<SocketAddr> {
    let pieces = shortened(url).as_bytes().chunks(PIECE_BYTES);
    let numbered = (1_u16..).zip(pieces).map(|(number, bytes)| piece(number, bytes));
    if fits(url) { numbered.collect() } else { Vec::new() }
}

/// The first URL that is encoded among the addresses.
pub(crate) fn from_addresses(addresses: &[SocketAddr]) -> Option<String> {
    let mut text = Vec::new();
    for (number, piece) in (1_u16..).zip(addresses.iter().filter(|address| is_piece(address))) {
        if piece.port() != number {
            break;
        }
        text.extend(piece_bytes(piece));
    }
    let text = String::from_utf8(text).ok().filter(|text| !text.is_empty())?;
    Some(if is_url(&text) { text } else { format!("{USUAL_SCHEME}{text}") })
}

/// Encodes up to [`PIECE_BYTES`] bytes as an address.
pub(crate) fn piece(port: u16, bytes: &[u8]) -> SocketAddr {
    let mut octets = Ipv6Addr::new(0x100, 0, 0, 0, 0, 0, 0, 0).octets();
    octets[PIECE_BYTES..][..bytes.len()].copy_from_slice(bytes);
    SocketAddr::from((octets, port))
}

/// Returns the bytes that a piece encodes.
pub(crate) fn piece_bytes(piece: &SocketAddr) -> impl Iterator<Item = u8> + use<> {
    let octets = match piece.ip() {
        IpAddr::V6(ip) => ip.octets(),
        IpAddr::V4(_) => [0; 16],
    };
    octets.into_iter().skip(PIECE_BYTES).take_while(|byte| *byte != 0)
}

/// Whether an address is a piece of a URL or of host names, not a socket's.
pub(crate) fn is_piece(address: &SocketAddr) -> bool {
    matches!(address.ip(), IpAddr::V6(ip) if ip.segments()[..4] == [0x100, 0, 0, 0])
}

#[cfg(test)]
#[allow(clippy::unwrap_used, clippy::panic)]
mod tests {
    use super::*;

    fn round_trip(url: &str) -> Option<String> {
        let socket: SocketAddr = "192.0.2.1:7".parse().unwrap();
        let addresses = [vec![socket], to_addresses(url), to_addresses("other.example")].concat();
        assert_eq!(addresses.iter().filter(|address| !is_piece(address)).count(), 1);
        from_addresses(&addresses)
    }

    #[test]
    fn a_url_comes_back_as_it_was() {
        let long = format!("https://{}", "r".repeat(RELAY_URL_BYTES_MAX));
        for url in
            ["https://relay.example.org", "http://127.0.0.1:3340", "https://[::1]:8443", &long]
        {
            assert_eq!(round_trip(url).as_deref(), Some(url));
        }
        assert_eq!(round_trip("https://eight.bb/").unwrap(), "https://eight.bb");
    }

    #[test]
    fn a_url_that_does_not_fit_is_not_told_in_part() {
        let long = format!("https://{}", "r".repeat(RELAY_URL_BYTES_MAX + 1));
        assert!(!fits(&long) && to_addresses(&long).is_empty());
        assert!(!fits("https://") && from_addresses(&to_addresses("https://")).is_none());
    }
}
