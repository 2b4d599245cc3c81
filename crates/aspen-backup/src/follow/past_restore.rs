//! The restore of a continuous backup to a moment of the past.

use std::sync::Arc;

use aspen_core::KeyRange;

use super::past_keys::PastKeys;
use super::segment::SegmentReader;
use super::{PastState, in_background};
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
    let (header, mut revisions) = (&state.base.header, state.revisions.clone());
    if let Some(etcd) = &state.separate_etcd {
        revisions.extend(etcd.revisions.values().map(|revision| (ETCD_SHARD, *revision)));
    }
    let mut operation =
        RestoreOperation::prepare(store, header, revisions, state.credentials(), options).await?;
    let (owned, range) = (state.clone(), options.range.clone());
    let [shards, etcd] = in_background(move || PastKeys::read(&owned, &range)).await?;
    let has_keys = if operation.is_etcd_only { etcd.has_keys } else { shards.has_keys };
    if options.range != KeyRange::all() && !has_keys {
        return Ok(operation.summary(0));
    }
    let mut writers = operation.close(progress).await?.map(|writers| Writers {
        shards: writers.shards.map(|writer| writer.with_only(shards.leases())),
        etcd: writers.etcd.map(|writer| writer.with_only(etcd.leases())),
    });
    if let Some(writers) = &mut writers {
        load(writers, state, &options.range, false, progress).await?;
        if let Some(etcd) = state.separate_etcd.as_ref().filter(|_| operation.restores_etcd) {
            load(writers, etcd, &options.range, true, progress).await?;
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
    let base = state.base.clone();
    let blocks = blocks_of(in_background(move || base.open()).await?, progress.clone());
    load_blocks(writers, blocks, range, is_separate_etcd).await?;
    for (path, len_bytes) in state.segments.clone() {
        let mut reader = in_background(move || SegmentReader::reopen(&path)).await?;
        while let (Some(records), rest) =
            in_background(move || Ok((reader.next_records_within(len_bytes)?, reader))).await?
        {
            reader = rest;
            for record in records {
                if let Some((is_etcd, entries)) = state.changes(record, range)
                    && let Some(writer) = writers.of(is_etcd || is_separate_etcd)
                {
                    writer.changes(entries).await?;
                }
            }
        }
    }
    Ok(())
}
