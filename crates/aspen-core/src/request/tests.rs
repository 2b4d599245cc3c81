#![allow(clippy::unwrap_used, clippy::panic)]

use std::fmt::Debug;

use super::replication::{GetReplication, ReplicationStatus, SetReplication};
use super::upgrade::{
    BuildInfo, FinishUpgrade, GetBuildInfo, GetUpgradeStatus, MemberBuild, RequireCapabilities,
    UpgradeStatus,
};
use super::*;
use crate::capability::Capabilities;
use crate::{ErrorKind, NodeId, NotLeader};

/// Asserts the bytes of a request and of its response. A failure means that released clients and
/// nodes no longer understand this build.
fn pin<R>(request: &R, request_bytes: &[u8], response: &R::Response, response_bytes: &[u8])
where
    R: Request<Response: PartialEq + Debug> + PartialEq + Debug,
{
    assert_eq!(codec::encode(&EncodedRequest::new(request).unwrap()).unwrap(), request_bytes);
    let received: EncodedRequest = codec::decode(request_bytes).unwrap();
    assert_eq!((received.id(), &received.decode::<R>().unwrap()), (R::SPEC.id, request));
    let encoded = codec::encode(response).unwrap();
    assert_eq!(encoded, response_bytes);
    assert_eq!(&decode_response::<R>(ClientResponse::Encoded(Ok(encoded))).unwrap(), response);
}

#[test]
fn upgrade_requests_are_pinned() {
    let capabilities = Capabilities::from_iter(["c"]);
    let build = BuildInfo {
        version: "v".to_owned(),
        commit: Some("h".to_owned()),
        capabilities: capabilities.clone(),
    };
    pin(&GetBuildInfo, &[1, 0], &build, b"\x01v\x01\x01h\x01\x01c");
    let status = UpgradeStatus {
        enabled: Capabilities::default(),
        pending: capabilities.clone(),
        members: vec![MemberBuild { node: NodeId::new(7), is_online: true, build: None }],
        waiting_for: vec!["w".to_owned()],
        finishes_at_ms: Some(9),
        is_finishing: true,
    };
    pin(&GetUpgradeStatus, &[2, 0], &status, b"\x00\x01\x01c\x01\x07\x01\x00\x01\x01w\x01\x09\x01");
    pin(&FinishUpgrade, &[3, 0], &capabilities, b"\x01\x01c");
    let capabilities = ["a"].into_iter().collect();
    pin(&RequireCapabilities { capabilities }, &[4, 3, 1, 1, b'a'], &(), &[]);
}

#[test]
fn replication_requests_are_pinned() {
    pin(&SetReplication { factor: 3 }, &[5, 1, 3], &(), &[]);
    let problems = vec!["p".to_owned()];
    let status =
        ReplicationStatus { factor: 5, shards: 4, shards_done: 2, is_done: false, problems };
    pin(&GetReplication, &[6, 0], &status, b"\x05\x04\x02\x00\x01\x01p");
}

#[test]
fn backup_requests_are_pinned() {
    let group = GroupId::from_raw(1);
    pin(&super::backup::GetRestoringGroups, &[8, 0], &vec![group], &[1, 1]);
    let (leases, revision) = (vec![crate::LeaseId::new(5)], crate::Revision::new(6));
    let request = super::backup::GetGrantedTtls { group, leases, revision };
    pin(&request, &[9, 4, 1, 1, 5, 6], &vec![Some(7)], &[1, 1, 7]);
    let request = super::backup::GetAgedTtls { group, leases: request.leases };
    pin(&request, &[41, 3, 1, 1, 5], &vec![Some(7)], &[1, 1, 7]);
}

