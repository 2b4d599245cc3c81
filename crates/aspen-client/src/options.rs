//! Options of a client.

use std::time::Duration;

use aspen_core::{InvalidRequest, SESSION_IDLE_MS_MIN, SESSION_WINDOW_MAX};
use aspen_net::Reach;
#[cfg(not(madsim))]
use aspen_net::{PeerAddress, Ticket};
use serde::{Deserialize, Serialize};
use tokio::sync::Semaphore;

/// Options for a [`crate::Client`]. The defaults suit a cluster within one continent.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct ClientOptions {
    /// The timeout for one read, scan or write, including all retries, in milliseconds. A count
    /// that a node has already started may take up to `control_timeout_ms`. The requests of backups
    /// and restores outlast it while their data is moving.
    ///
    /// A longer timeout rides out longer outages; a shorter one reports failures sooner. A failover
    /// takes up to the nodes' `election_ms_max` (3 s by default). A write that is retried for
    /// [`SESSION_IDLE_MS_MIN`] or longer may lose its session if the cluster has too many sessions,
    /// and its outcome is then unknown. If nodes keep reporting that they are unavailable, the
    /// client gives up after 8 s (1 s if their disk is full), and the error gives that reason.
    pub request_timeout_ms: u64,
    /// The timeout for one attempt on one node, in milliseconds. Large requests and pages get extra
    /// time according to their size. A longer timeout suits slow disks and links; a shorter one
    /// abandons a hung node sooner. An attempt also fails when the connection is lost, which takes
    /// about 1 s to detect if the node has died. A node that was slow lately gets twice as long.
    ///
    /// The timeout restarts while a request or its response is crossing a slow link. A write of
    /// 4 KiB or more waits for the leader's own timeout instead.
    pub attempt_timeout_ms: u64,
    /// The timeout for a control request that changes the cluster, in milliseconds. Adding a node
    /// waits until it has caught up, so a longer timeout suits large stores; a shorter one reports
    /// a stuck node sooner.
    pub control_timeout_ms: u64,
    /// The initial backoff between attempts, in milliseconds. It doubles after each attempt. A
    /// longer backoff puts less load on a struggling cluster; a shorter one detects recovery
    /// sooner.
    pub backoff_ms_min: u64,
    /// The maximum backoff between attempts, in milliseconds. The trade-off is the same as for
    /// `backoff_ms_min`.
    pub backoff_ms_max: u64,
    /// The maximum number of in-flight writes per shard, in `1..SESSION_WINDOW_MAX`. Further writes
    /// wait in order. A higher limit allows larger batches; a lower one puts less load on the
    /// shard's leader.
    ///
    /// If the queue grows longer than the shard can serve within `request_timeout_ms`, the client
    /// shortens it to a twentieth of that time until the overload ends. The excess fails at once as
    /// `Overloaded`, and is not applied. Measuring the shard's rate takes half of the timeout, so a
    /// burst or a failover causes no early refusals.
    pub writes_in_flight_max: usize,
    /// The maximum number of in-flight reads and scans per shard. Further reads wait or are
    /// refused, as described for `writes_in_flight_max`. Lease keep-alives have a separate limit of
    /// the same size, and do not wait for reads.
    pub reads_in_flight_max: usize,
    /// The maximum age of the client's list of nodes and leaders, in milliseconds. Any failure
    /// refreshes it immediately, and so does the growth of a cluster of one or two nodes. A
    /// shorter interval discovers new nodes sooner, at the cost of one small request per refresh.
    pub refresh_ms: u64,
    /// The network scope of the client's endpoint. If `None`, it is derived from the ticket: the
    /// ticket's relay if it has one, loopback if all its addresses are on this machine, and
    /// otherwise the local network. A relay that the ticket does not name replaces the nodes' own
    /// relays, which are then tried only for nodes that do not answer.
    pub reach: Option<Reach>,
}

/// The default of [`ClientOptions::request_timeout_ms`].
const REQUEST_TIMEOUT_MS: u64 = 10_000;

// The retries of a write must find its session still open.
const _: () = assert!(REQUEST_TIMEOUT_MS < SESSION_IDLE_MS_MIN);

