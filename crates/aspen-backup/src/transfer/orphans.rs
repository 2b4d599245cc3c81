//! Keys whose lease has ended at its home, in an old shard that closed before it deleted them.
//!
//! If they kept their lease, a new shard that is its home would bring it back to life. If they were
//! left out, watches would miss their deletion. So each gets the minimum TTL instead of the lease.

use std::collections::BTreeMap;
use std::sync::Arc;

use aspen_core::{
    Consistency, Key, KeyValue, LEASE_TTL_MS_MIN, LeaseId, LoadEntry, ReadRequest, Revision,
    ShardId,
};
use futures_util::future::try_join_all;

use super::old_shards::OldShards;
use crate::BackupError;
use crate::lease_ttls::ASKED_AT_ONCE;
use crate::loader::Loader;
use crate::loader::patience::patiently;

/// Detaches the keys of `expired` leases in the new shards. The old ones are closed at `last`.
pub(super) async fn detach(
    old: &OldShards,
    new: &Arc<Loader>,
    expired: &BTreeMap<LeaseId, Vec<ShardId>>,
    last: &BTreeMap<ShardId, Revision>,
) -> Result<(), BackupError> {
    let copies = expired.iter().flat_map(|(lease, shards)| shards.iter().map(|it| (*it, *lease)));
    for copies in copies.collect::<Vec<_>>().chunks(ASKED_AT_ONCE) {
        let listed = copies.iter().map(|(shard, lease)| keys_of(old, *shard, *lease));
        for keys in try_join_all(listed).await?.concat().chunks(ASKED_AT_ONCE) {
            let reads = keys.iter().map(|(shard, key)| read(old, *shard, key, last));
            reload(new, try_join_all(reads).await?.into_iter().flatten().collect()).await?;
        }
    }
    Ok(())
}

async fn keys_of(
    old: &OldShards,
    shard: ShardId,
    lease: LeaseId,
) -> Result<Vec<(ShardId, Key)>, BackupError> {
    let Some(pins) = old.shard(shard)?.pins() else { return Ok(Vec::new()) };
    let ask = || async { Ok(pins.time_to_live(lease, true).await?) };
    let keys = patiently(&old.progress, ask).await?.map(|status| status.keys);
    Ok(keys.into_iter().flatten().map(|key| (shard, key)).collect())
}

async fn read(
    old: &OldShards,
    shard: ShardId,
    key: &Key,
    last: &BTreeMap<ShardId, Revision>,
) -> Result<Option<KeyValue>, BackupError> {
    let consistency = Consistency::AtRevision(last.get(&shard).copied().unwrap_or_default());
    let (store, request) =
        (old.shard(shard)?, ReadRequest { keys: vec![key.clone()], consistency });
    let read = || async { Ok(store.read(request.clone()).await?) };
    Ok(patiently(&old.progress, read).await?.values.pop().flatten())
}

async fn reload(new: &Arc<Loader>, mut keys: Vec<KeyValue>) -> Result<(), BackupError> {
    keys.sort_by(|a, b| a.key.cmp(&b.key));
    // A shard ignores a version that it already has, so that one is deleted first.
    let delete = |entry: &KeyValue| LoadEntry::Delete {
        key: entry.key.clone(),
        revision: entry.mod_revision.next(),
    };
    new.add_all(keys.iter().map(delete).collect::<Vec<_>>()).await?;
    new.settle().await?;
    let put = |entry| LoadEntry::Put {
        entry: KeyValue { lease: None, ..entry },
        ttl_ms: Some(LEASE_TTL_MS_MIN),
    };
    new.add_all(keys.into_iter().map(put).collect::<Vec<_>>()).await?;
    new.settle().await
}
