//! The old shards, which others go on writing to.

use std::collections::BTreeMap;
use std::sync::Arc;

use aspen_core::{
    Consistency, Key, KeyRange, KeyValue, LoadEntry, Projection, Revision, SCAN_RESULTS_MAX,
    ScanOrder, ScanRequest, ShardId,
};
use bytes::Bytes;

use crate::lease_ttls::with_present_ttls;
use crate::loader::patience::patiently;
use crate::{BackupError, Progress, StoreShard, StoreShards};

/// Reads keys, each shard at one revision, with the TTLs of their leases.
pub(super) struct OldShards {
    pub(super) store: StoreShards,
    pub(super) progress: Arc<Progress>,
    at: BTreeMap<ShardId, Revision>,
}

impl OldShards {
    pub(super) fn new(
        store: &StoreShards,
        at: BTreeMap<ShardId, Revision>,
        progress: &Arc<Progress>,
    ) -> Self {
        let (store, progress) = (store.clone(), progress.clone());
        Self { store, progress, at }
    }

    /// The first keys of a range in a shard, and where the rest begins.
    pub(super) async fn page(
        &self,
        shard: ShardId,
        range: KeyRange,
        bytes_max: usize,
    ) -> Result<(Vec<LoadEntry>, Option<Bytes>), BackupError> {
        let request = ScanRequest { limit: SCAN_RESULTS_MAX, bytes_max, ..self.scan(shard, range) };
        let scan = || self.store.scan_shard(shard, request.clone());
        let Some(page) = patiently(&self.progress, scan).await? else {
            return Ok((Vec::new(), None));
        };
        let rest = page.cursor.map(|cursor| cursor.last_key.successor());
        Ok((self.entries(shard, page.entries).await?, rest))
    }

    /// The last key of a range in a shard.
    pub(super) async fn last_key(
        &self,
        shard: ShardId,
        range: KeyRange,
    ) -> Result<Option<Key>, BackupError> {
        let (order, projection) = (ScanOrder::Reverse, Projection::KeysOnly);
        let request = ScanRequest { limit: 1, order, projection, ..self.scan(shard, range) };
        let scan = || self.store.scan_shard(shard, request.clone());
        let page = patiently(&self.progress, scan).await?;
        Ok(page.and_then(|mut page| page.entries.pop()).map(|entry| entry.key))
    }

    /// Keys of a shard as they are loaded elsewhere.
    pub(super) async fn entries(
        &self,
        shard: ShardId,
        keys: Vec<KeyValue>,
    ) -> Result<Vec<LoadEntry>, BackupError> {
        let store = self.shard(shard)?;
        if keys.iter().all(|entry| entry.lease.is_none()) {
            return with_present_ttls(&**store, keys).await;
        }
        patiently(&self.progress, || with_present_ttls(&**store, keys.clone())).await
    }

    fn scan(&self, shard: ShardId, range: KeyRange) -> ScanRequest {
        let at = self.at.get(&shard).copied().unwrap_or_default();
        ScanRequest { consistency: Consistency::AtRevision(at), ..ScanRequest::new(range) }
    }

    pub(super) fn shard(&self, shard: ShardId) -> Result<&Arc<dyn StoreShard>, BackupError> {
        let missing = || BackupError::Bug(format!("there is no old shard {shard}"));
        self.store.sharded.shard(shard).ok_or_else(missing)
    }
}
