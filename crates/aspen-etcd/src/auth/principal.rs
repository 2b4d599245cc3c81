//! The sender of a call, and the one check of its permissions.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::sync::atomic::Ordering::Relaxed;

use aspen_core::access::KeySet;

use super::Policy;
use super::needs::{self, Need};
use super::store::{Account, ROOT};
use crate::error::{Result, require};
use crate::proto::{
    self, CampaignRequest, CampaignResponse, Empty, HeaderOnly, LeaseLeasesResponse, LeaseRef,
    LeaseTimeToLiveRequest, LeaseTimeToLiveResponse, LockResponse, PermissionType, ResignRequest,
};
use crate::{Code, Error, Gateway};

const LOGGED_KEY_BYTES: usize = 48;

pub(crate) struct Principal {
    pub(crate) gateway: Arc<Gateway>,
    pub(crate) method: &'static str,
    pub(crate) token: Option<String>,
    /// The name in the client's certificate.
    pub(crate) common_name: Option<Arc<str>>,
    /// Whether nothing but authentication protects the listener.
    pub(crate) is_exposed: bool,
    /// Once set, the token does not expire while this call lasts.
    pub(crate) was_accepted: AtomicBool,
}

impl Principal {
    pub(crate) async fn authorize(&self, needs: &[Need]) -> Result<()> {
        if matches!(needs, [Need::Public]) {
            return Ok(());
        }
        let policy = self.gateway.policy(matches!(needs, [Need::Local, ..])).await?;
        self.check(&policy, needs).await.inspect_err(|error| {
            let key = needs.iter().find_map(|need| match need {
                Need::Keys(_, range) => {
                    Some(range.start.slice(..range.start.len().min(LOGGED_KEY_BYTES)))
                }
                _ => None,
            });
            let key = key.map(|key| format!(" \"{}\"", key.escape_ascii())).unwrap_or_default();
            self.gateway.audit(
                self.account(&policy).ok(),
                &format!("{}{key}", self.method),
                Some(error),
            );
        })?;
        if let [Need::Admin(subject)] = needs {
            let what = format!("{} {subject}", self.method);
            self.gateway.audit(self.account(&policy).ok(), &what, None);
        }
        Ok(())
    }

    /// Fails if the listener serves nobody, so that a stream without messages is refused too.
    pub(crate) async fn check_listener(&self) -> Result<()> {
        if self.is_exposed && !self.gateway.policy(true).await?.is_enabled() {
            self.authorize(&[]).await?;
        }
        Ok(())
    }

    fn account<'a>(&self, policy: &'a Policy) -> Result<&'a Account> {
        let Some(token) = &self.token else {
            let name = self.common_name.as_deref().ok_or(Error::EMPTY_USER)?;
            return policy.accounts.get(name).ok_or(Error::PERMISSION_DENIED);
        };
        let token = policy.verify(token).ok_or(Error::INVALID_TOKEN)?;
        let is_valid = self.gateway.auth.logins.renew(&token, self.gateway.options.token_ttl);
        require(self.was_accepted.fetch_or(is_valid, Relaxed) || is_valid, Error::INVALID_TOKEN)?;
        Ok(token.account)
    }

    /// Returns the caller's account, or `None` if it may do everything.
    pub(super) fn restricted<'a>(&self, policy: &'a Policy) -> Result<Option<&'a Account>> {
        match policy.store.enabled {
            true => Ok(Some(self.account(policy)?).filter(|account| !account.user.has_role(ROOT))),
            false if self.is_exposed => Err(Error::new(
                Code::PermissionDenied,
                "this URL is available only while authentication is enabled; enable it through a \
                 loopback URL, or set `etcd_allow_unauthenticated`",
            )),
            false => Ok(None),
        }
    }

    async fn check(&self, policy: &Policy, needs: &[Need]) -> Result<()> {
        if matches!(needs, [Need::Identified] | [Need::Local, Need::Identified])
            && self.token.is_none()
            && self.common_name.is_some()
        {
            return Ok(());
        }
        let Some(account) = self.restricted(policy)? else { return Ok(()) };
        let mut leases = BTreeSet::new();
        let is_met = |need: &Need| match need {
            Need::Public | Need::Root | Need::Admin(_) => false,
            Need::Local | Need::Identified => true,
            Need::User(name) => account.user.name == *name,
            Need::Role(role) => account.user.has_role(role),
            Need::Keys(kind, range) => account.keys(&policy.store, *kind).covers(range),
            Need::Lease(kind, lease) => {
                leases.insert((*kind, *lease));
                true
            }
        };
        require(needs.iter().all(is_met), Error::PERMISSION_DENIED)?;
        if !leases.is_empty() {
            Box::pin(self.gateway.read_state(false)).await?;
        }
        for (kind, lease) in leases {
            let attached = self.gateway.backend.leased(proto::lease(lease)).await?;
            let allowed = account.keys(&policy.store, kind);
            require(
                attached.iter().all(|it| allowed.contains(it.as_bytes())),
                Error::PERMISSION_DENIED,
            )?;
        }
        Ok(())
    }

    /// Checks again after the wait, which may be long.
    pub(crate) async fn campaign(&self, request: CampaignRequest) -> Result<CampaignResponse> {
        let needs = needs::campaign(&CampaignRequest { lease: 0, ..request.clone() });
        let won = self.gateway.clone().campaign(request).await?;
        let Err(denial) = self.authorize(&needs).await else { return Ok(won) };
        self.gateway.resign(ResignRequest { leader: won.leader }).await.and(Err(denial))
    }

    pub(crate) async fn lock(&self, request: CampaignRequest) -> Result<LockResponse> {
        let won = self.campaign(CampaignRequest { value: Default::default(), ..request }).await?;
        Ok(LockResponse { header: won.header, key: won.leader.unwrap_or_default().key })
    }

    /// The replicas check the keys again, because some may be attached in the meantime.
    pub(crate) async fn lease_revoke(&self, request: LeaseRef) -> Result<HeaderOnly> {
        let policy = self.gateway.policy(false).await?;
        let writable = |it: &Account| KeySet::clone(it.keys(&policy.store, PermissionType::WRITE));
        self.gateway.revoke_within(request, self.restricted(&policy)?.map(writable)).await
    }

    /// Checks the keys of the response too, for the same reason.
    pub(crate) async fn lease_time_to_live(
        &self,
        request: LeaseTimeToLiveRequest,
    ) -> Result<LeaseTimeToLiveResponse> {
        let response = self.gateway.lease_time_to_live(request).await?;
        let needs: Vec<_> = response.keys.iter().flat_map(needs::read_key).collect();
        self.authorize(&needs).await.map(|()| response)
    }

    pub(crate) async fn lease_leases(&self, request: Empty) -> Result<LeaseLeasesResponse> {
        let response = self.gateway.lease_leases(request).await?;
        let needs: Vec<_> = response.leases.iter().flat_map(needs::read_lease).collect();
        self.authorize(&needs).await.map(|()| response)
    }
}

impl Gateway {
    /// Only the names of existing users are logged: any other might be a mistyped password.
    pub(super) fn audit(&self, account: Option<&Account>, what: &str, denial: Option<&Error>) {
        let who = account.map_or("etcd client".into(), |it| format!("etcd user {}", it.user.name));
        self.backend.audit(&who, what, denial);
    }
}
