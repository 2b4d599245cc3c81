//! The restore of credentials, which never leaves keys less protected than they were.

use std::sync::Arc;
use std::time::Duration;

use aspen_core::InvalidRequest;
use aspen_core::request::credentials::Credentials;
use aspen_core::runtime::{self, Instant};

use super::Selection;
use crate::cluster::Cluster;
use crate::{BackupError, StoreShards};

/// A gateway checks a request's permissions and then waits for a closed keyspace. This outlasts
/// that wait, so that no request admitted under the earlier rules sees a restored key.
const ADMITTED_REQUESTS_END_AFTER: Duration = Duration::from_secs(8);

const UNKNOWN_PROTECTION: &str = "the backup has no credentials, and its etcd keys may have needed \
    a password, so nothing was restored; enable etcd's authentication first, or run `aspen \
    restore --allow-unprotected-etcd` if they needed none";

/// The credentials that belong to the restored parts of a backup.
pub(super) struct Protection {
    cluster: Option<Arc<dyn Cluster>>,
    credentials: Credentials,
    pub(super) notice: Option<&'static str>,
}

impl Protection {
    /// Checks that the store can protect the keys, and changes nothing.
    pub(super) async fn prepare(
        store: &StoreShards,
        saved: Option<&Credentials>,
        restores_etcd: bool,
        is_whole: bool,
    ) -> Result<Self, BackupError> {
        let mut credentials = saved.cloned().unwrap_or_default();
        let was_protected = restores_etcd && credentials.protects_etcd();
        if !is_whole || !restores_etcd {
            credentials.etcd_auth.clear();
        }
        if !is_whole || store.selection == Selection::Etcd {
            credentials.tickets.clear();
        }
        let Some(cluster) = store.cluster.clone() else {
            if was_protected {
                let detail = "the backup has etcd users; restore it with `StoreShards::of_cluster`";
                return Err(InvalidRequest::new(detail).into());
            }
            return Ok(Self { cluster: None, credentials, notice: None });
        };
        let mut notice = None;
        if restores_etcd {
            let own = cluster.credentials(false).await?;
            let is_protected = own.as_deref().is_some_and(Credentials::protects_etcd);
            if was_protected && !is_whole && !is_protected {
                let detail = "these keys needed a password, so nothing was restored; enable etcd's \
                              authentication first, or restore the whole keyspace";
                return Err(InvalidRequest::new(detail).into());
            }
            if saved.is_none() && !is_protected && !store.allows_unprotected_etcd {
                return Err(InvalidRequest::new(UNKNOWN_PROTECTION).into());
            }
            notice = describe(saved.map(|_| &credentials), own.as_deref());
        }
        if credentials == Credentials::default() {
            return Ok(Self { cluster: None, credentials, notice });
        }
        // An older leader or an unfinished upgrade must refuse before anything is closed.
        cluster.restore_credentials(Credentials::default()).await?;
        Ok(Self { cluster: Some(cluster), credentials, notice })
    }

    /// Installs the credentials in a closed store. Returns the earliest time to open it.
    pub(super) async fn install(&self) -> Result<Option<Instant>, BackupError> {
        let Some(cluster) = &self.cluster else { return Ok(None) };
        cluster.restore_credentials(self.credentials.clone()).await?;
        Ok(self.credentials.protects_etcd().then(|| runtime::now() + ADMITTED_REQUESTS_END_AFTER))
    }

    pub(super) fn report(&self) {
        self.notice.inspect(|notice| tracing::warn!("{notice}"));
    }
}

fn describe(saved: Option<&Credentials>, own: Option<&Credentials>) -> Option<&'static str> {
    let is_protected = own.is_some_and(Credentials::protects_etcd);
    match (saved, own) {
        _ if is_protected && !saved.is_some_and(Credentials::protects_etcd) => {
            Some("this cluster keeps its own etcd users and roles, and authentication stays on")
        }
        (Some(saved), Some(own)) => {
            let (saved, own) = (&saved.etcd_auth, &own.etcd_auth);
            (!saved.is_empty() && !own.is_empty() && saved != own)
                .then_some("the backup's etcd users and roles have replaced those of this cluster")
        }
        _ => None,
    }
}