impl Default for ClientOptions {
    fn default() -> Self {
        Self {
            request_timeout_ms: REQUEST_TIMEOUT_MS,
            attempt_timeout_ms: 3_000,
            control_timeout_ms: 60_000,
            backoff_ms_min: 20,
            backoff_ms_max: 250,
            writes_in_flight_max: 1_000,
            reads_in_flight_max: 4_096,
            refresh_ms: 30_000,
            reach: None,
        }
    }
}

impl ClientOptions {
    /// Validates each field and the constraints between fields.
    ///
    /// # Errors
    /// Returns an error that names the invalid field.
    pub fn validate(&self) -> Result<(), InvalidRequest> {
        let timings = [
            ("request_timeout_ms", self.request_timeout_ms),
            ("attempt_timeout_ms", self.attempt_timeout_ms),
            ("control_timeout_ms", self.control_timeout_ms),
            ("backoff_ms_min", self.backoff_ms_min),
            ("refresh_ms", self.refresh_ms),
            ("reads_in_flight_max", self.reads_in_flight_max as u64),
        ];
        if let Some((field, _)) = timings.iter().find(|(_, value)| *value == 0) {
            return Err(InvalidRequest::new(format!("{field} must be at least 1")));
        }
        if self.backoff_ms_max < self.backoff_ms_min {
            return Err(InvalidRequest::new("backoff_ms_max must be at least backoff_ms_min"));
        }
        let window = 1..SESSION_WINDOW_MAX;
        if !window.contains(&(self.writes_in_flight_max as u64)) {
            return Err(InvalidRequest::new(format!(
                "writes_in_flight_max must be in 1..{SESSION_WINDOW_MAX} (SESSION_WINDOW_MAX)"
            )));
        }
        Ok(())
    }

    /// The reach for the cluster that a ticket names.
    #[cfg(not(madsim))]
    pub(crate) fn reach_for(&self, ticket: &Ticket) -> Reach {
        if let Some(reach) = &self.reach {
            return reach.clone();
        }
        if let Some(url) = ticket.peers.iter().find_map(PeerAddress::relay) {
            return Reach::Relay { url: Some(url) };
        }
        let mut sockets = ticket.peers.iter().flat_map(PeerAddress::sockets);
        let has_names = ticket.peers.iter().any(|peer| !peer.names().is_empty());
        let is_local = !has_names && sockets.all(|address| address.ip().is_loopback());
        if is_local { Reach::Loopback } else { Reach::Lan }
    }

    /// Less than the session's window, beyond which the group would refuse writes.
    pub(crate) fn writes_permitted(&self) -> usize {
        let window = usize::try_from(SESSION_WINDOW_MAX).unwrap_or(usize::MAX) - 1;
        self.writes_in_flight_max.clamp(1, window)
    }

    pub(crate) fn reads_permitted(&self) -> usize {
        self.reads_in_flight_max.clamp(1, Semaphore::MAX_PERMITS)
    }

    pub(crate) fn request_timeout(&self) -> Duration {
        Duration::from_millis(self.request_timeout_ms)
    }

    /// The timeout of a count, which visits every key of its range.
    pub(crate) fn count_timeout(&self) -> Duration {
        self.request_timeout().max(self.control_timeout())
    }

    pub(crate) fn attempt_timeout(&self) -> Duration {
        Duration::from_millis(self.attempt_timeout_ms)
    }

    pub(crate) fn control_timeout(&self) -> Duration {
        Duration::from_millis(self.control_timeout_ms)
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used, clippy::panic)]
mod tests {
    use super::*;

    #[test]
    fn defaults_are_valid_and_errors_name_the_field() {
        ClientOptions::default().validate().unwrap();
        let too_many = ClientOptions { writes_in_flight_max: 1024, ..ClientOptions::default() };
        assert!(too_many.validate().unwrap_err().to_string().contains("writes_in_flight_max"));
        let zero = ClientOptions { attempt_timeout_ms: 0, ..ClientOptions::default() };
        assert!(zero.validate().unwrap_err().to_string().contains("attempt_timeout_ms"));
    }
}
