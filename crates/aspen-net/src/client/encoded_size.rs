//! Upper bounds of encoded lengths, in bytes, computed without encoding.
//!
//! Encoding twice would cost more than the rest of a call. Every field is counted at its longest
//! encoding.

use aspen_core::request::{EncodedRequest, EncodedResponse};
use aspen_core::{
    ClientRequest, ClientResponse, Command, CommitReply, ControlRequest, ControlResponse,
    KEY_BYTES_MAX, KeyRange, KeyValue, LEASE_LIST_MAX, LeaseRequest, LeaseResponse,
    MESSAGE_BYTES_MAX, NodeRecord, OperationResult, PARTICIPANTS_MAX, PartState, PartsReply,
    ReadConflict, Reply, SQL_QUERY_BYTES_MAX, SqlReply, TRANSACTION_BYTES_MAX,
    TRANSACTION_OPERATIONS_MAX, Transaction, WatchReply,
};

/// The fixed fields, tags and lengths of one message, and of one item.
const MESSAGE: usize = 256;
const ITEM: usize = 64;
/// The longest encoding of a number.
const WATCH_ID: usize = 10;
/// A lease's id, or a number beside it.
const LEASE: usize = 16;
/// The overhead of a value in a row, or of a row.
const SQL_VALUE: usize = 16;
/// The longest encoding of a shard.
const SHARD: usize = 3;
/// An error: a text and at most two keys.
const ERROR: usize = 32 * 1024;

/// The overhead of a commit step besides its transaction, or of the answer to one besides its
/// results: an id, and every shard that it may name.
const COMMIT_STEP: usize = ITEM + PARTICIPANTS_MAX * 3;

const _: () = assert!(LEASE_LIST_MAX * LEASE + MESSAGE < MESSAGE_BYTES_MAX);
const _: () = assert!(
    TRANSACTION_BYTES_MAX + TRANSACTION_OPERATIONS_MAX * ITEM + MESSAGE + COMMIT_STEP
        < MESSAGE_BYTES_MAX,
    "every legal transaction fits a message"
);

/// The bound of a request.
pub(crate) fn request_bytes_max(request: &ClientRequest) -> usize {
    MESSAGE
        + match request {
            ClientRequest::Read { request, .. } => {
                request.keys.iter().map(|key| ITEM + key.as_bytes().len()).sum()
            }
            ClientRequest::Scan { request, .. } => {
                let cursor = request.cursor.as_ref();
                range(&request.range) + cursor.map_or(0, |cursor| cursor.last_key.as_bytes().len())
            }
            ClientRequest::Propose { command: it, .. } => command(it),
            ClientRequest::Control(request) => control_request(request),
            ClientRequest::Watch { poll, .. } => {
                let adds: usize = poll.add.iter().map(|add| ITEM + range(&add.range)).sum();
                adds + poll.remove.len() * ITEM
            }
            ClientRequest::Lease {
                request: LeaseRequest::KeepAlive { leases } | LeaseRequest::Ttls { leases },
                ..
            } => leases.len() * LEASE,
            ClientRequest::Lease { .. } => LEASE,
            ClientRequest::Sql { request, .. } | ClientRequest::SqlAllShards { request } => {
                request.query.len()
            }
            ClientRequest::Validate { reads, .. } => reads.iter().map(read_conflict).sum(),
            ClientRequest::Parts { request, .. } => {
                range(&request.range) + request.transactions.len() * ITEM
            }
        }
}

fn command(command: &Command) -> usize {
    match command {
        Command::Transaction(command) => transaction(command),
        Command::Commit(step) => COMMIT_STEP + step.transaction().map_or(0, transaction),
        Command::Load(step) => step.len_bytes() + step.len() * ITEM,
        Command::ExpireLeases { leases } => leases.len() * 2 * LEASE,
        // They have only fixed fields, which `MESSAGE` covers.
        Command::OpenSession { .. }
        | Command::Compact { .. }
        | Command::GrantLease { .. }
        | Command::RevokeLease { .. }
        | Command::PinRevision { .. } => 0,
        // It fails to encode.
        Command::Internal(_) => 0,
    }
}

