//! Text form of a node's identity and addresses: `ID@KEY@ADDRESS`.

use std::fmt;
use std::net::SocketAddr;
use std::str::FromStr;

use crate::{EndpointKey, NodeId, NodeRecord};

/// The error for a string that is not of the form `ID@KEY@ADDRESS`.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("expected ID@KEY@ADDRESS, as logged by a node at startup: {0}")]
pub struct InvalidPeer(&'static str);

/// Parses `ID@KEY@ADDRESS`. More addresses, or the URL of a relay, may follow, each after an `@`.
impl FromStr for NodeRecord {
    type Err = InvalidPeer;

    fn from_str(text: &str) -> Result<Self, InvalidPeer> {
        let mut fields = text.trim().split('@');
        let id = fields.next().and_then(|id| id.parse().ok()).filter(|id| *id > 0);
        let id = id.map(NodeId::new).ok_or(InvalidPeer("the id must be a positive integer"))?;
        let key = fields.next().and_then(|key| EndpointKey::from_hex(&key.to_ascii_lowercase()));
        let endpoint = key.ok_or(InvalidPeer("the key must be 64 hexadecimal digits"))?;
        let addresses: Vec<String> = fields.map(str::to_owned).collect();
        if addresses.is_empty() || !addresses.iter().all(|address| can_be_called(address)) {
            return Err(InvalidPeer(
                "the address must be a host name or IP address and a port, such as 10.0.0.1:4700",
            ));
        }
        Ok(Self { id, endpoint, addresses })
    }
}

fn can_be_called(address: &str) -> bool {
    match address.parse::<SocketAddr>() {
        Ok(socket) => socket.port() != 0 && !socket.ip().is_unspecified(),
        Err(_) if is_host_and_port(address) => true,
        Err(_) => address.starts_with("https://") || address.starts_with("http://"),
    }
}

/// Returns whether an address is a host name with a port other than 0, such as `node1:7400`.
pub fn is_host_and_port(address: &str) -> bool {
    let Some((host, port)) = address.rsplit_once(':') else { return false };
    let host = host.strip_suffix('.').unwrap_or(host);
    // Container names may have underscores.
    let is_in_label = |byte: u8| byte.is_ascii_alphanumeric() || matches!(byte, b'-' | b'_');
    let is_label = |label: &str| (1..=63).contains(&label.len()) && label.bytes().all(is_in_label);
    // A mistyped IP address is not a name.
    let is_numeric = host.bytes().all(|byte| byte.is_ascii_digit() || byte == b'.');
    let has_port = port.parse::<std::num::NonZeroU16>().is_ok();
    has_port && host.len() <= 253 && host.split('.').all(is_label) && !is_numeric
}

impl fmt::Display for NodeRecord {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}@{}@{}", self.id, self.endpoint, self.addresses.join("@"))
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, clippy::panic)]
    use super::*;

    #[test]
    fn a_peer_is_read_as_it_is_written_and_errors_name_the_field() {
        let key = "ab".repeat(32);
        let text = format!(
            "2@{key}@10.0.0.2:4700@[fd00::2]:4700@db_2.lan.:4700@https://relay.example.org/"
        );
        assert_eq!(text.parse::<NodeRecord>().unwrap().to_string(), text);
        for (text, field) in [
            (format!("0@{key}@10.0.0.2:4700"), "the id"),
            ("2@ab@10.0.0.2:4700".to_owned(), "the key"),
            (format!("2@{key}"), "the address"),
            (format!("2@{key}@10.0.0.2"), "the address"),
            (format!("2@{key}@0.0.0.0:4700"), "the address"),
            (format!("2@{key}@10.0.0.256:4700"), "the address"),
            (format!("2@{key}@node2"), "the address"),
            (format!("2@{key}@node..2:4700"), "the address"),
        ] {
            assert!(text.parse::<NodeRecord>().unwrap_err().to_string().contains(field), "{text}");
        }
    }
}
