//! etcd's rules for changing users and roles. Both lists are sorted by name.

use std::collections::BTreeMap;
use std::sync::OnceLock;

use aspen_core::InvalidRequest;
use aspen_core::access::KeySet;
use aspen_core::etcd::Keys;
use bytes::Bytes;

use crate::Error;
use crate::error::{Result, require};
use crate::proto::{
    AuthStore, Empty, GrantPermissionRequest, GrantRoleRequest, NameRef, Permission,
    PermissionType, RevokePermissionRequest, RevokeRoleRequest, Role, RoleRef, User,
};

/// The name of the superuser, and of the role that may do everything.
pub(super) const ROOT: &str = "root";

/// A token contains the user's name, and must fit into a header.
const USER_NAME_BYTES_MAX: usize = 1_024;

pub(super) struct Account {
    pub(super) user: User,
    /// The readable and the writable keys, merged when they are first needed.
    keys: [OnceLock<KeySet>; 2],
}

impl Account {
    /// Returns the keys with a permission, which is either `READ` or `WRITE`.
    pub(super) fn keys(&self, store: &AuthStore, kind: i32) -> &KeySet {
        self.keys[usize::from(kind == PermissionType::WRITE)].get_or_init(|| {
            let roles = self.user.roles.iter().flat_map(|name| store.find_role(name));
            let all = roles.flat_map(|role| &store.roles[role].permissions);
            let granted = all.filter(|it| it.kind == kind || it.kind == PermissionType::READWRITE);
            granted.map(|it| Keys::new(&it.key, &it.range_end).to_range()).collect()
        })
    }
}

impl User {
    pub(super) fn has_role(&self, role: &str) -> bool {
        self.roles.iter().any(|own| own == role)
    }
}

impl AuthStore {
    pub(super) fn accounts(&self) -> BTreeMap<String, Account> {
        let account = |user: &User| Account { user: user.clone(), keys: Default::default() };
        self.users.iter().map(|user| (user.name.clone(), account(user))).collect()
    }

    fn find_user(&self, name: &str) -> Result<usize> {
        self.users.binary_search_by_key(&name, |it| &it.name).map_err(|_| Error::USER_NOT_FOUND)
    }

    pub(super) fn find_role(&self, name: &str) -> Result<usize> {
        self.roles.binary_search_by_key(&name, |it| &it.name).map_err(|_| Error::ROLE_NOT_FOUND)
    }

    fn changed(&mut self) -> Result<()> {
        self.revision = self.revision.saturating_add(1);
        Ok(())
    }

    fn protect_root(&self, is_affected: bool) -> Result<()> {
        require(!(self.enabled && is_affected), Error::INVALID_AUTH_CHANGE)
    }

    pub(super) fn auth_enable(&mut self, _: &Empty) -> Result<()> {
        let root = self.find_user(ROOT).map_err(|_| Error::NO_ROOT_USER)?;
        require(self.users[root].has_role(ROOT), Error::NO_ROOT_ROLE)?;
        self.enabled = true;
        Ok(())
    }

    pub(super) fn auth_disable(&mut self, _: &Empty) -> Result<()> {
        if !std::mem::take(&mut self.enabled) {
            return Ok(());
        }
        self.disabled_at = self.revision;
        self.changed()
    }

    pub(super) fn add_user(&mut self, user: User) -> Result<()> {
        require(!user.name.is_empty(), Error::EMPTY_USER)?;
        InvalidRequest::check_limit("USER_NAME_BYTES_MAX", USER_NAME_BYTES_MAX, user.name.len())?;
        require(self.find_user(&user.name).is_err(), Error::USER_EXISTS)?;
        self.users.insert(self.users.partition_point(|it| it.name < user.name), user);
        self.changed()
    }

    pub(super) fn set_password(&mut self, name: &str, hash: Bytes) -> Result<()> {
        let user = self.find_user(name)?;
        self.users[user].password = hash;
        self.changed()
    }

    pub(super) fn user_delete(&mut self, NameRef { name }: &NameRef) -> Result<()> {
        self.protect_root(name == ROOT)?;
        self.users.remove(self.find_user(name)?);
        self.changed()
    }

    pub(super) fn user_grant_role(
        &mut self,
        GrantRoleRequest { user, role }: &GrantRoleRequest,
    ) -> Result<()> {
        let user = self.find_user(user)?;
        require(role == ROOT || self.find_role(role).is_ok(), Error::ROLE_NOT_FOUND)?;
        let Err(at) = self.users[user].roles.binary_search(role) else { return Ok(()) };
        self.users[user].roles.insert(at, role.clone());
        self.changed()
    }

    pub(super) fn user_revoke_role(
        &mut self,
        RevokeRoleRequest { name, role }: &RevokeRoleRequest,
    ) -> Result<()> {
        self.protect_root(name == ROOT && role == ROOT)?;
        let user = self.find_user(name)?;
        require(self.users[user].has_role(role), Error::ROLE_NOT_GRANTED)?;
        self.users[user].roles.retain(|own| own != role);
        self.changed()
    }

    pub(super) fn role_add(&mut self, NameRef { name }: &NameRef) -> Result<()> {
        require(!name.is_empty(), Error::EMPTY_ROLE)?;
        require(self.find_role(name).is_err(), Error::ROLE_EXISTS)?;
        let role = Role { name: name.clone(), permissions: Vec::new() };
        self.roles.insert(self.roles.partition_point(|it| it.name < *name), role);
        self.changed()
    }

    pub(super) fn role_delete(&mut self, RoleRef { role }: &RoleRef) -> Result<()> {
        self.protect_root(role == ROOT)?;
        self.roles.remove(self.find_role(role)?);
        self.users.iter_mut().for_each(|user| user.roles.retain(|own| own != role));
        self.changed()
    }

    pub(super) fn role_grant_permission(&mut self, request: &GrantPermissionRequest) -> Result<()> {
        let new = request.perm.clone().ok_or(Error::NO_PERMISSION_GIVEN)?;
        let is_range = matches!(new.range_end[..], [] | [0]) || new.key < new.range_end;
        require(is_range && !new.key.is_empty(), Error::INVALID_AUTH_CHANGE)?;
        let role = self.find_role(&request.name)?;
        let all = &mut self.roles[role].permissions;
        match all.iter_mut().find(|it| it.key == new.key && it.range_end == new.range_end) {
            Some(old) => *old = new,
            None => all.insert(all.partition_point(|it| it.key <= new.key), new),
        }
        self.changed()
    }

    pub(super) fn role_revoke_permission(
        &mut self,
        request: &RevokePermissionRequest,
    ) -> Result<()> {
        let role = self.find_role(&request.role)?;
        let is_it =
            |it: &mut Permission| it.key == request.key && it.range_end == request.range_end;
        let removed = self.roles[role].permissions.extract_if(.., is_it).count();
        require(removed > 0, Error::PERMISSION_NOT_GRANTED)?;
        self.changed()
    }
}
