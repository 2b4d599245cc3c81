//! Types of the values of settings: choices, lists and secrets.

use std::fmt;
use std::net::SocketAddr;

use aspen_core::{InvalidPeer, NodeRecord};
use serde::{Deserialize, Serialize};

/// How a node can be reached.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum ReachSetting {
    /// From this machine only.
    #[default]
    Loopback,
    /// At its socket addresses; no help from outside.
    Lan,
    /// Also through a relay.
    Relay,
}

/// How a node finds others without being told their addresses.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum DiscoverSetting {
    /// It does not.
    #[default]
    Off,
    /// By mDNS on the local network.
    Lan,
}

/// The form of log lines.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum LogFormat {
    /// For people.
    #[default]
    Text,
    /// One JSON object a line.
    Json,
}

/// Socket addresses and host names, as text separated by commas. Names are held in the encoding of
/// [`aspen_net::parse_addresses`].
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
pub struct AddressList(pub Vec<SocketAddr>);

impl TryFrom<String> for AddressList {
    type Error = String;

    fn try_from(text: String) -> Result<Self, String> {
        aspen_net::parse_addresses(list_items(&text)).map(Self).map_err(|error| error.to_string())
    }
}

impl From<AddressList> for String {
    fn from(list: AddressList) -> Self {
        aspen_net::format_addresses(&list.0).join(", ")
    }
}

/// Nodes as `ID@KEY@ADDRESS`, in a text separated by commas.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
pub struct PeerList(pub Vec<NodeRecord>);

impl TryFrom<String> for PeerList {
    type Error = InvalidPeer;

    fn try_from(text: String) -> Result<Self, InvalidPeer> {
        list_items(&text).map(str::parse).collect::<Result<_, _>>().map(Self)
    }
}

impl From<PeerList> for String {
    fn from(list: PeerList) -> Self {
        list.0.iter().map(ToString::to_string).collect::<Vec<_>>().join(", ")
    }
}

/// The items of a text separated by commas.
pub(crate) fn list_items(text: &str) -> impl Iterator<Item = &str> {
    text.split(',').map(str::trim).filter(|part| !part.is_empty())
}

/// Text that is never shown.
#[derive(Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(transparent)]
pub struct SecretText(String);

impl SecretText {
    /// Wraps the text.
    pub fn new(text: impl Into<String>) -> Self {
        Self(text.into())
    }

    /// Whether there is no text.
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// The text itself.
    pub fn reveal(&self) -> &str {
        &self.0
    }
}

impl fmt::Debug for SecretText {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(if self.0.is_empty() { "(empty)" } else { "(redacted)" })
    }
}
