//! The cluster behind a store: its current parts and its credentials.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use aspen_core::request::RequestError;
use aspen_core::request::credentials::{
    Credentials, GetCredentials, GetCredentialsRevision, RestoreCredentials,
};
use aspen_core::request::etcd::{CreateEtcdKeyspace, HasEtcdKeyspace};
use aspen_core::{
    ErrorKind, InvalidRequest, ReadError, Revision, WriteError, WriteFailure, runtime,
};
use aspen_sharding::ClusterAccess;
use async_trait::async_trait;
use parking_lot::Mutex;

use crate::{BackupError, StoreShards, warnings};

/// After this long, the reachable nodes decide: a backup must be possible without the meta group.
const QUORUM_WAIT: Duration = Duration::from_secs(4);

/// [`ClusterAccess`] without its type parameters.
#[async_trait]
pub(crate) trait Cluster: Send + Sync {
    async fn current_store(self: Arc<Self>) -> Result<StoreShards, BackupError>;
    async fn has_etcd(&self) -> Result<bool, BackupError>;
    async fn create_etcd(&self) -> Result<StoreShards, BackupError>;
    /// Returns `None` if the ticket or the nodes' version does not allow reading them.
    async fn credentials(&self, is_stale: bool) -> Result<Option<Arc<Credentials>>, BackupError>;
    /// Returns whether the credentials were last read without a quorum.
    fn lacked_quorum(&self) -> bool;
    async fn restore_credentials(&self, credentials: Credentials) -> Result<(), BackupError>;
}

struct Connected<C> {
    access: C,
    /// The credentials that were last read, with the revision of their last change.
    known: Mutex<(Option<Revision>, Option<Arc<Credentials>>)>,
    lacked_quorum: AtomicBool,
}

impl StoreShards {
    /// Returns everything that a cluster stores: its shards, etcd keyspace and credentials. A
    /// restore creates the keyspace if it needs one, and a continuous backup follows resizes.
    ///
    /// # Errors
    /// If the cluster cannot be reached.
    pub async fn of_cluster(client: &impl ClusterAccess) -> Result<Self, BackupError> {
        let (known, lacked_quorum) = Default::default();
        Arc::new(Connected { access: client.clone(), known, lacked_quorum }).current_store().await
    }
}

impl<C: ClusterAccess> Connected<C> {
    async fn credentials_revision(&self, is_stale: bool) -> Result<Revision, RequestError> {
        let request = GetCredentialsRevision { is_stale };
        if let Ok(Ok(revision)) = runtime::timeout(QUORUM_WAIT, self.access.send(&request)).await {
            self.lacked_quorum.store(false, Ordering::Relaxed);
            return Ok(revision);
        }
        let revision = self.access.send(&GetCredentialsRevision { is_stale: true }).await?;
        warnings::log(warnings::STALE_CREDENTIALS);
        self.lacked_quorum.store(true, Ordering::Relaxed);
        Ok(revision)
    }
}

#[async_trait]
impl<C: ClusterAccess> Cluster for Connected<C> {
    async fn current_store(self: Arc<Self>) -> Result<StoreShards, BackupError> {
        let shards = StoreShards::new(self.access.current_shards().await?);
        let store = shards.with_etcd(self.has_etcd().await?.then(|| self.access.etcd_group()));
        Ok(StoreShards { cluster: Some(self), ..store })
    }

    async fn has_etcd(&self) -> Result<bool, BackupError> {
        self.access.send(&HasEtcdKeyspace).await.map_err(read_failed)
    }

    async fn create_etcd(&self) -> Result<StoreShards, BackupError> {
        self.access.send(&CreateEtcdKeyspace).await.map_err(write_failed)?;
        Ok(StoreShards::single(self.access.etcd_group()))
    }

    async fn credentials(&self, is_stale: bool) -> Result<Option<Arc<Credentials>>, BackupError> {
        let at_least = self.credentials_revision(is_stale).await.map_err(read_failed)?;
        let (known_at, known) = self.known.lock().clone();
        if Some(at_least) <= known_at {
            return Ok(known);
        }
        let credentials = match self.access.send(&GetCredentials { at_least }).await {
            Err(error) if error.kind() == ErrorKind::Denied => None,
            credentials => Some(Arc::new(credentials.map_err(read_failed)?)),
        };
        *self.known.lock() = (Some(at_least), credentials.clone());
        Ok(credentials)
    }

    fn lacked_quorum(&self) -> bool {
        self.lacked_quorum.load(Ordering::Relaxed)
    }

    async fn restore_credentials(&self, credentials: Credentials) -> Result<(), BackupError> {
        self.access.send(&RestoreCredentials { credentials }).await.map_err(write_failed)
    }
}

fn read_failed(error: RequestError) -> BackupError {
    let message = error.message().to_owned();
    match error.kind() {
        ErrorKind::Denied => ReadError::Denied(message).into(),
        ErrorKind::Invalid => InvalidRequest::new(message).into(),
        ErrorKind::Bug => BackupError::Bug(message),
        _ => ReadError::Unavailable(message).into(),
    }
}

fn write_failed(error: RequestError) -> BackupError {
    if !error.may_have_happened() {
        return read_failed(error);
    }
    WriteError::maybe_applied(WriteFailure::Unavailable(error.message().to_owned())).into()
}
