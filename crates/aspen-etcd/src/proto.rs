//! etcd's messages. Their names, field numbers and types are the protocol's.
#![allow(missing_docs)]

#[macro_use]
mod declare;
mod json;

use aspen_core::{LeaseId, Revision};
use bytes::Bytes;

pub use json::{Json, from_json, to_json};
pub use prost::Message;

enums! {
    SortOrder { NONE = 0, ASCEND = 1, DESCEND = 2 }
    SortTarget { KEY = 0, VERSION = 1, CREATE = 2, MOD = 3, VALUE = 4 }
    CompareResult { EQUAL = 0, GREATER = 1, LESS = 2, NOT_EQUAL = 3 }
    CompareTarget { VERSION = 0, CREATE = 1, MOD = 2, VALUE = 3, LEASE = 4 }
    EventType { PUT = 0, DELETE = 1 }
    FilterType { NOPUT = 0, NODELETE = 1 }
    AlarmAction { GET = 0, ACTIVATE = 1, DEACTIVATE = 2 }
    AlarmType { NONE = 0, NOSPACE = 1, CORRUPT = 2 }
    PermissionType { READ = 0, WRITE = 1, READWRITE = 2 }
    ServingStatus { UNKNOWN = 0, SERVING = 1, NOT_SERVING = 2 }
}

// KV. `Empty` and `HeaderOnly` stand for every message without further fields.
messages! {
    Empty {}
    HeaderOnly { 1 header: ResponseHeader }
    ResponseHeader {
        1 cluster_id: uint64, 2 member_id: uint64, 3 revision: int64, 4 raft_term: uint64,
    }
    KeyValue {
        1 key: bytes, 2 create_revision: int64, 3 mod_revision: int64, 4 version: int64,
        5 value: bytes, 6 lease: int64,
    }
    RangeRequest {
        1 key: bytes, 2 range_end: bytes, 3 limit: int64, 4 revision: int64,
        5 sort_order: (enum SortOrder), 6 sort_target: (enum SortTarget),
        7 serializable: bool, 8 keys_only: bool, 9 count_only: bool,
        10 min_mod_revision: int64, 11 max_mod_revision: int64,
        12 min_create_revision: int64, 13 max_create_revision: int64,
    }
    RangeResponse { 1 header: ResponseHeader, 2 kvs: [KeyValue], 3 more: bool, 4 count: int64 }
    RangeStreamResponse { 1 range_response: RangeResponse }
    PutRequest {
        1 key: bytes, 2 value: bytes, 3 lease: int64, 4 prev_kv: bool,
        5 ignore_value: bool, 6 ignore_lease: bool,
    }
    PutResponse { 1 header: ResponseHeader, 2 prev_kv: KeyValue }
    DeleteRangeRequest { 1 key: bytes, 2 range_end: bytes, 3 prev_kv: bool }
    DeleteRangeResponse { 1 header: ResponseHeader, 2 deleted: int64, 3 prev_kvs: [KeyValue] }
    Compare {
        1 result: (enum CompareResult), 2 target: (enum CompareTarget), 3 key: bytes,
        4 version: int64, 5 create_revision: int64, 6 mod_revision: int64, 7 value: bytes,
        8 lease: int64, 64 range_end: bytes,
    }
    RequestOp {
        1 request_range: (box RangeRequest), 2 request_put: (box PutRequest),
        3 request_delete_range: (box DeleteRangeRequest), 4 request_txn: (box TxnRequest),
    }
    ResponseOp {
        1 response_range: RangeResponse, 2 response_put: PutResponse,
        3 response_delete_range: DeleteRangeResponse, 4 response_txn: TxnResponse,
    }
    TxnRequest { 1 compare: [Compare], 2 success: [RequestOp], 3 failure: [RequestOp] }
    TxnResponse { 1 header: ResponseHeader, 2 succeeded: bool, 3 responses: [ResponseOp] }
    CompactionRequest { 1 revision: int64, 2 physical: bool }
}

