//! The latencies of clients, by which background work paces itself; see [`aspen_core::pacing`].

use std::time::Duration;

use aspen_core::pacing::{ClientLatencies, FineHistogram};
use aspen_core::runtime::{self, Instant};
use aspen_core::{
    ClientRequest, Command, CommitStep, Consistency, EndpointKey, GroupId, Operation,
};
use parking_lot::Mutex;

/// A node is busy for this long after a request, and ignores a client for this long after its poll.
const RECENT: Duration = Duration::from_secs(1);

/// How many clients are remembered as active, and how many as doing background work.
const ACTIVE_CLIENTS_MAX: usize = 4;
const IGNORED_CLIENTS_MAX: usize = 16;

/// The reads and writes that are answered together.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Served {
    counts: [u64; 2],
    written_bytes: usize,
}

impl Served {
    pub(crate) const READ: Self = Self { counts: [1, 0], written_bytes: 0 };

    pub(crate) fn write(written_bytes: usize) -> Self {
        Self { counts: [0, 1], written_bytes }
    }

    /// Leaves out what resizes and backups send: loads, empty reads and scans of past revisions.
    pub(crate) fn among(requests: &[ClientRequest]) -> Self {
        let (mut reads, mut writes, mut written_bytes) = (0, 0, 0);
        for request in requests {
            match request {
                ClientRequest::Read { group: GroupId::META, .. }
                | ClientRequest::Propose { group: GroupId::META, .. } => {}
                ClientRequest::Read { request, .. } if !request.keys.is_empty() => reads += 1,
                ClientRequest::Scan { request, .. } => {
                    let is_current = matches!(
                        request.consistency,
                        Consistency::Linearizable | Consistency::Lease
                    );
                    reads += u64::from(is_current);
                }
                ClientRequest::Propose {
                    command:
                        Command::Transaction(transaction)
                        | Command::Commit(CommitStep::Prepare { transaction, .. }),
                    ..
                } => {
                    writes += 1;
                    written_bytes +=
                        transaction.success.iter().map(Operation::len_bytes).sum::<usize>();
                }
                ClientRequest::Propose { command: Command::Commit(_), .. } => writes += 1,
                _ => {}
            }
        }
        Self { counts: [reads, writes], written_bytes }
    }
}

#[derive(Default)]
pub(crate) struct Foreground(Mutex<Recorded>);

#[derive(Default)]
struct Recorded {
    kinds: [FineHistogram; 2],
    written_bytes: u64,
    active: RecentClients,
    ignored: RecentClients,
}

/// Clients with the time when each was last seen, the most recent one last.
#[derive(Default)]
struct RecentClients(Vec<(EndpointKey, Instant)>);

impl RecentClients {
    fn add(&mut self, client: EndpointKey, now: Instant, len_max: usize) {
        self.0.retain(|(other, _)| *other != client);
        self.0.drain(..(self.0.len() + 1).saturating_sub(len_max));
        self.0.push((client, now));
    }

    fn at(&self, now: Instant) -> impl Iterator<Item = EndpointKey> {
        self.0.iter().filter(move |(_, seen)| now < *seen + RECENT).map(|(client, _)| *client)
    }

    fn contains(&self, client: EndpointKey, now: Instant) -> bool {
        self.at(now).any(|other| other == client)
    }
}

impl Foreground {
    /// Counts requests that are answered now. A sample is dropped rather than wait for the lock.
    pub(crate) fn record(&self, client: EndpointKey, served: Served, began: Instant) {
        let Some(mut recorded) = self.0.try_lock() else { return };
        let now = runtime::now();
        if served != Served::default() && !recorded.ignored.contains(client, now) {
            recorded.active.add(client, now, ACTIVE_CLIENTS_MAX);
            recorded.written_bytes += served.written_bytes as u64;
            for (histogram, count) in recorded.kinds.iter_mut().zip(served.counts) {
                histogram.record(now.saturating_duration_since(began), count);
            }
        }
    }

    pub(crate) fn report(&self, ignored: Option<EndpointKey>) -> ClientLatencies {
        let (mut recorded, now) = (self.0.lock(), runtime::now());
        if let Some(client) = ignored {
            recorded.ignored.add(client, now, IGNORED_CLIENTS_MAX);
        }
        let is_busy = recorded.active.at(now).any(|client| !recorded.ignored.contains(client, now));
        ClientLatencies {
            is_busy,
            kinds: recorded.kinds.clone(),
            written_bytes: recorded.written_bytes,
        }
    }
}

#[cfg(all(test, not(madsim)))]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_node_is_busy_only_with_recent_requests_of_other_clients() {
        let (node, [builder, other]) =
            (Foreground::default(), [[1; 32], [2; 32]].map(EndpointKey::new));
        node.record(builder, Served::write(7), runtime::now());
        assert!(node.report(None).is_busy);
        assert_eq!(node.report(None).written_bytes, 7);
        let before = node.report(Some(builder));
        node.record(builder, Served::write(7), runtime::now());
        node.record(other, Served::default(), runtime::now());
        assert!(!before.is_busy && node.report(None) == before);
        node.record(other, Served::READ, runtime::now());
        assert!(node.report(Some(builder)).is_busy);
        runtime::sleep(RECENT).await;
        assert!(!node.report(None).is_busy);
    }
}
