//! The steps that every restore shares: close all groups, install the credentials, load, open.

use std::collections::BTreeMap;
use std::sync::Arc;

use aspen_core::request::credentials::Credentials;
use aspen_core::runtime::{self, Instant};
use aspen_core::{InvalidRequest, KeyRange, LoadId, Revision, ShardId};

use super::protection::Protection;
use super::{RestoreWriter, count_keys};
use crate::loader::Loader;
use crate::{
    BackupError, BackupHeader, ETCD_SHARD, Progress, RestoreOptions, RestoreSummary, StoreShards,
    closing,
};

/// The keyspaces that a restore should bring back.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Selection {
    All,
    Shards,
    Etcd,
}

/// The writers of the selected keyspaces.
pub(crate) struct Writers {
    pub(crate) shards: Option<RestoreWriter>,
    pub(crate) etcd: Option<RestoreWriter>,
}

impl Writers {
    pub(crate) fn of(&mut self, is_etcd: bool) -> Option<&mut RestoreWriter> {
        if is_etcd { self.etcd.as_mut() } else { self.shards.as_mut() }
    }
}

pub(crate) struct RestoreOperation {
    /// From [`RestoreOperation::close`] on, exactly the groups that are restored.
    store: StoreShards,
    pub(crate) is_etcd_only: bool,
    pub(crate) restores_etcd: bool,
    range: KeyRange,
    load: LoadId,
    revision: Revision,
    protection: Protection,
    open_after: Option<Instant>,
    is_continued: bool,
}

impl RestoreOperation {
    /// Checks the request, and changes nothing.
    pub(crate) async fn prepare(
        store: &StoreShards,
        header: &BackupHeader,
        mut revisions: BTreeMap<ShardId, Revision>,
        credentials: Option<&Credentials>,
        options: &RestoreOptions,
    ) -> Result<Self, BackupError> {
        let is_whole = options.range == KeyRange::all();
        let is_etcd_only = store.selection == Selection::Etcd;
        let restores_etcd = revisions.contains_key(&ETCD_SHARD)
            && (is_etcd_only || (is_whole && store.selection == Selection::All));
        if is_etcd_only && !restores_etcd {
            return Err(InvalidRequest::new("the backup has no etcd keyspace").into());
        }
        // Another selection is another load, which must not finish this one.
        revisions.retain(|shard, _| {
            store.selection == Selection::All || is_etcd_only == (*shard == ETCD_SHARD)
        });
        Ok(Self {
            store: store.clone(),
            is_etcd_only,
            restores_etcd,
            range: options.range.clone(),
            load: options.load_id(header, &revisions),
            revision: options.revision(&revisions)?,
            protection: Protection::prepare(store, credentials, restores_etcd, is_whole).await?,
            open_after: None,
            is_continued: false,
        })
    }

    /// Closes the groups and protects them. Returns `None` if an earlier attempt loaded everything.
    pub(crate) async fn close(
        &mut self,
        progress: &Arc<Progress>,
    ) -> Result<Option<Writers>, BackupError> {
        self.store = self.selected_groups().await?;
        if closing::is_loaded(&self.store, self.load).await? {
            self.is_continued = true;
            return Ok(None);
        }
        let loader =
            Loader::begin_restore(&self.store, self.load, &self.range, self.revision, progress)
                .await?;
        self.is_continued = loader.is_continued;
        // Before any key, because a restore that is given up keeps what it has loaded.
        self.open_after = self.protection.install().await?;
        let (shards, etcd) = if self.is_etcd_only {
            (None, Some(loader))
        } else {
            (Some(loader.clone()), loader.for_etcd())
        };
        Ok(Some(Writers {
            shards: shards.map(RestoreWriter::new),
            etcd: etcd.map(RestoreWriter::new),
        }))
    }

    async fn selected_groups(&self) -> Result<StoreShards, BackupError> {
        let etcd = match (&self.store.etcd, &self.store.cluster) {
            _ if !self.restores_etcd => {
                return Ok(StoreShards { etcd: None, ..self.store.clone() });
            }
            (Some(etcd), _) => StoreShards::clone(etcd),
            (None, Some(cluster)) => cluster.create_etcd().await?,
            (None, None) => {
                let detail =
                    "the backup has an etcd keyspace; add one with `StoreShards::with_etcd`";
                return Err(InvalidRequest::new(detail).into());
            }
        };
        if self.is_etcd_only {
            return Ok(etcd);
        }
        Ok(StoreShards { etcd: Some(Arc::new(etcd)), ..self.store.clone() })
    }

    /// Waits until everything is written, and opens the groups.
    pub(crate) async fn open(&self, writers: Option<Writers>) -> Result<(), BackupError> {
        if let Some(Writers { shards, etcd }) = writers {
            for mut writer in shards.into_iter().chain(etcd) {
                writer.flush().await?;
            }
        }
        if let Some(earliest) = self.open_after {
            runtime::sleep_until(earliest).await;
        }
        self.protection.report();
        closing::open(&self.store, self.load).await
    }

    /// Returns the warning about etcd's protection, which [`Self::open`] logs.
    pub(super) fn notice(&self) -> Option<&'static str> {
        self.protection.notice
    }

    pub(crate) fn summary(&self, keys: u64) -> RestoreSummary {
        RestoreSummary { keys, revision: self.revision, is_continued: self.is_continued }
    }

    /// Returns the summary with the number of keys that the open store has.
    pub(crate) async fn counted(&self) -> Result<RestoreSummary, BackupError> {
        let mut keys = count_keys(&self.store, &self.range).await?;
        if let Some(etcd) = &self.store.etcd {
            keys += count_keys(etcd, &self.range).await?;
        }
        Ok(self.summary(keys))
    }
}