#[test]
fn commit_requests_are_pinned() {
    let (key, expected) = (crate::Key::try_from("k").unwrap(), crate::Revision::new(7));
    let reads = vec![crate::ReadConflict::Key { key, expected }];
    let request = commit::ValidateNow { group: GroupId::from_raw(1), reads };
    pin(&request, &[45, 6, 1, 1, 0, 1, b'k', 7], &Some(crate::Validation::Unchanged), &[1, 0]);
    let id = crate::TransactionId { begun_ms: 7, nonce: [9; 16] };
    let bytes = [&[48, 18, 1, 7][..], &id.nonce].concat();
    pin(&commit::RenewLocks { group: request.group, id }, &bytes, &(), &[]);
    let ends = vec![commit::TransactionEnd::Finish(id), commit::TransactionEnd::Forget(id)];
    let bytes = [&[52, 38, 1, 2, 0, 7][..], &id.nonce, &[1, 7], &id.nonce].concat();
    pin(&commit::EndTransactions { group: request.group, ends }, &bytes, &true, &[1]);
}

#[test]
fn the_request_to_gather_is_pinned() {
    use crate::{
        GatherReply, GatherRequest, GatherScan, Key, KeyRange, Pointer, Revision, Targets,
    };

    let (key, revision) = (Key::try_from("k").unwrap(), Revision::new(9));
    let pointers = [
        Pointer::InKey { after_bytes: 4, after_elements: 5 },
        Pointer::Value,
        Pointer::NestedInValue,
    ];
    let scans = pointers.map(|pointer| GatherScan {
        targets: Some(Targets { prefix: "p".into(), pointer, limit: 2 }),
        ..GatherScan::new(KeyRange::all(), 3)
    });
    let request =
        GatherRequest { within: KeyRange::all(), keys: vec![key.clone()], scans: scans.into() };
    let gather = gather::Gather { group: GroupId::from_raw(1), request, at: Some(revision) };
    let scan = [0, 0, 0, 3, 1, 1, b'p'];
    let bytes = [
        &[53, 38, 1, 0, 0, 1, 1, b'k', 3][..],
        &scan,
        &[0, 4, 5, 2],
        &scan,
        &[1, 2],
        &scan,
        &[2, 2, 1, 9],
    ];
    let reply = GatherReply { revision, found: Vec::new(), absent: vec![key], pages: Vec::new() };
    pin(&gather, &bytes.concat(), &reply, &[9, 0, 1, 1, b'k', 0]);
}

#[test]
fn snapshot_requests_are_pinned() {
    use super::snapshot::*;
    let (shard, ranges) = (crate::ShardId::new(2), vec![crate::KeyRange::all()]);
    pin(&GetReadableRanges, &[40, 0], &ranges, &[1, 0, 0]);
    let request = TakeSnapshot { group: GroupId::from_raw(1), shards: vec![shard], ranges };
    let revisions = Ok(vec![(shard, crate::Revision::new(9))]);
    pin(&request, &[39, 6, 1, 1, 2, 1, 0, 0], &revisions, &[0, 1, 2, 9]);
}

#[test]
fn integrity_requests_are_pinned() {
    use super::integrity::*;
    let (group, node) = (GroupId::from_raw(1), NodeId::new(2));
    let check = ReplicaCheck { node, verdict: Verdict::Differs, detail: "d".to_owned() };
    let result = Some(Verification { index: Some(crate::LogIndex::new(9)), replicas: vec![check] });
    let request = VerifyGroup { group, id: 7, pace: Pace::Background };
    pin(&request, &[10, 3, 1, 7, 1], &result, b"\x01\x01\x09\x01\x02\x03\x01d");
    let quarantined = vec![Quarantine { group, reason: "r".to_owned(), blocked_by: None }];
    let status =
        NodeIntegrity { node, quarantined, without_checksums: vec![group], disputed: Vec::new() };
    pin(&GetIntegrity, &[11, 0], &vec![status], b"\x01\x02\x01\x01\x01r\x00\x01\x01\x00");
}

