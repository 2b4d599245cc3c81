//! The table of calls, with their gRPC names and JSON paths.

use std::sync::Arc;

use bytes::Bytes;
use futures_util::future::BoxFuture;
use futures_util::stream::{StreamExt, TryStreamExt};

use super::format::Format;
use crate::error::{Code, Error, Result};
use crate::{Gateway, Messages};

type Call<T> = fn(Arc<Gateway>, Format, Bytes) -> BoxFuture<'static, Result<T>>;

pub(super) enum Handler {
    Unary(Call<Bytes>),
    ServerStream(Call<Messages<Bytes>>),
    BidiStream(fn(Arc<Gateway>, Format, Messages<Bytes>) -> Messages<Bytes>),
}

pub(super) struct Method {
    pub(super) service: &'static str,
    pub(super) name: &'static str,
    /// The path after `/v3/`; empty if there is none.
    json_path: &'static str,
    pub(super) handler: Handler,
}

macro_rules! handler {
    (unary($method:ident $(, $check:ident)?)) => {
        Handler::Unary(|gateway, format, request| Box::pin(async move {
            $(format.$check(&request)?;)?
            Ok(format.encode(&gateway.$method(format.decode(request)?).await?))
        }))
    };
    (stream($method:ident)) => {
        Handler::ServerStream(|gateway, format, request| Box::pin(async move {
            let responses = gateway.$method(format.decode(request)?).await?;
            Ok(responses.map_ok(move |response| format.encode(&response)).boxed())
        }))
    };
    (bidi($method:ident)) => {
        Handler::BidiStream(|gateway, format, requests| {
            let requests = requests.map(move |request| format.decode(request?)).boxed();
            gateway.$method(requests).map_ok(move |response| format.encode(&response)).boxed()
        })
    };
    (refuse($error:expr)) => { Handler::Unary(|_, _, _| Box::pin(async { Err($error) })) };
}

macro_rules! methods {
    ($($service:literal { $($name:ident $json_path:literal => $kind:ident $arguments:tt,)+ })+) => {
        &[$($(Method {
            service: $service,
            name: stringify!($name),
            json_path: $json_path,
            handler: handler!($kind $arguments),
        },)+)+]
    };
}

static METHODS: &[Method] = methods! {
    "etcdserverpb.KV" {
        Range "kv/range" => unary(range),
        Put "kv/put" => unary(put),
        Txn "kv/txn" => unary(txn, check_txn_size),
        DeleteRange "kv/deleterange" => unary(delete_range),
        Compact "kv/compaction" => unary(compact),
        RangeStream "" => stream(range_stream),
    }
    "etcdserverpb.Watch" {
        Watch "watch" => bidi(watch),
    }
    "etcdserverpb.Lease" {
        LeaseGrant "lease/grant" => unary(lease_grant),
        LeaseRevoke "lease/revoke" => unary(lease_revoke),
        LeaseKeepAlive "lease/keepalive" => bidi(lease_keep_alive),
        LeaseTimeToLive "lease/timetolive" => unary(lease_time_to_live),
        LeaseLeases "lease/leases" => unary(lease_leases),
    }
    "etcdserverpb.Cluster" {
        MemberList "cluster/member/list" => unary(member_list),
        MemberAdd "cluster/member/add" => refuse(use_instead("aspen-node --join")),
        MemberRemove "cluster/member/remove" => refuse(use_instead("aspen cluster remove-node")),
        MemberUpdate "cluster/member/update" => refuse(use_instead("aspen cluster")),
        MemberPromote "cluster/member/promote" => refuse(use_instead("aspen cluster")),
    }
    "etcdserverpb.Maintenance" {
        Alarm "maintenance/alarm" => unary(alarm),
        Status "maintenance/status" => unary(status),
        Defragment "maintenance/defragment" => unary(defragment),
        Hash "maintenance/hash" => unary(hash),
        HashKV "maintenance/hashkv" => unary(hash),
        MoveLeader "maintenance/transfer-leadership" => unary(move_leader),
        Snapshot "maintenance/snapshot" => refuse(use_instead("aspen backup")),
        Downgrade "maintenance/downgrade" => refuse(use_instead("aspen cluster upgrade")),
    }
    "etcdserverpb.Auth" {
        AuthStatus "auth/status" => unary(auth_status),
        AuthDisable "auth/disable" => unary(auth_status),
        Authenticate "auth/authenticate" => refuse(Error::AUTH_NOT_ENABLED),
    }
    "v3lockpb.Lock" {
        Lock "lock/lock" => unary(lock),
        Unlock "lock/unlock" => unary(unlock),
    }
    "v3electionpb.Election" {
        Campaign "election/campaign" => unary(campaign),
        Proclaim "election/proclaim" => unary(proclaim),
        Leader "election/leader" => unary(leader),
        Observe "election/observe" => stream(observe),
        Resign "election/resign" => unary(resign),
    }
    "grpc.health.v1.Health" {
        Check "" => unary(health_check),
    }
};

impl Method {
    /// Returns whether a call may stay open for as long as its client likes.
    pub(super) fn is_lasting(&self) -> bool {
        !matches!(self.handler, Handler::Unary(_)) || matches!(self.name, "Lock" | "Campaign")
    }
}

fn use_instead(command: &str) -> Error {
    Error::new(Code::Unimplemented, format!("Aspen does not support this call; use `{command}`"))
}

/// The calls for users and roles all get the answer of `Authenticate`.
fn other_auth_call() -> Option<&'static Method> {
    METHODS.iter().find(|method| method.name == "Authenticate")
}

pub(super) fn by_grpc_path(path: &str) -> Option<&'static Method> {
    let (service, name) = path.strip_prefix('/')?.split_once('/')?;
    let found = METHODS.iter().find(|method| method.name == name && method.service == service);
    found.or_else(|| other_auth_call().filter(|method| method.service == service))
}

pub(super) fn by_json_path(path: &str) -> Option<&'static Method> {
    let path = ["/v3/", "/v3beta/"].into_iter().find_map(|prefix| path.strip_prefix(prefix))?;
    let path = path.strip_prefix("kv/").filter(|rest| rest.starts_with("lease/")).unwrap_or(path);
    let found = METHODS.iter().find(|method| method.json_path == path && !path.is_empty());
    found.or_else(|| other_auth_call().filter(|_| path.starts_with("auth/")))
}
