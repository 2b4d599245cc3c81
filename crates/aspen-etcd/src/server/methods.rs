//! The table of calls, with their gRPC names and JSON paths.

use std::sync::Arc;

use bytes::Bytes;
use futures_util::future::BoxFuture;
use futures_util::stream::{StreamExt, TryStreamExt};

use super::format::Format;
use crate::Messages;
use crate::auth::Principal;
use crate::auth::needs::{self, Need};
use crate::error::{Code, Error, Result};
use crate::proto::{
    ChangePasswordRequest, ProclaimRequest, ResignRequest, UnlockRequest, UserAddRequest,
};

type Call<T> = fn(Arc<Principal>, Format, Bytes) -> BoxFuture<'static, Result<T>>;

pub(super) enum Handler {
    Unary(Call<Bytes>),
    ServerStream(Call<Messages<Bytes>>),
    BidiStream(fn(Arc<Principal>, Format, Messages<Bytes>) -> Messages<Bytes>),
}

pub(super) struct Method {
    pub(super) service: &'static str,
    pub(super) name: &'static str,
    /// The path after `/v3/`; empty if there is none.
    json_path: &'static str,
    pub(super) handler: Handler,
}

/// Every call names its method of the gateway, and the function that says what it needs.
macro_rules! handler {
    (unary($method:ident, $needs:expr $(, $check:ident)?)) => {
        Handler::Unary(|principal, format, request| Box::pin(async move {
            $(format.$check(&request)?;)?
            let (request, _) = admit(&principal, format.decode(request)?, $needs).await?;
            Ok(format.encode(&principal.gateway.clone().$method(request).await?))
        }))
    };
    // A method of the principal, which checks more than the request shows.
    (checked($method:ident, $needs:expr)) => {
        Handler::Unary(|principal, format, request| Box::pin(async move {
            let (request, _) = admit(&principal, format.decode(request)?, $needs).await?;
            Ok(format.encode(&principal.$method(request).await?))
        }))
    };
    (stream($method:ident, $needs:expr)) => {
        Handler::ServerStream(|principal, format, request| Box::pin(async move {
            let (request, needs) = admit(&principal, format.decode(request)?, $needs).await?;
            let responses = principal.gateway.clone().$method(request).await?;
            Ok(responses.and_then(move |response| {
                let (principal, needs) = (principal.clone(), needs.clone());
                async move { principal.authorize(&needs).await.map(|()| format.encode(&response)) }
            }).boxed())
        }))
    };
    // The method checks each message.
    (bidi($method:ident)) => {
        Handler::BidiStream(|principal, format, requests| {
            let requests = requests.map(move |request| format.decode(request?)).boxed();
            let responses = principal.gateway.clone().$method(Some(principal), requests);
            responses.map_ok(move |response| format.encode(&response)).boxed()
        })
    };
    (refuse($error:expr)) => {
        Handler::Unary(|_, _, _| Box::pin(async { Err($error) }))
    };
}