// Watch and Lease.
messages! {
    WatchRequest {
        1 create_request: WatchCreateRequest, 2 cancel_request: WatchCancelRequest,
        3 progress_request: Empty,
    }
    WatchCreateRequest {
        1 key: bytes, 2 range_end: bytes, 3 start_revision: int64, 4 progress_notify: bool,
        5 filters: [enum FilterType], 6 prev_kv: bool, 7 watch_id: int64, 8 fragment: bool,
    }
    WatchCancelRequest { 1 watch_id: int64 }
    WatchResponse {
        1 header: ResponseHeader, 2 watch_id: int64, 3 created: bool, 4 canceled: bool,
        5 compact_revision: int64, 6 cancel_reason: string, 7 fragment: bool, 11 events: [Event],
    }
    Event { 1 kind as "type": (enum EventType), 2 kv: KeyValue, 3 prev_kv: KeyValue }
    LeaseRef { 1 id as "ID": int64 }
    LeaseGrantRequest { 1 ttl as "TTL": int64, 2 id as "ID": int64 }
    LeaseResponse { 1 header: ResponseHeader, 2 id as "ID": int64, 3 ttl as "TTL": int64 }
    LeaseTimeToLiveRequest { 1 id as "ID": int64, 2 keys: bool }
    LeaseTimeToLiveResponse {
        1 header: ResponseHeader, 2 id as "ID": int64, 3 ttl as "TTL": int64,
        4 granted_ttl as "grantedTTL": int64, 5 keys: [bytes],
    }
    LeaseLeasesResponse { 1 header: ResponseHeader, 2 leases: [LeaseRef] }
}

// Cluster, Maintenance and health.
messages! {
    Member {
        1 id as "ID": uint64, 2 name: string, 3 peer_urls as "peerURLs": [string],
        4 client_urls as "clientURLs": [string], 5 is_learner as "isLearner": bool,
    }
    MemberListRequest { 1 linearizable: bool }
    MemberListResponse { 1 header: ResponseHeader, 2 members: [Member] }
    StatusResponse {
        1 header: ResponseHeader, 2 version: string, 3 db_size as "dbSize": int64,
        4 leader: uint64, 5 raft_index as "raftIndex": uint64, 6 raft_term as "raftTerm": uint64,
        7 raft_applied_index as "raftAppliedIndex": uint64, 8 errors: [string],
        9 db_size_in_use as "dbSizeInUse": int64, 10 is_learner as "isLearner": bool,
        12 db_size_quota as "dbSizeQuota": int64,
    }
    AlarmRequest {
        1 action: (enum AlarmAction), 2 member_id as "memberID": uint64, 3 alarm: (enum AlarmType),
    }
    AlarmMember { 1 member_id as "memberID": uint64, 2 alarm: (enum AlarmType) }
    AlarmResponse { 1 header: ResponseHeader, 2 alarms: [AlarmMember] }
    HashRequest { 1 revision: int64 }
    HashResponse {
        1 header: ResponseHeader, 2 hash: uint32, 3 compact_revision: int64, 4 hash_revision: int64,
    }
    MoveLeaderRequest { 1 target_id as "targetID": uint64 }
    SnapshotResponse {
        1 header: ResponseHeader, 2 remaining_bytes: uint64, 3 blob: bytes, 4 version: string,
    }
    StoredLease { 1 id: int64, 2 ttl: int64 }
    HealthCheckResponse { 1 status: (enum ServingStatus) }
}

// Lock and Election. A lock request is a campaign without a value.
messages! {
    CampaignRequest { 1 name: bytes, 2 lease: int64, 3 value: bytes }
    LockResponse { 1 header: ResponseHeader, 2 key: bytes }
    UnlockRequest { 1 key: bytes }
    LeaderKey { 1 name: bytes, 2 key: bytes, 3 rev: int64, 4 lease: int64 }
    CampaignResponse { 1 header: ResponseHeader, 2 leader: LeaderKey }
    ProclaimRequest { 1 leader: LeaderKey, 2 value: bytes }
    ResignRequest { 1 leader: LeaderKey }
    LeaderRequest { 1 name: bytes }
    LeaderResponse { 1 header: ResponseHeader, 2 kv: KeyValue }
}