#[test]
fn watch_requests_are_pinned() {
    let request = super::watch::QueuePolls { group: GroupId::from_raw(1), session: 7 };
    pin(&request, &[12, 2, 1, 7], &true, &[1]);
}

#[test]
fn etcd_requests_are_pinned() {
    use super::etcd::{CreateEtcdKeyspace, HasEtcdKeyspace, ProposeEtcd};

    pin(&HasEtcdKeyspace, &[13, 0], &true, &[1]);
    pin(&CreateEtcdKeyspace, &[14, 0], &(), &[]);
    let client = crate::ClientId::new([7; 16]);
    let session = crate::SessionStamp { client, sequence: 2, settled_below: 1 };
    let request = ProposeEtcd { session, command: crate::etcd::EtcdCommand::Txn(Vec::new()) };
    let bytes = [&[15, 20][..], &[7; 16], &[2, 1, 0, 0]].concat();
    pin(&request, &bytes, &Ok(crate::Reply::SessionOpen), &[0, 1]);
}

#[test]
fn errors_are_pinned_and_unknown_causes_decode() {
    let error = RequestError::not_enabled("m").maybe_applied();
    assert_eq!(codec::encode(&error).unwrap(), &b"\x05\x02\x01\x00\x01m"[..]);
    let later: RequestError = codec::decode(b"\x03\x63\x00\x00\x01m").unwrap();
    assert_eq!((later.kind(), later.to_string()), (ErrorKind::Invalid, "m".to_owned()));
    assert!(!later.is_unsupported() && !later.is_not_enabled());
}

#[test]
fn a_write_error_keeps_its_leader_and_its_uncertainty() {
    let hint = NotLeader { group: GroupId::META, leader: Some(NodeId::new(2)), address: None };
    let error = RequestError::from(crate::WriteError::maybe_applied(hint.clone()));
    assert_eq!((error.not_leader(), error.may_have_happened()), (Some(&hint), true));
}

#[test]
fn the_envelope_of_an_encoded_request_has_no_bytes_of_its_own() {
    let request = ClientRequest::from(EncodedRequest::new(&GetBuildInfo).unwrap());
    let error = codec::encode(&request).unwrap_err();
    assert!(error.to_string().contains("cannot be serialized"), "{error}");
    let error = codec::decode::<ClientRequest>(&[10, 1, 0]).unwrap_err();
    assert!(error.to_string().contains("variant"), "{error}");
}

#[test]
fn malformed_fields_name_the_request() {
    let received: EncodedRequest = codec::decode(&[5, 2, 3, 3]).unwrap();
    let error = received.decode::<SetReplication>().unwrap_err();
    assert_eq!(error.kind(), ErrorKind::Invalid);
    assert!(error.to_string().contains("set_replication"), "{error}");
}

#[test]
fn access_requests_are_pinned() {
    use super::access::*;
    use super::etcd::{GetEtcdAlarms, SwapEtcdAuth};

    let (id, name) = (crate::TicketId::new([7; 16]), || "n".to_owned());
    let terms = IssueTicket {
        id,
        ttl_ms: Some(9),
        bytes_per_s: 5.try_into().ok(),
        ..IssueTicket::new("n", crate::Rights::Write, ["p"])
    };
    let issue = [&[7; 16][..], &[1, b'n', 1, 1, 1, b'p', 1, 9, 0, 1, 5]].concat();
    pin(&terms, &[&[16, 27], &issue[..]].concat(), &name(), b"\x01n");
    pin(&ReissueTicket { name: name() }, &[17, 2, 1, b'n'], &name(), b"\x01n");
    pin(&RevokeTicket { name: name() }, &[18, 2, 1, b'n'], &(), &[]);
    let lease_owner = crate::access::LeaseOwner::new(3);
    let record =
        TicketRecord { terms, issued_ms: 2, expires_ms: Some(11), revoked_ms: None, lease_owner };
    let listed = [&[1], &issue[..], &[2, 1, 11, 0, 252, 3, 0, 0, 0x74]].concat();
    pin(&ListTickets, &[19, 0], &vec![record], &listed);
    let user = CookieUser { ticket: id, name: None, address: name(), connections: 5, last_ms: 6 };
    let report = CookieReport { primary: 3, secondary: Some(4), users: vec![user] };
    let reported = [&[1, 2, 3, 1, 4, 1][..], &[7; 16], &[0, 1, b'n', 5, 6]].concat();
    pin(&GetCookies, &[20, 0], &vec![(crate::NodeId::new(2), report)], &reported);
    pin(&GetEtcdAlarms, &[21, 0], &vec![(3, 1)], &[1, 3, 2]);
    let swap = SwapEtcdAuth { expected: "".into(), new: "n".into() };
    pin(&swap, &[22, 3, 0, 1, b'n'], &swap.new, b"\x01n");
}

