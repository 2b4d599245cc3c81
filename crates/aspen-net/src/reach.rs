//! The reach of an endpoint: this machine, the network, or a relay.

use serde::{Deserialize, Serialize};

/// Who can reach the endpoint. No reach publishes anything.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Reach {
    /// Processes on this machine.
    #[default]
    Loopback,
    /// Whoever can send packets to the listening address.
    Lan,
    /// As [`Reach::Lan`], and through a relay server for machines behind NATs. Packets that the
    /// relay carries are delayed by the way through it; it cannot read them.
    Relay {
        /// The relay server; there is no default, since a public one would see who talks to whom.
        url: Option<String>,
    },
}
