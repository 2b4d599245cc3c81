//! Detection of a dead node by a client.
//!
//! Members send a keep-alive every 250 ms. A node cannot afford that for thousands of clients, so a
//! client's connection is *quiet*: it sends one every few seconds, and probes quickly only while a
//! request waits. A watch waits indefinitely, so it relies on another node, its *witness*, to
//! report that the watch's node has fallen silent.

use std::time::Duration;

use aspen_core::runtime;
use bytes::Bytes;
use iroh::endpoint::Connection;

use crate::connection::close::{CloseCode, close};
use crate::connection::registry::rtt;

/// The extra ALPN protocol by which a client asks for a quiet connection.
pub(crate) const QUIET_ALPN: &[u8] = b"aspen/quiet";

/// Just below the 5 s after which iroh makes both sides ping a path, so that only one does.
pub(crate) const QUIET_KEEP_ALIVE: Duration = Duration::from_millis(4_500);

/// How long the client waits for a node that its witness has lost. The witness may be the one
/// that is cut off.
const SUSPECT_SILENCE_MAX: Duration = Duration::from_millis(100);

/// A node gets at least this many round trips to answer, about QUIC's three probe timeouts.
const SILENT_ROUND_TRIPS_MIN: u32 = 6;

/// How many probes go unanswered before a node counts as dead.
const PROBES: u32 = 4;

/// Returns once the node has been silent for `silence_max`, after closing the connection.
///
/// It counts probes instead of time, so that a stall of this process is not blamed on the node.
/// The caller has just sent a request, which counts as the first probe.
pub(crate) async fn close_when_silent(connection: &Connection, silence_max: Duration) {
    let (mut heard, mut unanswered) = (received(connection), 0);
    let mut interval = silence_max / PROBES;
    loop {
        runtime::sleep(interval).await;
        let before = std::mem::replace(&mut heard, received(connection));
        unanswered = if heard == before { unanswered + 1 } else { 0 };
        if unanswered == PROBES {
            return close(connection, CloseCode::Done, "the node does not answer");
        }
        probe(connection);
        interval = probe_interval(connection, silence_max);
    }
}

/// Closes the connection unless the node, which its witness has lost, answers at once.
pub(crate) async fn check_suspect(connection: &Connection) {
    let heard = received(connection);
    for _ in 0..PROBES {
        probe(connection);
        runtime::sleep(probe_interval(connection, SUSPECT_SILENCE_MAX)).await;
        if received(connection) != heard {
            return;
        }
    }
    close(connection, CloseCode::Done, "the node does not answer");
}

fn probe_interval(connection: &Connection, silence_max: Duration) -> Duration {
    silence_max.max(rtt(connection).unwrap_or_default() * SILENT_ROUND_TRIPS_MIN) / PROBES
}

/// The node ignores the datagram, but QUIC acknowledges it.
fn probe(connection: &Connection) {
    // This fails only on a closed connection.
    let _ = connection.send_datagram(Bytes::new());
}

fn received(connection: &Connection) -> u64 {
    connection.stats().udp_rx.datagrams
}
