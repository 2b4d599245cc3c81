//! The TTLs of the leases of keys, which a backup holds with each key.

use std::collections::{BTreeMap, BTreeSet};

use aspen_core::{
    KEEP_ALIVE_LEASES_MAX, KeyValue, LeaseId, LoadEntry, ReadError, Revision, runtime,
};
use futures_util::stream::{self, StreamExt, TryStreamExt};

use crate::{BackupError, StoreShard};

/// The TTL, in milliseconds, that a restored key gets when its lease had ended and nobody knew its
/// TTL. That happens only in stale backups, and with stores that keep no ended leases.
pub const LEASE_TTL_MS_UNKNOWN: u64 = 60_000;

/// How many leases are asked for at a time.
pub(crate) const ASKED_AT_ONCE: usize = 64;

/// How many requests for many leases are sent at a time.
const BATCHES_ASKED_AT_ONCE: usize = 8;

/// Leases with their TTLs in milliseconds.
type Ttls = BTreeMap<LeaseId, u64>;

/// Returns keys as a backup holds them, or `None` if no replica knows the TTL of one. The keys were
/// read at `revision` or before.
pub(crate) async fn with_ttls(
    shard: &dyn StoreShard,
    keys: Vec<KeyValue>,
    revision: Revision,
) -> Result<Option<Vec<LoadEntry>>, BackupError> {
    let leases = leases_of(&keys);
    let ttls = match granted_ttls(shard, &leases, revision).await? {
        _ if runtime::planted("backup-forgets-ttls") => each_ttl_of(shard, leases).await?,
        Some(ttls) if ttls.len() < leases.len() => return Ok(None),
        Some(ttls) => ttls,
        None => each_ttl_of(shard, leases).await?,
    };
    Ok(Some(entries(keys, &ttls)))
}

/// The same for a stale backup, which takes whatever it can get.
pub(crate) async fn with_known_ttls(
    shard: &dyn StoreShard,
    keys: Vec<KeyValue>,
    revision: Revision,
) -> Vec<LoadEntry> {
    let ttls = granted_ttls(shard, &leases_of(&keys), revision).await.unwrap_or_else(|error| {
        tracing::warn!(%error, "cannot read lease TTLs; some keys get a TTL of one minute");
        None
    });
    entries(keys, &ttls.unwrap_or_default())
}

/// The same for a resize. An ended lease does not matter there: the change that ended it follows.
pub(crate) async fn with_present_ttls(
    shard: &dyn StoreShard,
    keys: Vec<KeyValue>,
) -> Result<Vec<LoadEntry>, BackupError> {
    let ttls = ttls_of(shard, leases_of(&keys)).await?;
    Ok(entries(keys, &ttls.into_iter().collect()))
}

fn leases_of(keys: &[KeyValue]) -> BTreeSet<LeaseId> {
    keys.iter().filter_map(|entry| entry.lease).collect()
}

fn entries(keys: Vec<KeyValue>, ttls: &Ttls) -> Vec<LoadEntry> {
    let ttl_of = |lease| ttls.get(&lease).copied().unwrap_or(LEASE_TTL_MS_UNKNOWN);
    keys.into_iter().map(|entry| LoadEntry::of_key(entry, ttl_of)).collect()
}

/// Returns `None` if the shard keeps no ended leases.
async fn granted_ttls(
    shard: &dyn StoreShard,
    leases: &BTreeSet<LeaseId>,
    revision: Revision,
) -> Result<Option<Ttls>, ReadError> {
    let Some(pins) = shard.pins().filter(|_| !leases.is_empty()) else { return Ok(None) };
    let ttls = pins.granted_ttls(leases.iter().copied().collect(), revision).await?;
    let known = |(lease, ttl_ms): (&LeaseId, Option<u64>)| Some((*lease, ttl_ms?));
    Ok(ttls.map(|ttls| leases.iter().zip(ttls).filter_map(known).collect()))
}

/// The TTL of a lease in a shard, in milliseconds; `None` when it has ended.
pub(crate) async fn ttl_of(
    shard: &dyn StoreShard,
    lease: LeaseId,
) -> Result<Option<u64>, BackupError> {
    let Some(pins) = shard.pins() else { return Ok(None) };
    Ok(pins.time_to_live(lease, false).await?.map(|status| status.ttl_ms))
}

async fn each_ttl_of(
    shard: &dyn StoreShard,
    leases: BTreeSet<LeaseId>,
) -> Result<Ttls, BackupError> {
    let asked: Vec<_> = leases
        .into_iter()
        .map(|lease| async move { Ok::<_, BackupError>((lease, ttl_of(shard, lease).await?)) })
        .collect();
    let asked: Vec<(LeaseId, Option<u64>)> =
        stream::iter(asked).buffer_unordered(ASKED_AT_ONCE).try_collect().await?;
    Ok(asked.into_iter().filter_map(|(lease, ttl_ms)| Some((lease, ttl_ms?))).collect())
}

/// The TTLs of those leases that are in force in a shard, whose nodes answer for many at once.
/// Those of private leases include the time served, which the new shards take over.
pub(crate) async fn ttls_of(
    shard: &dyn StoreShard,
    leases: impl IntoIterator<Item = LeaseId>,
) -> Result<Vec<(LeaseId, u64)>, BackupError> {
    let Some(pins) = shard.pins() else { return Ok(Vec::new()) };
    let leases: Vec<LeaseId> = leases.into_iter().collect();
    let asked = leases.chunks(KEEP_ALIVE_LEASES_MAX).map(<[LeaseId]>::to_vec);
    let asked: Vec<_> = asked
        .map(|batch| async move {
            let ttls = if batch.iter().any(|lease| lease.is_private()) {
                pins.aged_ttls(batch.clone()).await?
            } else {
                pins.ttls(batch.clone()).await?
            };
            Ok::<_, BackupError>(batch.into_iter().zip(ttls).collect::<Vec<_>>())
        })
        .collect();
    let answers: Vec<Vec<(LeaseId, Option<u64>)>> =
        stream::iter(asked).buffer_unordered(BATCHES_ASKED_AT_ONCE).try_collect().await?;
    let found = answers.into_iter().flatten();
    Ok(found.filter_map(|(lease, ttl_ms)| Some((lease, ttl_ms?))).collect())
}
