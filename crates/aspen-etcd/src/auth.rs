//! The Auth service.
//!
//! Users and roles are one value in the cluster's registry. A gateway changes it with a
//! compare-and-swap, and checks requests against its own copy.
#![cfg_attr(
    any(madsim, not(feature = "server")),
    allow(dead_code, reason = "only the listener has callers")
)]

mod login;
pub(crate) mod needs;
mod principal;
mod store;

use std::collections::BTreeMap;
use std::sync::Arc;

use aspen_core::runtime;
use bytes::Bytes;
use parking_lot::RwLock;
use prost::Message;

use self::login::Logins;
use self::store::Account;
use crate::error::{Result, require};
use crate::gateway::{RETRY_INTERVAL, in_time};
use crate::proto::{
    AuthStatusResponse, AuthStore, ChangePasswordRequest, Empty, GrantPermissionRequest,
    GrantRoleRequest, HeaderOnly, NameRef, RevokePermissionRequest, RevokeRoleRequest,
    RoleGetResponse, RoleRef, RolesResponse, User, UserAddRequest, UsersResponse,
};
use crate::{AuthAge, Error, Gateway, StoredAuth};
pub(crate) use principal::Principal;

#[derive(Default)]
pub(crate) struct Auth {
    /// With the registry's revision at which it was last seen to be current.
    policy: RwLock<Option<(aspen_core::Revision, Arc<Policy>)>>,
    logins: Logins,
    /// Keeps this gateway's changes from conflicting with each other.
    changing: tokio::sync::Mutex<()>,
}

/// The stored users and roles, prepared for checks.
pub(crate) struct Policy {
    encoded: Bytes,
    pub(crate) store: AuthStore,
    token_key: [u8; 32],
    accounts: BTreeMap<String, Account>,
}

impl Policy {
    pub(crate) fn is_enabled(&self) -> bool {
        self.store.enabled
    }

    fn new(StoredAuth { encoded, token_key, .. }: StoredAuth) -> Result<Self> {
        let mut store = AuthStore::decode(encoded.clone()).map_err(|_| Error::CORRUPT)?;
        store.revision = store.revision.max(1);
        let token_key = token_key.unwrap_or_else(runtime::random_bytes);
        Ok(Self { encoded, accounts: store.accounts(), store, token_key })
    }
}

impl Gateway {
    /// Returns a policy with every acknowledged change. Only a call that `is_local` makes do with
    /// an older one while there is no leader, since the replica is then just as old.
    pub(crate) async fn policy(&self, is_local: bool) -> Result<Arc<Policy>> {
        let known = self.auth.policy.read().clone();
        let fetching = async {
            loop {
                let age = match known.as_ref().filter(|_| is_local && !self.backend.has_leader()) {
                    Some((_, policy)) if policy.store.enabled => AuthAge::Recent,
                    Some(_) => AuthAge::Any,
                    None => AuthAge::Current,
                };
                match (self.backend.auth(age).await, age) {
                    (Err(_), AuthAge::Current) => runtime::sleep(RETRY_INTERVAL).await,
                    (stored, _) => return stored,
                }
            }
        };
        let stored = in_time(fetching).await?;
        if let Some((_, policy)) = known.filter(|(seen, _)| *seen >= stored.revision) {
            return Ok(policy);
        }
        let (mut known, revision) = (self.auth.policy.write(), stored.revision);
        let policy = match &*known {
            Some((seen, policy)) if *seen >= revision => return Ok(policy.clone()),
            Some((_, policy)) if policy.encoded == stored.encoded => policy.clone(),
            _ => Arc::new(Policy::new(stored)?),
        };
        Ok(known.insert((revision, policy)).1.clone())
    }

    /// Reports whether authentication is enabled.
    pub async fn auth_status(&self, _: Empty) -> Result<AuthStatusResponse> {
        let AuthStore { enabled, revision, .. } = self.policy(false).await?.store;
        Ok(AuthStatusResponse { header: self.current_header(), enabled, auth_revision: revision })
    }