#[test]
fn contention_requests_are_pinned() {
    use super::contention::{ContendedKey, EndClaim, GetContendedKeys, ProtectReads, TakeTurn};
    use crate::turn::{Claim, Footprint, Grant};
    use crate::{KeyRange, Operation, ReadConflict, Revision, Transaction, TransactionId};

    let (group, id) = (GroupId::from_raw(1), TransactionId { begun_ms: 2, nonce: [7; 16] });
    let part = Transaction {
        read_conflicts: vec![ReadConflict::Key {
            key: "k".try_into().unwrap(),
            expected: Revision::ZERO,
        }],
        success: vec![Operation::DeleteRange { range: KeyRange::all() }],
        ..Transaction::default()
    };
    let claim = Claim { id, footprint: Footprint::of([&part].into_iter()), hold_ms: 9 };
    let named = [&[1, 2][..], &[7; 16]].concat();
    let claimed = |id| [&[id, 28][..], &named, b"\x01\x01k\x00\x00\x01\x00\x00\x00\x09"].concat();
    let grant = Some(Grant { waits: 3, values: None });
    pin(&TakeTurn { group, claim: claim.clone() }, &claimed(23), &grant, &[1, 3, 0]);
    pin(&ProtectReads { group, claim }, &claimed(24), &(), &[]);
    pin(&EndClaim { group, id }, &[&[25, 18][..], &named].concat(), &(), &[]);
    let keys = vec![ContendedKey { key: "k".into(), conflicts: 4, waits: 5 }];
    pin(&GetContendedKeys { range: KeyRange::all() }, &[26, 2, 0, 0], &keys, b"\x01\x01k\x04\x05");
}

#[test]
fn health_requests_are_pinned() {
    use super::health::{Ailment, GetAilments, GetLeader};

    let (group, node) = (GroupId::from_raw(1), NodeId::new(2));
    pin(&GetLeader { group }, &[27, 1, 1], &Some((crate::Term::new(3), node)), &[1, 3, 2]);
    let ailments = vec![(node, vec![Ailment::new(Ailment::STARVED, true, "d".to_owned())])];
    pin(&GetAilments, &[28, 0], &ailments, b"\x01\x02\x01\x07starved\x01\x01d");
}

#[test]
fn credential_requests_and_the_backup_job_are_pinned() {
    use super::backup::{BackupJob, GetBackupJob};
    use super::credentials::{
        Credentials, GetCredentials, GetCredentialsRevision, RestoreCredentials,
    };

    let at_least = crate::Revision::new(7);
    let credentials = Credentials { etcd_auth: "a".into(), tickets: Vec::new() };
    pin(&GetCredentialsRevision { is_stale: true }, &[29, 1, 1], &at_least, &[7]);
    pin(&GetCredentials { at_least }, &[30, 1, 7], &credentials, b"\x01a\x00");
    pin(&RestoreCredentials { credentials }, &[31, 3, 1, b'a', 0], &(), &[]);
    let job = BackupJob {
        node: NodeId::new(2),
        destination: "d".to_owned(),
        restorable_ms: Some(3),
        overdue_ms: 4,
        problem: None,
    };
    pin(&GetBackupJob, &[32, 0], &Some(job), &[1, 2, 1, b'd', 1, 3, 4, 0]);
}

