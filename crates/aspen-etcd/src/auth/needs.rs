//! The permissions that each call needs. The table of methods names one of these for every call.

use aspen_core::KeyRange;
use aspen_core::etcd::Keys;
use bytes::Bytes;

use crate::concurrency::candidate_keys;
use crate::kv::is_serializable;
use crate::proto::{
    AlarmAction, AlarmRequest, CampaignRequest, DeleteRangeRequest, LeaderKey, LeaderRequest,
    LeaseRef, LeaseTimeToLiveRequest, NameRef, PermissionType, PutRequest, RangeRequest, RequestOp,
    RoleRef, TxnRequest,
};

const READ: i32 = PermissionType::READ;
const WRITE: i32 = PermissionType::WRITE;

/// A user with the root role meets every need. Without needs, any user may make the call.
#[derive(Clone)]
pub(crate) enum Need {
    /// Not even a user is needed.
    Public,
    /// Comes first if the call is also served without a leader.
    Local,
    /// Any user, or a certificate whose name is not a user. Health checks often have one.
    Identified,
    Root,
    /// Like `Root`, and the call is logged with this subject.
    Admin(String),
    User(String),
    Role(String),
    /// A permission on all keys of a range.
    Keys(i32, KeyRange),
    /// A permission on all keys of a lease.
    Lease(i32, i64),
}

fn keys(kind: i32, key: &Bytes, range_end: &Bytes) -> Need {
    Need::Keys(kind, Keys::new(key, range_end).to_range())
}

fn write(key: &Bytes, range_end: &Bytes, reads: bool, lease: i64) -> Vec<Need> {
    let read = reads.then(|| keys(READ, key, range_end));
    let lease = (lease != 0).then_some(Need::Lease(WRITE, lease));
    [keys(WRITE, key, range_end)].into_iter().chain(read).chain(lease).collect()
}

pub(crate) fn public<R>(_: &R) -> Vec<Need> {
    vec![Need::Public]
}

pub(crate) fn any_user<R>(_: &R) -> Vec<Need> {
    Vec::new()
}

pub(crate) fn root<R>(_: &R) -> Vec<Need> {
    vec![Need::Root]
}

/// The subject must not contain a password.
pub(crate) fn admin(subject: &impl std::fmt::Debug) -> Vec<Need> {
    vec![Need::Admin(format!("{subject:?}"))]
}

pub(crate) fn range(request: &RangeRequest) -> Vec<Need> {
    let local = request.serializable.then_some(Need::Local);
    local.into_iter().chain([keys(READ, &request.key, &request.range_end)]).collect()
}

pub(crate) fn inspect<R>(_: &R) -> Vec<Need> {
    vec![Need::Local, Need::Root]
}

pub(crate) fn members<R>(_: &R) -> Vec<Need> {
    vec![Need::Local, Need::Identified]
}

pub(crate) fn put(request: &PutRequest) -> Vec<Need> {
    write(&request.key, &Bytes::new(), request.prev_kv, request.lease)
}

pub(crate) fn delete(request: &DeleteRangeRequest) -> Vec<Need> {
    write(&request.key, &request.range_end, request.prev_kv, 0)
}

pub(crate) fn txn(request @ TxnRequest { compare, success, failure }: &TxnRequest) -> Vec<Need> {
    let mut needs: Vec<_> = compare.iter().map(|it| keys(READ, &it.key, &it.range_end)).collect();
    for operation in success.iter().chain(failure) {
        let RequestOp { request_range, request_put, request_delete_range, request_txn } = operation;
        needs.extend(request_range.iter().flat_map(|it| range(it)));
        needs.extend(request_put.iter().flat_map(|it| put(it)));
        needs.extend(request_delete_range.iter().flat_map(|it| delete(it)));
        needs.extend(request_txn.iter().flat_map(|it| txn(it)));
    }
    needs.retain(|need| !matches!(need, Need::Local));
    is_serializable(request).then_some(Need::Local).into_iter().chain(needs).collect()
}

pub(crate) fn watch(range: &KeyRange) -> Vec<Need> {
    vec![Need::Local, Need::Keys(READ, range.clone())]
}

pub(crate) fn write_lease(request: &LeaseRef) -> Vec<Need> {
    vec![Need::Lease(WRITE, request.id)]
}

pub(crate) fn read_lease(request: &LeaseRef) -> Vec<Need> {
    vec![Need::Lease(READ, request.id)]
}

pub(crate) fn read_key(key: &Bytes) -> Vec<Need> {
    vec![keys(READ, key, &Bytes::new())]
}

pub(crate) fn write_key(key: &Bytes) -> Vec<Need> {
    write(key, &Bytes::new(), false, 0)
}

pub(crate) fn time_to_live(request: &LeaseTimeToLiveRequest) -> Vec<Need> {
    Vec::from_iter(request.keys.then_some(Need::Lease(READ, request.id)))
}

pub(crate) fn alarm(request: &AlarmRequest) -> Vec<Need> {
    if request.action == AlarmAction::GET { vec![Need::Identified] } else { admin(request) }
}

pub(crate) fn same_user(request: &NameRef) -> Vec<Need> {
    vec![Need::User(request.name.clone())]
}

pub(crate) fn own_role(request: &RoleRef) -> Vec<Need> {
    vec![Need::Role(request.role.clone())]
}

pub(crate) fn campaign(request: &CampaignRequest) -> Vec<Need> {
    let KeyRange { start, end } = candidate_keys(&request.name);
    write(&start, &end.unwrap_or_default(), true, request.lease)
}

pub(crate) fn observe(request: &LeaderRequest) -> Vec<Need> {
    vec![Need::Keys(READ, candidate_keys(&request.name))]
}

pub(crate) fn lead(leader: &Option<LeaderKey>) -> Vec<Need> {
    leader.iter().flat_map(|it| write(&it.key, &Bytes::new(), true, it.lease)).collect()
}
