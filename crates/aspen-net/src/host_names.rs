//! Encoding of host names as socket addresses.
//!
//! The public types that list a node's addresses hold only `SocketAddr`, so names are encoded among
//! them as a relay's URL is (`relay_address`), under higher ports.

use std::net::SocketAddr;

use aspen_core::is_host_and_port;

use crate::relay_address::{PIECE_BYTES, is_piece, piece, piece_bytes};

/// How many bytes the host names of one node may have together, with their ports and a comma
/// between them. One name of the greatest length that DNS allows takes 260.
pub const HOST_NAMES_BYTES_MAX: usize = 512;

/// The port of the first piece.
const FIRST_PORT: u16 = 1_000;

/// An entry of a list of addresses that cannot be used.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct InvalidAddress(String);

/// Parses addresses such as `10.0.0.1:7400` and `node1:7400`, for [`PeerAddress::addresses`] and
/// the addresses that a node advertises. Host names are encoded, not resolved.
///
/// [`PeerAddress::addresses`]: crate::PeerAddress::addresses
///
/// # Errors
/// If an address is malformed, or the names exceed [`HOST_NAMES_BYTES_MAX`].
pub fn parse_addresses<'a>(
    texts: impl IntoIterator<Item = &'a str>,
) -> Result<Vec<SocketAddr>, InvalidAddress> {
    let (mut sockets, mut names) = (Vec::new(), Vec::new());
    for text in texts {
        match text.parse() {
            Ok(socket) => sockets.push(socket),
            Err(_) if is_host_and_port(text) => names.push(text),
            Err(_) => {
                return Err(InvalidAddress(format!(
                    "`{text}` is not an address with a port, such as 10.0.0.1:4000 or node1:4000"
                )));
            }
        }
    }
    if names.join(",").len() > HOST_NAMES_BYTES_MAX {
        return Err(InvalidAddress(format!(
            "the host names have more than {HOST_NAMES_BYTES_MAX} bytes (HOST_NAMES_BYTES_MAX)"
        )));
    }
    Ok([sockets, to_addresses(names)].concat())
}

/// Returns the socket addresses and then the host names of a list, as text.
pub fn format_addresses(addresses: &[SocketAddr]) -> Vec<String> {
    let sockets = addresses.iter().filter(|address| !is_piece(address));
    sockets.map(ToString::to_string).chain(from_addresses(addresses)).collect()
}

/// Encodes the valid names, as many as fit.
pub(crate) fn to_addresses(names: impl IntoIterator<Item = impl AsRef<str>>) -> Vec<SocketAddr> {
    let mut text = String::new();
    for name in names {
        let name = name.as_ref();
        if is_host_and_port(name) && text.len() + name.len() <= HOST_NAMES_BYTES_MAX {
            text.extend([name, ","]);
        }
    }
    text.pop();
    let pieces = (FIRST_PORT..).zip(text.as_bytes().chunks(PIECE_BYTES));
    pieces.map(|(port, bytes)| piece(port, bytes)).collect()
}

/// Returns the names that are encoded among the addresses.
pub(crate) fn from_addresses(addresses: &[SocketAddr]) -> Vec<String> {
    let pieces = addresses.iter().filter(|address| is_name_piece(address));
    let text: Vec<u8> = pieces.flat_map(piece_bytes).take(HOST_NAMES_BYTES_MAX).collect();
    let text = String::from_utf8_lossy(&text);
    text.split(',').filter(|name| is_host_and_port(name)).map(str::to_owned).collect()
}

/// Returns whether an address is a piece of the encoded names.
pub(crate) fn is_name_piece(address: &SocketAddr) -> bool {
    is_piece(address) && address.port() >= FIRST_PORT
}

#[cfg(test)]
mod tests {
    use aspen_core::{EndpointKey, NodeId, NodeRecord};

    use super::*;
    use crate::PeerAddress;

    #[test]
    fn names_sockets_and_the_relay_do_not_mix() {
        let longest = format!("{}.example:65535", vec!["n".repeat(60); 4].join("."));
        let addresses = ["10.0.0.1:1", "node1:7400", &longest, "https://relay.example.org"];
        let (id, endpoint) = (NodeId::new(1), EndpointKey::new([1; 32]));
        let record = NodeRecord { id, endpoint, addresses: addresses.map(str::to_owned).into() };
        let peer = PeerAddress::from(&record);
        assert_eq!(format_addresses(&peer.addresses), addresses[..3]);
        assert_eq!(peer.relay().as_deref(), Some(addresses[3]));
        let unnamed = peer.with_names([""; 0]);
        assert_eq!(format_addresses(&unnamed.addresses), addresses[..1]);
        assert_eq!(unnamed.relay().as_deref(), Some(addresses[3]));
        let parsed = parse_addresses(addresses[..3].iter().copied()).unwrap();
        assert_eq!(format_addresses(&parsed), addresses[..3]);
        let too_long = parse_addresses([&*longest; 2]).unwrap_err().to_string();
        assert!(too_long.contains("HOST_NAMES_BYTES_MAX"), "{too_long}");
    }
}
