//! The TTLs of the leases of keys, which a backup holds with each key.

use std::collections::{BTreeMap, BTreeSet};

use aspen_core::{KEEP_ALIVE_LEASES_MAX, KeyValue, LeaseId, LoadEntry, ReadError};
use futures_util::stream::{self, StreamExt, TryStreamExt};
use parking_lot::Mutex;

use crate::{BackupError, StoreShard};

/// The TTL, in milliseconds, that a restored key gets when its lease had ended before it could be
/// asked for its own. Nobody holds such a key any more; it ends soon after the restore.
pub const LEASE_TTL_MS_UNKNOWN: u64 = 60_000;

/// How many leases are asked for at a time.
pub(crate) const ASKED_AT_ONCE: usize = 64;

/// How many requests for many leases are sent at a time.
const BATCHES_ASKED_AT_ONCE: usize = 8;

/// How many leases are remembered; beyond that all are asked for again.
const REMEMBERED_MAX: usize = 100_000;

/// Turns keys into what a backup holds of them.
#[derive(Debug, Default)]
pub(crate) struct LeaseTtls {
    known: Mutex<BTreeMap<LeaseId, u64>>,
    /// Whether nobody can be asked.
    is_stale: bool,
    /// Whether all nodes answer for many leases at once.
    is_batched: bool,
}

impl LeaseTtls {
    pub(crate) fn new(is_stale: bool) -> Self {
        Self { known: Mutex::default(), is_stale, is_batched: false }
    }

    /// The same for nodes that answer for many leases at once.
    pub(crate) fn batched() -> Self {
        Self { is_batched: true, ..Self::new(false) }
    }

    /// Keys of a shard with the TTLs of their leases.
    pub(crate) async fn entries(
        &self,
        shard: &dyn StoreShard,
        keys: Vec<KeyValue>,
    ) -> Result<Vec<LoadEntry>, BackupError> {
        let leases: BTreeSet<LeaseId> = keys.iter().filter_map(|entry| entry.lease).collect();
        let ttls = match leases.is_empty() {
            true => BTreeMap::new(),
            false => self.of(shard, leases).await?,
        };
        let loaded = |mut entry: KeyValue| {
            let ttl_ms =
                entry.lease.map(|it| ttls.get(&it).copied().unwrap_or(LEASE_TTL_MS_UNKNOWN));
            entry.lease = entry.lease.filter(|lease| !lease.is_private());
            LoadEntry::Put { entry, ttl_ms }
        };
        Ok(keys.into_iter().map(loaded).collect())
    }

    async fn of(
        &self,
        shard: &dyn StoreShard,
        mut leases: BTreeSet<LeaseId>,
    ) -> Result<BTreeMap<LeaseId, u64>, BackupError> {
        let mut ttls = BTreeMap::new();
        if self.is_stale {
            return Ok(ttls);
        }
        {
            let known = self.known.lock();
            ttls.extend(leases.iter().filter_map(|it| Some((*it, *known.get(it)?))));
        }
        leases.retain(|lease| !ttls.contains_key(lease));
        let found = match self.is_batched {
            true => ttls_of(shard, leases).await?,
            false => match each_ttl_of(shard, leases.clone()).await {
                // After a resize, the old shard answers only this request.
                Err(BackupError::Read(ReadError::Moved(_))) => ttls_of(shard, leases).await?,
                found => self.with_ended(shard, leases, found?).await,
            },
        };
        self.remember(&found);
        ttls.extend(found);
        Ok(ttls)
    }

    /// Adds the TTLs of keys that were rewritten or deleted since the moment of the backup.
    async fn with_ended(
        &self,
        shard: &dyn StoreShard,
        mut leases: BTreeSet<LeaseId>,
        mut found: Vec<(LeaseId, u64)>,
    ) -> Vec<(LeaseId, u64)> {
        for (lease, _) in &found {
            leases.remove(lease);
        }
        // Nodes of 0.1.0 do not know this request, which must not fail the backup.
        match ttls_of(shard, leases.into_iter().filter(|lease| lease.is_private())).await {
            Ok(ended) => found.extend(ended),
            Err(error) => tracing::warn!(%error, "rewritten keys get a TTL of one minute"),
        }
        found
    }

    /// Only shared leases are met again.
    fn remember(&self, found: &[(LeaseId, u64)]) {
        let mut known = self.known.lock();
        if known.len() > REMEMBERED_MAX {
            known.clear();
        }
        known.extend(found.iter().copied().filter(|(lease, _)| !lease.is_private()));
    }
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
) -> Result<Vec<(LeaseId, u64)>, BackupError> {
    let asked: Vec<_> = leases
        .into_iter()
        .map(|lease| async move { Ok::<_, BackupError>((lease, ttl_of(shard, lease).await?)) })
        .collect();
    let asked: Vec<(LeaseId, Option<u64>)> =
        stream::iter(asked).buffer_unordered(ASKED_AT_ONCE).try_collect().await?;
    Ok(asked.into_iter().filter_map(|(lease, ttl_ms)| Some((lease, ttl_ms?))).collect())
}

/// The TTLs of those leases that are in force in a shard, whose nodes answer for many at once.
pub(crate) async fn ttls_of(
    shard: &dyn StoreShard,
    leases: impl IntoIterator<Item = LeaseId>,
) -> Result<Vec<(LeaseId, u64)>, BackupError> {
    let Some(pins) = shard.pins() else { return Ok(Vec::new()) };
    let leases: Vec<LeaseId> = leases.into_iter().collect();
    let asked = leases.chunks(KEEP_ALIVE_LEASES_MAX).map(<[LeaseId]>::to_vec);
    let asked: Vec<_> = asked
        .map(|batch| async move {
            let ttls = pins.ttls(batch.clone()).await?;
            Ok::<_, BackupError>(batch.into_iter().zip(ttls).collect::<Vec<_>>())
        })
        .collect();
    let answers: Vec<Vec<(LeaseId, Option<u64>)>> =
        stream::iter(asked).buffer_unordered(BATCHES_ASKED_AT_ONCE).try_collect().await?;
    let found = answers.into_iter().flatten();
    Ok(found.filter_map(|(lease, ttl_ms)| Some((lease, ttl_ms?))).collect())
}