/// The bound of a request of the open set.
pub(crate) fn encoded_request_bytes_max(request: &EncodedRequest) -> usize {
    MESSAGE + request.len_bytes()
}

/// The bound of a response to a request of the open set.
pub(crate) fn encoded_response_bytes_max(response: &EncodedResponse) -> usize {
    MESSAGE + response.as_ref().map_or(ERROR, |payload| payload.len())
}

/// The bound of a response. The node's own texts are counted generously.
pub(crate) fn response_bytes_max(response: &ClientResponse) -> usize {
    MESSAGE
        + match response {
            ClientResponse::Read(Ok(reply)) => {
                let present = reply.values.iter().flatten().map(key_value);
                reply.values.len() + present.sum::<usize>()
            }
            ClientResponse::Scan(Ok(page)) => {
                let cursor = page.cursor.as_ref();
                page.entries.iter().map(key_value).sum::<usize>()
                    + cursor.map_or(0, |cursor| cursor.last_key.as_bytes().len())
            }
            ClientResponse::Propose(Ok(reply)) => reply_bytes(reply),
            ClientResponse::Control(Ok(response)) => control_response(response),
            ClientResponse::Watch(Ok(reply)) => watch_reply(reply),
            ClientResponse::Lease(Ok(response)) => lease_response(response),
            ClientResponse::Sql(Ok(reply)) => sql_reply(reply),
            ClientResponse::Validate(_) => ERROR,
            ClientResponse::Parts(Ok(reply)) => parts_reply(reply),
            ClientResponse::Read(Err(_))
            | ClientResponse::Scan(Err(_))
            | ClientResponse::Propose(Err(_))
            | ClientResponse::Control(Err(_))
            | ClientResponse::Watch(Err(_))
            | ClientResponse::Lease(Err(_))
            | ClientResponse::Parts(Err(_)) => ERROR,
            // SQLite's messages quote the query.
            ClientResponse::Sql(Err(_)) => ERROR + SQL_QUERY_BYTES_MAX,
        }
}

/// The bytes of a request that count towards a rate limit.
pub(crate) fn request_data_bytes(request: &ClientRequest) -> usize {
    request_bytes_max(request) - MESSAGE
}

/// The bytes of a response that count towards a rate limit; those of errors do not.
pub(crate) fn response_data_bytes(response: &ClientResponse) -> usize {
    match response {
        ClientResponse::Read(Ok(_))
        | ClientResponse::Scan(Ok(_))
        | ClientResponse::Propose(Ok(Reply::Transaction(_)))
        | ClientResponse::Sql(Ok(_)) => response_bytes_max(response) - MESSAGE,
        _ => 0,
    }
}

fn read_conflict(read: &ReadConflict) -> usize {
    ITEM + match read {
        ReadConflict::Key { key, .. } => key.as_bytes().len(),
        ReadConflict::Range { range: it, .. } => range(it),
    }
}

fn range(range: &KeyRange) -> usize {
    ITEM + range.len_bytes()
}

fn parts_reply(reply: &PartsReply) -> usize {
    let listed = reply.parts.iter().map(|part| ITEM + part.participants.len() * SHARD);
    let states = reply.states.iter().map(|state| match state {
        PartState::Applied { participants, .. } => ITEM + participants.len() * SHARD,
        PartState::Prepared | PartState::Unlisted => ITEM,
    });
    listed.chain(states).sum()
}

fn watch_reply(reply: &WatchReply) -> usize {
    let sets: usize = reply.sets.iter().map(|set| (1 + set.0.len()) * WATCH_ID).sum();
    let events: usize = reply.events.iter().map(|it| 2 * ITEM + it.event.len_bytes()).sum();
    let alone: usize = reply.alone.iter().map(|it| ITEM + it.position.len_bytes()).sum();
    sets + events + alone + reply.ended.len() * ITEM + KEY_BYTES_MAX
}

fn key_value(entry: &KeyValue) -> usize {
    ITEM + entry.key.as_bytes().len() + entry.value.len()
}

