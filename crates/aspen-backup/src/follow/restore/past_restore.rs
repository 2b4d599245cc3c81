//! The restore of a continuous backup to a moment of the past.

use std::sync::Arc;

use aspen_core::KeyRange;

use super::past_keys::{KeyQuery, PastKeys};
use crate::follow::{PastState, in_background};
use crate::restore::{RestoreOperation, Writers, blocks_of, load_blocks};
use crate::{BackupError, ETCD_SHARD, Progress, RestoreOptions, RestoreSummary, StoreShards};

/// Puts a state of the past into a store that is empty, as [`crate::restore`] does.
///
/// # Errors
/// As [`crate::restore`].
#[doc(alias("point_in_time_recovery", "pitr"))]
pub async fn restore_past(
    store: &StoreShards,
    state: &PastState,
    options: &RestoreOptions,
    progress: &Arc<Progress>,
) -> Result<RestoreSummary, BackupError> {
    let (header, revisions) = (&state.base.header, state.all_revisions());
    let operation =
        RestoreOperation::prepare(store, header, revisions, state.credentials(), options).await?;
    let (owned, query) = (state.clone(), KeyQuery::of(&options.range));
    let keys = in_background(move || PastKeys::read(&owned, &query)).await?;
    load_past(operation, state, keys, &options.range, progress).await
}

/// Loads a state whose files have been verified.
pub(crate) async fn load_past(
    mut operation: RestoreOperation,
    state: &PastState,
    keys: PastKeys,
    range: &KeyRange,
    progress: &Arc<Progress>,
) -> Result<RestoreSummary, BackupError> {
    if !keys.has_keys(operation.is_etcd_only) {
        return Ok(operation.summary(0));
    }
    let [shards, etcd] = keys.leases();
    let mut writers = operation.close(progress).await?.map(|writers| Writers {
        shards: writers.shards.map(|writer| writer.with_only(shards)),
        etcd: writers.etcd.map(|writer| writer.with_only(etcd)),
    });
    if let Some(writers) = &mut writers {
        load(writers, state, range, false, progress).await?;
        if let Some(etcd) = state.separate_etcd.as_ref().filter(|_| operation.restores_etcd) {
            load(writers, etcd, range, true, progress).await?;
        }
    }
    operation.open(writers).await?;
    // Changes overwrite and delete keys, so only the store knows how many there are.
    operation.counted().await
}

async fn load(
    writers: &mut Writers,
    state: &PastState,
    range: &KeyRange,
    is_separate_etcd: bool,
    progress: &Arc<Progress>,
) -> Result<(), BackupError> {
    let owned = state.clone();
    let blocks = blocks_of(in_background(move || owned.reopen_base()).await?, progress.clone());
    load_blocks(writers, blocks, range, is_separate_etcd).await?;
    let mut frames = state.records();
    while let (Some(records), rest) =
        in_background(move || Ok((frames.next().transpose()?, frames))).await?
    {
        frames = rest;
        for record in records {
            if let Some((shard, mut entries)) = state.changes(record)
                && let Some(writer) = writers.of(shard == ETCD_SHARD || is_separate_etcd)
            {
                entries.retain(|entry| range.contains(entry.key().as_bytes()));
                writer.changes(entries).await?;
            }
        }
    }
    Ok(())
}