// Auth. `User` and `Role` are the rows of etcd's snapshots, and `AuthStore` is Aspen's own.
messages! {
    AuthStore {
        1 revision: uint64, 2 enabled: bool, 3 users: [User], 4 roles: [Role],
        5 disabled_at: uint64,
    }
    User { 1 name: string, 2 password: bytes, 3 roles: [string], 4 options: UserAddOptions }
    UserAddOptions { 1 no_password: bool }
    Role { 1 name: string, 2 permissions: [Permission] }
    Permission { 1 kind as "permType": (enum PermissionType), 2 key: bytes, 3 range_end: bytes }
    AuthStatusResponse {
        1 header: ResponseHeader, 2 enabled: bool, 3 auth_revision as "authRevision": uint64,
    }
    AuthenticateRequest { 1 name: string, 2 password: string }
    AuthenticateResponse { 1 header: ResponseHeader, 2 token: string }
    NameRef { 1 name: string }
    RoleRef { 1 role: string }
    UserAddRequest {
        1 name: string, 2 password: string, 3 options: UserAddOptions,
        4 hashed as "hashedPassword": string,
    }
    ChangePasswordRequest {
        1 name: string, 2 password: string, 3 hashed as "hashedPassword": string,
    }
    GrantRoleRequest { 1 user: string, 2 role: string }
    RevokeRoleRequest { 1 name: string, 2 role: string }
    GrantPermissionRequest { 1 name: string, 2 perm: Permission }
    RevokePermissionRequest { 1 role: string, 2 key: bytes, 3 range_end: bytes }
    UsersResponse { 1 header: ResponseHeader, 2 users: [string] }
    RolesResponse { 1 header: ResponseHeader, 2 roles: [string] }
    RoleGetResponse { 1 header: ResponseHeader, 2 perm: [Permission] }
}

macro_rules! operations {
    ($($field:ident: $request:ty),+) => {$(
        impl From<$request> for RequestOp {
            fn from(request: $request) -> Self {
                Self { $field: Some(Box::new(request)), ..Self::default() }
            }
        }
    )+};
}

operations! {
    request_range: RangeRequest, request_put: PutRequest,
    request_delete_range: DeleteRangeRequest, request_txn: TxnRequest
}

impl From<aspen_core::KeyValue> for KeyValue {
    fn from(entry: aspen_core::KeyValue) -> Self {
        Self {
            key: entry.key.into_bytes(),
            create_revision: signed(entry.create_revision),
            mod_revision: signed(entry.mod_revision),
            version: entry.version.cast_signed(),
            value: entry.value.into_bytes(),
            lease: entry.lease.map_or(0, |lease| lease.get().cast_signed()),
        }
    }
}

impl TryFrom<KeyValue> for aspen_core::KeyValue {
    type Error = aspen_core::InvalidRequest;

    fn try_from(entry: KeyValue) -> Result<Self, Self::Error> {
        Ok(Self {
            key: aspen_core::Key::new(entry.key)?,
            value: aspen_core::Value::stored(entry.value)?,
            version: entry.version.cast_unsigned(),
            create_revision: revision(entry.create_revision).unwrap_or_default(),
            mod_revision: revision(entry.mod_revision).unwrap_or_default(),
            lease: (entry.lease != 0).then(|| lease(entry.lease)),
        })
    }
}

pub(crate) fn signed(revision: Revision) -> i64 {
    revision.get().cast_signed()
}

/// etcd treats a revision below 1 as none.
pub(crate) fn revision(number: i64) -> Option<Revision> {
    (number > 0).then(|| Revision::new(number.cast_unsigned()))
}

/// A negative id becomes that of a private lease, of which the keyspace has none.
pub(crate) fn lease(id: i64) -> LeaseId {
    LeaseId::new(id.cast_unsigned())
}