fn transaction(transaction: &Transaction) -> usize {
    let items = transaction.compares.len()
        + transaction.read_conflicts.len()
        + transaction.success.len()
        + transaction.failure.len();
    transaction.len_bytes() + items * ITEM
}

fn lease_response(response: &LeaseResponse) -> usize {
    match response {
        LeaseResponse::KeptAlive(ttls) | LeaseResponse::Ttls(ttls) => ttls.len() * LEASE,
        LeaseResponse::TimeToLive(None) => 0,
        LeaseResponse::TimeToLive(Some(status)) => {
            let keys = status.keys.iter().map(|key| ITEM + key.as_bytes().len());
            4 * LEASE + keys.sum::<usize>()
        }
        LeaseResponse::List { leases, .. } => leases.len() * LEASE,
    }
}

fn sql_reply(reply: &SqlReply) -> usize {
    let names = reply.columns.iter().map(|name| SQL_VALUE + name.len());
    let values = reply.rows.iter().flat_map(|row| &row.0).map(|it| SQL_VALUE + it.len_bytes());
    names.sum::<usize>() + reply.rows.len() * SQL_VALUE + values.sum::<usize>()
}

fn reply_bytes(reply: &Reply) -> usize {
    match reply {
        Reply::Transaction(outcome) => outcome.results.iter().map(result).sum(),
        Reply::Commit(CommitReply::Prepared { results }) => results.iter().map(result).sum(),
        Reply::Commit(CommitReply::Decided(outcome)) => outcome.results.iter().map(result).sum(),
        Reply::Commit(_) => COMMIT_STEP,
        Reply::Rejected(_) => ERROR,
        Reply::SessionOpen
        | Reply::Compacted { .. }
        | Reply::LeaseGranted { .. }
        | Reply::LeaseRevoked { .. }
        | Reply::LeasesExpired { .. }
        | Reply::RevisionPinned { .. }
        | Reply::Loaded { .. } => 0,
    }
}

fn result(result: &OperationResult) -> usize {
    ITEM + match result {
        OperationResult::Get(entry) => entry.as_ref().map_or(0, key_value),
        OperationResult::Scan { entries, .. } => entries.iter().map(key_value).sum(),
        OperationResult::Put { .. } | OperationResult::Deleted { .. } => 0,
    }
}

fn record(record: &NodeRecord) -> usize {
    ITEM + record.addresses.iter().map(|address| ITEM + address.len()).sum::<usize>()
}

fn control_request(request: &ControlRequest) -> usize {
    match request {
        ControlRequest::Init { members, .. } => members.iter().map(record).sum(),
        ControlRequest::ConnectPeer { peer } => record(peer),
        ControlRequest::ChangeMembership { voters } => voters.len() * ITEM,
        _ => 0,
    }
}

fn control_response(response: &ControlResponse) -> usize {
    match response {
        ControlResponse::Done => 0,
        ControlResponse::Ticket(text) => text.len(),
        ControlResponse::Metrics(metrics) => group(metrics),
        ControlResponse::Status(status) => {
            let nodes = status.nodes.iter().map(|node| {
                record(&node.record) + ITEM + node.version.as_ref().map_or(0, String::len)
            });
            nodes.sum::<usize>()
                + status.groups.iter().map(|status| group(&status.metrics)).sum::<usize>()
                + status.shards.as_ref().map_or(0, shard_map)
                + status.placement.as_ref().map_or(0, placement)
        }
        ControlResponse::NodeReports(reports) => reports.iter().map(node_report).sum(),
        ControlResponse::Shards(map) => shard_map(map),
        ControlResponse::ShardEras(eras) => eras.iter().map(|era| ITEM + shard_map(&era.map)).sum(),
        ControlResponse::Resize(status) => status.as_ref().map_or(0, |status| {
            let problem = status.problem.as_ref().map_or(0, String::len);
            2 * ITEM + status.sources.len() * ITEM + problem
        }),
    }
}

fn node_report(report: &aspen_core::NodeReport) -> usize {
    let peers = report.disconnected_peers.len() + report.relayed_peers.len();
    2 * MESSAGE + (peers + report.groups.len()) * ITEM
}