    /// Returns a user's roles.
    pub(crate) async fn user_get(&self, NameRef { name }: NameRef) -> Result<RolesResponse> {
        let policy = self.policy(false).await?;
        let roles = policy.accounts.get(&name).ok_or(Error::USER_NOT_FOUND)?.user.roles.clone();
        Ok(RolesResponse { header: self.current_header(), roles })
    }

    /// Lists the users.
    pub(crate) async fn user_list(&self, _: Empty) -> Result<UsersResponse> {
        let users = self.policy(false).await?.accounts.keys().cloned().collect();
        Ok(UsersResponse { header: self.current_header(), users })
    }

    /// Returns a role's permissions.
    pub(crate) async fn role_get(&self, RoleRef { role }: RoleRef) -> Result<RoleGetResponse> {
        let store = &self.policy(false).await?.store;
        let perm = store.roles[store.find_role(&role)?].permissions.clone();
        Ok(RoleGetResponse { header: self.current_header(), perm })
    }

    /// Lists the roles.
    pub(crate) async fn role_list(&self, _: Empty) -> Result<RolesResponse> {
        let roles =
            self.policy(false).await?.store.roles.iter().map(|it| it.name.clone()).collect();
        Ok(RolesResponse { header: self.current_header(), roles })
    }
}

impl Principal {
    async fn change_auth(
        &self,
        change: &(dyn Fn(&mut AuthStore) -> Result<()> + Sync),
    ) -> Result<HeaderOnly> {
        self.gateway.local_state().await?;
        let changing = async {
            let _turn = self.gateway.auth.changing.lock().await;
            loop {
                self.gateway.refresh_cluster().await?;
                let old = self.gateway.policy(false).await?;
                // The caller may have lost its role since the call arrived.
                require(self.restricted(&old)?.is_none(), Error::PERMISSION_DENIED)?;
                let mut new = old.store.clone();
                change(&mut new)?;
                if new == old.store
                    || self
                        .gateway
                        .backend
                        .swap_auth(old.encoded.clone(), new.encode_to_vec().into())
                        .await?
                {
                    return Ok::<_, Error>(());
                }
            }
        };
        in_time(changing).await.map(|()| HeaderOnly { header: self.gateway.current_header() })
    }

    /// Adds a user without roles.
    pub(crate) async fn user_add(&self, request: UserAddRequest) -> Result<HeaderOnly> {
        let UserAddRequest { name, password, options, hashed } = request;
        let password = self.gateway.auth.logins.hash(password, hashed).await?;
        let user = User { name, password, roles: Vec::new(), options };
        self.change_auth(&|store| store.add_user(user.clone())).await
    }

    /// Changes a password, which ends the user's tokens. An empty password prevents logins.
    pub(crate) async fn user_change_password(
        &self,
        request: ChangePasswordRequest,
    ) -> Result<HeaderOnly> {
        let hash = match request.password.is_empty() && request.hashed.is_empty() {
            true => Bytes::new(),
            false => self.gateway.auth.logins.hash(request.password, request.hashed).await?,
        };
        self.change_auth(&|store| store.set_password(&request.name, hash.clone())).await
    }
}

macro_rules! changes {
    ($($name:ident($request:ty): $doc:literal;)+) => {
        impl Principal {$(
            #[doc = $doc]
            pub(crate) async fn $name(&self, request: $request) -> Result<HeaderOnly> {
                self.change_auth(&|store| store.$name(&request)).await
            }
        )+}
    };
}

changes! {
    auth_enable(Empty): "Enables authentication.";
    auth_disable(Empty): "Disables authentication, and ends all tokens.";
    user_delete(NameRef): "Deletes a user.";
    user_grant_role(GrantRoleRequest): "Gives a user a role.";
    user_revoke_role(RevokeRoleRequest): "Takes a role from a user.";
    role_add(NameRef): "Adds a role without permissions.";
    role_delete(RoleRef): "Deletes a role, and takes it from its users.";
    role_grant_permission(GrantPermissionRequest): "Sets a role's permission on a range.";
    role_revoke_permission(RevokePermissionRequest): "Removes a role's permission on a range.";
}
