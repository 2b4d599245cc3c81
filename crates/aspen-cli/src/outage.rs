//! Explains why no node of a cluster responds.

use aspen_client::{Client, ClientOptions, ConnectError, PeerAddress, Ticket};
use futures_util::future::join_all;

/// How long each node gets to respond: more than an attempt to connect and a status take.
const PROBE_TIMEOUT_MS: u64 = 2_500;

/// What to do when no node responds.
pub(crate) const ADVICE: &str = "check that the nodes are running (`systemctl status aspen`, and \
    `aspen doctor --dir DIR` on their machines) and that their addresses resolve and accept UDP; \
    if the nodes have moved, use the file `ticket` in a data directory";

/// Contacts each node of a ticket on its own.
#[derive(Clone)]
pub(crate) struct OutageProbe {
    pub(crate) ticket: Ticket,
    pub(crate) options: ClientOptions,
}

impl OutageProbe {
    /// Returns one line for each node, with its addresses and what happened.
    pub(crate) async fn run(&self) -> Vec<String> {
        join_all(self.ticket.peers.iter().map(|peer| self.probe(peer))).await
    }

    /// Returns a client whose first request goes to this node.
    pub(crate) async fn connect(&self, peer: PeerAddress) -> Result<Client, ConnectError> {
        let ticket = Ticket { peers: vec![peer], ..self.ticket.clone() };
        let options =
            ClientOptions { request_timeout_ms: PROBE_TIMEOUT_MS, ..self.options.clone() };
        Client::connect_with(ticket, options).await
    }

    async fn probe(&self, peer: &PeerAddress) -> String {
        let outcome = match self.connect(peer.clone()).await {
            Ok(client) => {
                let status = client.status().await;
                client.close().await;
                status.map_or_else(|error| error.to_string(), |_| "responds now".to_owned())
            }
            Err(error) => error.to_string(),
        };
        // The client's own timeout says nothing about the node.
        let outcome = outcome.rsplit("last failure: ").next().unwrap_or_default();
        format!("{}: {outcome}", peer.texts().join(" "))
    }
}