fn placement(status: &aspen_core::PlacementStatus) -> usize {
    let parts = [&status.done, &status.under_way, &status.blocked];
    parts.into_iter().flatten().map(|line| ITEM + line.len()).sum()
}

fn shard_map(map: &aspen_core::ShardMap) -> usize {
    ITEM + map.shards.iter().map(|shard| ITEM + shard.replicas.len() * ITEM).sum::<usize>()
}

fn group(metrics: &aspen_core::GroupMetrics) -> usize {
    let members = metrics.voters.len() + metrics.learners.len() + metrics.replication.len();
    MESSAGE + members * ITEM
}

#[cfg(test)]
#[allow(clippy::unwrap_used, clippy::panic)]
mod tests {
    use aspen_core::{
        Cursor, GroupId, Key, Operation, ReadReply, ReadRequest, Revision, ScanPage, ScanRequest,
        SqlRequest, SqlRow, SqlValue, TransactionOutcome, Value, codec,
    };

    use super::*;

    fn key(len: usize) -> Key {
        Key::new(vec![b'k'; len]).unwrap()
    }

    fn entry() -> KeyValue {
        KeyValue {
            key: key(300),
            value: Value::new(vec![1; 5_000]).unwrap(),
            version: u64::MAX,
            create_revision: Revision::new(u64::MAX),
            mod_revision: Revision::new(u64::MAX),
            lease: None,
        }
    }

    #[test]
    fn bounds_are_above_the_encoded_length_and_near_it() {
        let group = GroupId::META;
        let mut scan = ScanRequest::new(KeyRange::prefix(vec![7; 200]));
        scan.cursor = Some(Cursor::new(Revision::new(u64::MAX), key(200)));
        let put = Operation::put(key(9), Value::new(vec![2; 900]).unwrap());
        let transaction = Transaction { success: vec![put; 50], ..Transaction::default() };
        let requests = [
            ClientRequest::Read {
                group,
                request: ReadRequest { keys: vec![key(100); 40], ..ReadRequest::one(key(1)) },
            },
            ClientRequest::Scan { group, request: scan },
            ClientRequest::Propose {
                group,
                session: None,
                command: Command::Transaction(transaction),
            },
            ClientRequest::Control(ControlRequest::Status),
            ClientRequest::Sql { group, request: SqlRequest::new("SELECT key ".repeat(400)) },
        ];
        for request in requests {
            let exact = codec::encode(&request).unwrap().len();
            let bound = request_bytes_max(&request);
            assert!(bound >= exact && bound <= 2 * exact + 4 * MESSAGE, "{bound} for {exact}");
        }
    }

    #[test]
    fn response_bounds_are_above_the_encoded_length() {
        let revision = Revision::new(u64::MAX);
        let entries = vec![entry(); 30];
        let results = vec![
            OperationResult::Scan { entries: entries.clone(), more: true },
            OperationResult::Get(Some(entry())),
            OperationResult::Put { version: u64::MAX, create_revision: revision },
        ];
        let outcome = TransactionOutcome { revision, succeeded: true, results };
        let page = ScanPage { revision, entries, count: u64::MAX, cursor: None };
        let row =
            SqlRow(vec![SqlValue::Text("x".repeat(700)), SqlValue::Blob(vec![7; 700].into())]);
        let columns = vec!["key".to_owned(), "value".to_owned()];
        let reply = SqlReply { revision, columns, rows: vec![row; 40], truncated: true };
        let responses = [
            ClientResponse::Sql(Ok(reply)),
            ClientResponse::Read(Ok(ReadReply { revision, values: vec![Some(entry()); 20] })),
            ClientResponse::Scan(Ok(page)),
            ClientResponse::Propose(Ok(Reply::Transaction(outcome))),
        ];
        for response in responses {
            let exact = codec::encode(&response).unwrap().len();
            let bound = response_bytes_max(&response);
            assert!(bound >= exact && bound <= 2 * exact, "{bound} for {exact}");
        }
    }
}
