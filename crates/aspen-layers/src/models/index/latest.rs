//! A snapshot of a collection that is taken by its first read.

use std::sync::Arc;

use aspen_core::{GatherRequest, KeyRange};
use aspen_txn::{Database, Snapshot, TransactionError};
use tokio::sync::OnceCell;

/// The state of a collection at the first read through it; see [`Collection::latest`].
///
/// [`Collection::latest`]: super::Collection::latest
#[derive(Clone)]
pub struct LatestState {
    database: Database,
    range: KeyRange,
    snapshot: Arc<OnceCell<Result<Snapshot, TransactionError>>>,
}

impl LatestState {
    pub(super) fn new(database: Database, range: KeyRange) -> Self {
        Self { database, range, snapshot: Arc::default() }
    }

    pub(super) async fn snapshot(&self) -> Result<&Snapshot, TransactionError> {
        let taking = || Box::pin(self.database.snapshot_of(&self.range));
        self.snapshot.get_or_init(taking).await.as_ref().map_err(Clone::clone)
    }

    pub(super) async fn gather(&self, request: GatherRequest) -> Result<(), TransactionError> {
        let mut unsent = Some(request);
        if unsent.as_ref().is_some_and(|request| request.within == self.range) {
            let taking = async || match unsent.take() {
                Some(request) => self.database.snapshot_gathering(request).await,
                None => Err(TransactionError::Finished),
            };
            self.snapshot.get_or_init(taking).await;
        }
        let snapshot = self.snapshot().await?;
        match unsent {
            Some(request) => snapshot.gather(request).await,
            None => Ok(()),
        }
    }
}