#[test]
fn growth_requests_are_pinned() {
    use super::growth::*;

    let mut node = crate::pacing::ClientLatencies { is_busy: true, ..Default::default() };
    node.kinds[1].record(std::time::Duration::from_micros(35), 4);
    let latencies = [(NodeId::new(2), node)].into();
    pin(&GetLatencies::Forwarded(None), &[33, 2, 2, 0], &latencies, &[1, 2, 1, 0, 1, 32, 4, 0]);
    let replicas = [(GroupId::from_raw(1), 2)].into();
    let space = NodeSpace { replicas, used_bytes: 3, room_bytes: Some(4) };
    pin(&GetSpace, &[34, 0], &space, &[1, 1, 2, 3, 1, 4]);
    let policy = GrowthPolicy { shard_bytes_max: 3, notice_ms: 4, ..GrowthPolicy::up_to(2) };
    pin(&SetGrowth { policy: Some(policy) }, &[35, 5, 1, 2, 3, 4, 0], &(), &[]);
    let plan = Some(GrowthPlan { shards: 5, reason: "r".into(), starts_in_ms: 6, obstacle: None });
    let status = Some(GrowthStatus { policy, plan });
    pin(&GetGrowth, &[36, 0], &status, &[1, 2, 3, 4, 0, 1, 5, 1, b'r', 6, 0]);
    pin(&super::etcd::DefragmentEtcd(crate::Revision::new(2)), &[37, 1, 2], &(), &[]);
}

#[test]
fn transfers_are_pinned() {
    use super::transfers::{GetTransfers, NodeTransfers, RepairProgress};

    let repair = RepairProgress { group: GroupId::META, received_bytes: 4, total_bytes: 5 };
    let node = NodeTransfers { node: NodeId::new(2), backup_bytes: Some(3), repair: Some(repair) };
    pin(&GetTransfers, &[38, 0], &vec![node], &[1, 2, 1, 3, 1, 0, 4, 5]);
}

#[test]
fn sql_statements_are_pinned() {
    use super::sql::{SqlPage, SqlPaging, SqlPosition, SqlStatement};
    use crate::{Revision, SqlReply, SqlRequest, SqlValue};

    let revision = Revision::new(4);
    let position = SqlPosition {
        revisions: vec![revision],
        offset: 5,
        checksum: Some(6),
        added_columns: vec![("t".into(), "c".into())],
        node: None,
    };
    let request = SqlRequest { rows_max: 2, timeout_ms: 3, ..SqlRequest::new("q") };
    let mut statement = SqlStatement::new(
        request,
        "n".into(),
        crate::SqlParameters::named([("p", SqlValue::Null)]),
    );
    statement.paging = SqlPaging::Streaming;
    let reply = SqlReply { revision, columns: vec![], rows: vec![], truncated: true };
    let page = SqlPage { reply, warnings: vec!["w".into()], next: Some(position) };
    pin(
        &statement,
        &[44, 15, 1, b'q', 2, 3, 0, 1, b'n', 1, 1, 1, b'p', 0, 0, 2, 0],
        &Ok(Some(page)),
        &[0, 1, 4, 0, 0, 1, 1, 1, b'w', 1, 1, 4, 5, 1, 6, 1, 1, b't', 1, b'c', 0],
    );
}

#[test]
fn the_time_request_is_pinned() {
    pin(&health::GetTime, &[49, 0], &7, &[7]);
}

#[test]
fn the_voting_request_is_pinned() {
    let request = replication::SetVoting { node: crate::NodeId::new(4), votes: true };
    pin(&request, &[51, 2, 4, 1], &(), &[]);
}
