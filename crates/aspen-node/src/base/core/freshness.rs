//! A registry that is recent enough for access decisions.
//!
//! A node that is cut off cannot learn of revocations. It therefore trusts its copy only for a
//! while after a quorum has confirmed it. Confirmations run only while somebody needs them.

use std::sync::Arc;
use std::time::Duration;

use aspen_core::ReadError;
use aspen_core::runtime::{self, BootInstant};
use parking_lot::Mutex;
use tokio::sync::Notify;

use super::Core;
use crate::base::registry::Registry;

/// Long enough to outlast a failover of the meta group.
pub(crate) const TRUSTED_FOR: Duration = Duration::from_secs(10);
/// A registry that was confirmed this recently has every change that `propagate_registry` has
/// waited for.
pub(crate) const CURRENT_FOR: Duration = Duration::from_millis(1_500);
const CONFIRM_AFTER: Duration = Duration::from_millis(500);
const CONFIRM_TIMEOUT: Duration = Duration::from_secs(1);
pub(crate) const RETRY_INTERVAL: Duration = Duration::from_millis(100);

#[derive(Default)]
pub(crate) struct Freshness {
    /// When the last successful confirmation began.
    confirmed: Mutex<Option<BootInstant>>,
    wanted: Notify,
    advanced: Notify,
    /// Lets all requests that notice a change share one load.
    loading: tokio::sync::Mutex<()>,
}

impl Freshness {
    fn is_within(&self, age: Duration) -> bool {
        self.confirmed.lock().is_some_and(|at| at.elapsed() < age)
    }
}

impl Core {
    /// Returns the registry, unless it may lack a change that is older than `age`.
    pub(crate) async fn trusted_registry(&self, age: Duration) -> Result<Arc<Registry>, ReadError> {
        let freshness = &self.registry.freshness;
        if !freshness.is_within(CONFIRM_AFTER) {
            freshness.wanted.notify_one();
            let trusted = runtime::wait_until(&freshness.advanced, || freshness.is_within(age));
            Box::pin(runtime::timeout(CONFIRM_TIMEOUT, trusted)).await.map_err(|_| {
                let detail = "this node cannot check access rights, because it has no contact with \
                              a majority of the nodes";
                ReadError::Unavailable(detail.to_owned())
            })?;
        }
        Ok(self.applied_registry().await)
    }

    /// Like [`Core::current_registry`], but cheap enough for every request.
    pub(crate) async fn applied_registry(&self) -> Arc<Registry> {
        let registry = self.registry();
        if self.meta.read().0.state().revision() <= registry.revision {
            return registry;
        }
        let _loading = self.registry.freshness.loading.lock().await;
        Box::pin(self.current_registry()).await
    }

    /// Returns a registry that has every change from before the call.
    pub(crate) async fn confirmed_registry(&self) -> Result<Arc<Registry>, ReadError> {
        let began = BootInstant::now();
        let revision = self.meta().read_revision_without_leader().await?;
        let registry = self.applied_registry().await;
        if registry.revision < revision {
            return Err(ReadError::Unavailable("the registry cannot be read".to_owned()));
        }
        let mut confirmed = self.registry.freshness.confirmed.lock();
        *confirmed = (*confirmed).max(Some(began));
        self.registry.freshness.advanced.notify_waiters();
        Ok(registry)
    }
}

pub(crate) async fn confirm_on_demand(core: Arc<Core>) {
    loop {
        core.registry.freshness.wanted.notified().await;
        while !core.registry.freshness.is_within(CONFIRM_AFTER)
            && core.confirmed_registry().await.is_err()
        {
            runtime::sleep(RETRY_INTERVAL).await;
        }
    }
}