async fn admit<R>(
    principal: &Principal,
    request: R,
    needs: fn(&R) -> Vec<Need>,
) -> Result<(R, Vec<Need>)> {
    let needs = needs(&request);
    principal.authorize(&needs).await.map(|()| (request, needs))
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

pub(super) static METHODS: &[Method] = methods! {
    "etcdserverpb.KV" {
        Range "kv/range" => unary(range, needs::range),
        Put "kv/put" => unary(put, needs::put),
        Txn "kv/txn" => unary(txn, needs::txn, check_txn_size),
        DeleteRange "kv/deleterange" => unary(delete_range, needs::delete),
        Compact "kv/compaction" => unary(compact, needs::root),
        RangeStream "" => stream(range_stream, needs::range),
    }
    "etcdserverpb.Watch" {
        Watch "watch" => bidi(watch_as),
    }
    "etcdserverpb.Lease" {
        LeaseGrant "lease/grant" => unary(lease_grant, needs::any_user),
        LeaseRevoke "lease/revoke" => checked(lease_revoke, needs::write_lease),
        LeaseKeepAlive "lease/keepalive" => bidi(keep_alive_as),
        LeaseTimeToLive "lease/timetolive" => checked(lease_time_to_live, needs::time_to_live),
        LeaseLeases "lease/leases" => checked(lease_leases, needs::any_user),
    }
    "etcdserverpb.Cluster" {
        MemberList "cluster/member/list" => unary(member_list, needs::members),
        MemberAdd "cluster/member/add" => refuse(use_instead("aspen-node --join")),
        MemberRemove "cluster/member/remove" => refuse(use_instead("aspen cluster remove-node")),
        MemberUpdate "cluster/member/update" => refuse(use_instead("aspen cluster")),
        MemberPromote "cluster/member/promote" => refuse(use_instead("aspen cluster")),
    }
    "etcdserverpb.Maintenance" {
        Alarm "maintenance/alarm" => unary(alarm, needs::alarm),
        Status "maintenance/status" => unary(status, needs::members),
        Defragment "maintenance/defragment" => unary(defragment, needs::inspect),
        Hash "maintenance/hash" => unary(hash, needs::inspect),
        HashKV "maintenance/hashkv" => unary(hash, needs::inspect),
        MoveLeader "maintenance/transfer-leadership" => unary(move_leader, needs::admin),
        Snapshot "maintenance/snapshot" => stream(snapshot, needs::inspect),
        Downgrade "maintenance/downgrade" => refuse(use_instead("aspen cluster upgrade")),
    }
    "etcdserverpb.Auth" {
        Authenticate "auth/authenticate" => unary(authenticate, needs::public),
        AuthStatus "auth/status" => unary(auth_status, needs::root),
        AuthEnable "auth/enable" => checked(auth_enable, needs::admin),
        AuthDisable "auth/disable" => checked(auth_disable, needs::admin),
        UserAdd "auth/user/add" => checked(user_add, |it: &UserAddRequest| needs::admin(&it.name)),
        UserGet "auth/user/get" => unary(user_get, needs::same_user),
        UserList "auth/user/list" => unary(user_list, needs::root),
        UserDelete "auth/user/delete" => checked(user_delete, needs::admin),
        UserChangePassword "auth/user/changepw"
            => checked(user_change_password, |it: &ChangePasswordRequest| needs::admin(&it.name)),
        UserGrantRole "auth/user/grant" => checked(user_grant_role, needs::admin),
        UserRevokeRole "auth/user/revoke" => checked(user_revoke_role, needs::admin),
        RoleAdd "auth/role/add" => checked(role_add, needs::admin),
        RoleGet "auth/role/get" => unary(role_get, needs::own_role),
        RoleList "auth/role/list" => unary(role_list, needs::root),
        RoleDelete "auth/role/delete" => checked(role_delete, needs::admin),
        RoleGrantPermission "auth/role/grant" => checked(role_grant_permission, needs::admin),
        RoleRevokePermission "auth/role/revoke" => checked(role_revoke_permission, needs::admin),
    }
    "v3lockpb.Lock" {
        Lock "lock/lock" => checked(lock, needs::campaign),
        Unlock "lock/unlock" => unary(unlock, |it: &UnlockRequest| needs::write_key(&it.key)),
    }
    "v3electionpb.Election" {
        Campaign "election/campaign" => checked(campaign, needs::campaign),
        Proclaim "election/proclaim"
            => unary(proclaim, |it: &ProclaimRequest| needs::lead(&it.leader)),
        Leader "election/leader" => unary(leader, needs::observe),
        Observe "election/observe" => stream(observe, needs::observe),
        Resign "election/resign" => unary(resign, |it: &ResignRequest| needs::lead(&it.leader)),
    }
    "grpc.health.v1.Health" {
        Check "" => unary(health_check, needs::public),
    }
};

impl Method {
    /// Returns whether a call may stay open for as long as its client likes.
    pub(super) fn is_lasting(&self) -> bool {
        !matches!(self.handler, Handler::Unary(_)) || matches!(self.name, "Lock" | "Campaign")
    }

    /// Returns whether a call may never end by itself.
    pub(super) fn is_endless(&self) -> bool {
        self.is_lasting() && !matches!(self.name, "RangeStream" | "Snapshot")
    }

    /// Returns whether a call goes on while its connection has too many unread responses.
    pub(super) fn is_urgent(&self) -> bool {
        self.name == "LeaseKeepAlive"
    }
}

fn use_instead(command: &str) -> Error {
    Error::new(Code::Unimplemented, format!("Aspen does not support this call; use `{command}`"))
}

pub(super) fn by_grpc_path(path: &str) -> Option<&'static Method> {
    let (service, name) = path.strip_prefix('/')?.split_once('/')?;
    METHODS.iter().find(|method| method.name == name && method.service == service)
}

pub(super) fn by_json_path(path: &str) -> Option<&'static Method> {
    let path = ["/v3/", "/v3beta/"].into_iter().find_map(|prefix| path.strip_prefix(prefix))?;
    let path = path.strip_prefix("kv/").filter(|rest| rest.starts_with("lease/")).unwrap_or(path);
    METHODS.iter().find(|method| method.json_path == path && !path.is_empty())
}
