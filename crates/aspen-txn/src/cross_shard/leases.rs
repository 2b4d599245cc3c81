//! Leases and pins of the whole store, over those of its shards.
//!
//! The id of a lease names its *home* shard ([`aspen_sharding::Router::shard_for_lease`]): there it
//! is granted and kept alive, and there it ends. Another shard with keys of the lease has a lease
//! of the same id. It is granted with the first such key, and its leader asks the home before it
//! lets it expire. So keys are never deleted before the lease has ended at its home, and soon
//! after.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use aspen_core::{
    InvalidRequest, Key, LeaseGrant, LeaseId, LeaseRevocation, LeaseStatus, Leases, Operation,
    Participant, Pins, ReadError, Rejection, Revision, ShardId, Transaction, WriteError,
    WriteFailure, runtime,
};
use aspen_sharding::SHARDS_ASKED_MAX;
use async_trait::async_trait;
use futures_util::future::BoxFuture;
use futures_util::stream::{self, StreamExt, TryStreamExt};
use parking_lot::Mutex;

use super::lease_home::is_outage;
use super::lock_waiting_store::LockWaitingStore;
use super::{CrossShardStore, keep_alive};
use crate::error::has_lost_session;
use crate::pin::is_already_ended;

/// How many leases a client remembers. One that it has forgotten costs a request to every shard
/// when it is revoked.
const REMEMBERED_LEASES_MAX: usize = 100_000;

/// How long a grant waits for the copies of an earlier lease with its id, which end within 2 s.
/// What is left then belongs to one shard alone, or cannot be reached.
const OLD_COPIES_WAIT: Duration = Duration::from_secs(3);
const OLD_COPIES_POLL: Duration = Duration::from_millis(50);

/// The shards that have keys of each lease that this store has used.
#[derive(Debug, Default)]
pub(super) struct LeaseShards(Mutex<BTreeMap<LeaseId, KnownShards>>);

#[derive(Clone, Debug, Default)]
struct KnownShards {
    shards: BTreeSet<ShardId>,
    /// Whether nobody else is expected to attach keys in other shards.
    is_complete: bool,
}

impl LeaseShards {
    fn add(&self, lease: LeaseId, shards: impl IntoIterator<Item = ShardId>) {
        let mut leases = self.0.lock();
        if leases.len() >= runtime::limit("REMEMBERED_LEASES_MAX", REMEMBERED_LEASES_MAX, 2) {
            leases.clear();
        }
        leases.entry(lease).or_default().shards.extend(shards);
    }

    fn add_complete(&self, lease: LeaseId, home: ShardId) {
        self.add(lease, [home]);
        if let Some(known) = self.0.lock().get_mut(&lease) {
            known.is_complete = true;
        }
    }

    fn of(&self, lease: LeaseId) -> BTreeSet<ShardId> {
        self.0.lock().get(&lease).map(|known| known.shards.clone()).unwrap_or_default()
    }

    fn forget(&self, lease: LeaseId) -> KnownShards {
        self.0.lock().remove(&lease).unwrap_or_default()
    }
}

/// Leases with the shards in which a write attaches keys to them.
pub(super) type AttachedLeases = BTreeMap<LeaseId, BTreeSet<ShardId>>;

/// The leases that a part of a transaction attaches keys to.
pub(super) fn leases_of(transaction: &Transaction) -> impl Iterator<Item = LeaseId> + '_ {
    let operations = transaction.success.iter().chain(&transaction.failure);
    operations.filter_map(|operation| match operation {
        Operation::Put { lease, .. } | Operation::PutVersionstamped { lease, .. } => *lease,
        _ => None,
    })
}

/// The same for parts in several shards.
pub(super) fn attached<'a>(
    parts: impl IntoIterator<Item = (ShardId, &'a Transaction)>,
) -> AttachedLeases {
    let mut attached = AttachedLeases::new();
    for (shard, part) in parts {
        for lease in leases_of(part) {
            attached.entry(lease).or_default().insert(shard);
        }
    }
    attached
}

impl<S: Participant + ?Sized + 'static> CrossShardStore<S> {
    fn home_of(&self, lease: LeaseId) -> ShardId {
        self.router().shard_for_lease(lease)
    }

    /// Refuses the id of a private lease, which other keys have in other shards.
    fn check_unique(&self, lease: LeaseId) -> Result<(), InvalidRequest> {
        match lease.is_private() && !self.is_one_shard() {
            true => Err(InvalidRequest::new(format!(
                "lease {lease} belongs to one key, and other shards may use the same id; ask the \
                 shard of that key"
            ))),
            false => Ok(()),
        }
    }

    fn leased_shard(&self, shard: ShardId) -> Result<&LockWaitingStore<S>, InvalidRequest> {
        let missing = || InvalidRequest::new(format!("there is no shard {shard}"));
        self.routed.shard(shard).map(|store| &**store).ok_or_else(missing)
    }

    fn pins_of(&self, shard: ShardId) -> Result<&dyn Pins, WriteError> {
        Ok(self.leased_shard(shard)?.pins()?)
    }

    fn leases_to_read(&self, shard: ShardId) -> Result<&dyn Pins, ReadError> {
        self.pins_of(shard).map_err(|error| ReadError::Bug(error.to_string()))
    }

    /// Grants a lease with a random id, or with another id that has the same home.
    async fn grant_drawn(&self, lease: LeaseId, ttl_ms: u64) -> Result<LeaseGrant, WriteError> {
        let home = self.home_of(lease);
        let id = (!self.resolver.shard(home)?.chooses_lease_ids()).then_some(lease);
        self.pins_of(home)?.grant(id, ttl_ms).await
    }

    /// Runs a write that attaches keys to leases. When a shard refuses it because it has no lease
    /// of that id yet, the lease is granted there, and the write runs again.
    pub(super) async fn with_leases<'a, T>(
        &self,
        attached: AttachedLeases,
        write: impl Fn() -> BoxFuture<'a, Result<T, WriteError>> + Send + Sync + 'a,
    ) -> Result<T, WriteError> {
        let mut missing = attached.clone();
        loop {
            let error = match write().await {
                Ok(written) => {
                    attached.into_iter().for_each(|(lease, shards)| {
                        self.lease_shards.add(lease, shards);
                    });
                    return Ok(written);
                }
                Err(error) => error,
            };
            let WriteFailure::Rejected(Rejection::NoSuchLease { lease }) = &error.failure else {
                return Err(error);
            };
            let is_first = missing.len() == attached.len();
            let Some(shards) = missing.remove(lease) else { return Err(error) };
            if !self.extend_lease(*lease, shards).await? {
                return Err(error);
            }
            // A rejection names one lease, and the write may have thousands.
            if !is_first {
                let rest = std::mem::take(&mut missing).into_iter();
                let rest: Vec<_> = rest.map(|(id, shards)| self.extend_lease(id, shards)).collect();
                let extended = stream::iter(rest).buffer_unordered(SHARDS_ASKED_MAX);
                extended.try_collect::<Vec<_>>().await?;
            }
        }
    }

    /// Grants a lease in more shards; answers whether it is in force at its home.
    async fn extend_lease(
        &self,
        lease: LeaseId,
        shards: BTreeSet<ShardId>,
    ) -> Result<bool, WriteError> {
        let home = self.home_of(lease);
        let status = self.pins_of(home)?.time_to_live(lease, false).await;
        let Some(status) = status.map_err(WriteError::after_read)? else { return Ok(false) };
        let elsewhere = shards.into_iter().filter(|shard| *shard != home);
        let grants: Vec<_> =
            elsewhere.map(|shard| self.grant_copy(lease, shard, status.ttl_ms)).collect();
        let granted: Vec<Option<ShardId>> =
            stream::iter(grants).buffer_unordered(SHARDS_ASKED_MAX).try_collect().await?;
        let granted: Vec<ShardId> = granted.into_iter().flatten().collect();
        // A copy that is granted after the end of its lease would live for a whole TTL.
        if granted.is_empty() || self.is_in_force(lease).await? {
            return Ok(true);
        }
        self.revoke_copies(lease, granted).await;
        Ok(false)
    }

    /// Returns the shard unless it already had a copy. A copy holds no data, so its errors never
    /// say that the caller's write may have happened.
    async fn grant_copy(
        &self,
        lease: LeaseId,
        shard: ShardId,
        ttl_ms: u64,
    ) -> Result<Option<ShardId>, WriteError> {
        let pins = self.pins_of(shard)?;
        let (granted, is_repeated) = match pins.grant(Some(lease), ttl_ms).await {
            Err(error) if has_lost_session(&error) => (pins.grant(Some(lease), ttl_ms).await, true),
            granted => (granted, false),
        };
        match granted {
            Ok(_) => Ok(Some(shard)),
            Err(error) if is_granted_already(&error) => Ok(is_repeated.then_some(shard)),
            Err(error) if has_lost_session(&error) => {
                Err(WriteError::not_applied(WriteFailure::Unavailable(error.failure.to_string())))
            }
            Err(error) => Err(WriteError::not_applied(error.failure)),
        }
    }

    async fn is_in_force(&self, lease: LeaseId) -> Result<bool, WriteError> {
        let status = self.pins_of(self.home_of(lease))?.time_to_live(lease, false).await;
        Ok(status.map_err(WriteError::after_read)?.is_some())
    }

    /// Returns how many keys were deleted. A copy that cannot be reached expires later.
    async fn revoke_copies(&self, lease: LeaseId, shards: Vec<ShardId>) -> u64 {
        let revoking = shards.into_iter().map(|shard| async move {
            Some(self.leased_shard(shard).ok()?.revoke(lease).await.ok()?.keys)
        });
        let revoking: Vec<_> = revoking.collect();
        let keys: Vec<Option<u64>> =
            stream::iter(revoking).buffer_unordered(SHARDS_ASKED_MAX).collect().await;
        keys.into_iter().flatten().sum()
    }

    /// Waits until an id can be granted again without inheriting the keys of its previous lease.
    async fn wait_for_old_copies(&self, lease: LeaseId) -> Result<(), WriteError> {
        // Asking for the keys first finishes the prepared transactions, which may attach some.
        let home = self.leased_shard(self.home_of(lease))?.time_to_live(lease, true);
        if home.await.is_ok_and(|status| status.is_some()) {
            return Err(WriteError::not_applied(Rejection::LeaseExists { lease }));
        }
        while self.statuses_elsewhere(lease, true).await.is_ok_and(|it| !it.is_empty()) {
            if self.is_in_force(lease).await? {
                return Err(WriteError::not_applied(Rejection::LeaseExists { lease }));
            }
            runtime::sleep(OLD_COPIES_POLL).await;
        }
        Ok(())
    }

    /// Every shard but the home of a lease.
    fn other_shards(&self, lease: LeaseId) -> impl Iterator<Item = ShardId> {
        let home = self.home_of(lease);
        self.router().count().shards().filter(move |shard| *shard != home)
    }

    /// The statuses of a lease in the shards other than its home that have it.
    async fn statuses_elsewhere(
        &self,
        lease: LeaseId,
        with_keys: bool,
    ) -> Result<Vec<(ShardId, LeaseStatus)>, ReadError> {
        let asked: Vec<_> = self
            .other_shards(lease)
            .map(|shard| async move {
                let status = self.leased_shard(shard)?.time_to_live(lease, with_keys).await?;
                Ok::<_, ReadError>(status.map(|status| (shard, status)))
            })
            .collect();
        let found: Vec<_> =
            stream::iter(asked).buffer_unordered(SHARDS_ASKED_MAX).try_collect().await?;
        Ok(found.into_iter().flatten().collect())
    }

    /// Revokes a lease outside its home, and returns how many keys that deleted. A failed shard
    /// does not delay the deletion in the others.
    async fn revoke_elsewhere(&self, lease: LeaseId) -> u64 {
        let KnownShards { shards, is_complete } = self.lease_shards.forget(lease);
        let mut revoking = Vec::new();
        for shard in self.other_shards(lease) {
            let is_known = shards.contains(&shard);
            if is_known || !is_complete {
                revoking.push(self.revoke_if_copied(lease, shard, is_known));
            }
        }
        let keys: Vec<u64> =
            stream::iter(revoking).buffer_unordered(SHARDS_ASKED_MAX).collect().await;
        keys.into_iter().sum()
    }

    async fn revoke_if_copied(&self, lease: LeaseId, shard: ShardId, is_known: bool) -> u64 {
        if !is_known && let Ok(store) = self.leased_shard(shard) {
            match store.time_to_live(lease, false).await {
                Ok(None) => return 0,
                // It asks the home when it returns, and lets its copy expire.
                Err(error) if is_outage(&error) => return 0,
                _ => {}
            }
        }
        self.revoke_copies(lease, vec![shard]).await
    }
}

#[async_trait]
impl<S: Participant + ?Sized + 'static> Leases for CrossShardStore<S> {
    async fn grant(&self, lease: Option<LeaseId>, ttl_ms: u64) -> Result<LeaseGrant, WriteError> {
        let chosen = lease.filter(|lease| *lease != LeaseId::UNCHOSEN);
        if let Some(lease) = chosen.filter(|lease| !lease.is_private()) {
            runtime::timeout(OLD_COPIES_WAIT, self.wait_for_old_copies(lease))
                .await
                .unwrap_or(Ok(()))?;
        }
        match chosen {
            Some(lease) => self.pins_of(self.home_of(lease))?.grant(chosen, ttl_ms).await,
            None => {
                let lease = self.draw_lease().await.map_err(WriteError::after_read)?;
                self.grant_drawn(lease, ttl_ms).await
            }
        }
    }

    async fn grant_for(&self, key: &Key, ttl_ms: u64) -> Result<LeaseGrant, WriteError> {
        let home = self.router().shard_for_key(key.as_bytes());
        let lease = LeaseId::draw_until(|lease| self.home_of(lease) == home);
        let granted = self.grant_drawn(lease, ttl_ms).await?;
        self.lease_shards.add_complete(granted.lease, self.home_of(lease));
        Ok(granted)
    }

    async fn keep_alive(&self, leases: Vec<LeaseId>) -> Result<Vec<Option<u64>>, ReadError> {
        let mut at_home = BTreeMap::<ShardId, Vec<usize>>::new();
        let mut elsewhere = BTreeMap::<ShardId, Vec<LeaseId>>::new();
        for (place, lease) in leases.iter().enumerate() {
            self.check_unique(*lease)?;
            let home = self.home_of(*lease);
            at_home.entry(home).or_default().push(place);
            for shard in self.lease_shards.of(*lease).into_iter().filter(|shard| *shard != home) {
                elsewhere.entry(shard).or_default().push(*lease);
            }
        }
        let (mut homes, mut copies) = (Vec::new(), Vec::new());
        for (shard, places) in &at_home {
            let leases = places.iter().map(|place| leases[*place]).collect();
            homes.push((self.leases_to_read(*shard)?, leases));
        }
        for (shard, leases) in elsewhere {
            copies.push((self.leases_to_read(shard)?, leases));
        }
        let answers = keep_alive::renew(homes, copies).await;
        let mut kept = vec![None; leases.len()];
        for (places, answer) in at_home.into_values().zip(answers) {
            places.into_iter().zip(answer?).for_each(|(place, ttl_ms)| kept[place] = ttl_ms);
        }
        Ok(kept)
    }

    async fn revoke(&self, lease: LeaseId) -> Result<LeaseRevocation, WriteError> {
        self.check_unique(lease)?;
        // The home first: from then on no other shard lets it live on.
        let revoked = self.leased_shard(self.home_of(lease))?.revoke(lease).await;
        let is_decided = revoked.as_ref().err().is_none_or(is_already_ended);
        if !is_decided {
            return revoked;
        }
        let keys = self.revoke_elsewhere(lease).await;
        let LeaseRevocation { revision, keys: at_home } = revoked?;
        let revision = if keys == 0 { revision } else { Revision::OF_SEVERAL_SHARDS };
        Ok(LeaseRevocation { revision, keys: at_home + keys })
    }

    async fn time_to_live(
        &self,
        lease: LeaseId,
        with_keys: bool,
    ) -> Result<Option<LeaseStatus>, ReadError> {
        self.check_unique(lease)?;
        let home = self.leased_shard(self.home_of(lease))?;
        let Some(mut status) = home.time_to_live(lease, with_keys).await? else { return Ok(None) };
        for (_, other) in self.statuses_elsewhere(lease, with_keys).await? {
            status.keys_attached += other.keys_attached;
            status.keys.extend(other.keys);
        }
        status.keys.sort();
        Ok(Some(status))
    }

    async fn list(&self) -> Result<Vec<LeaseId>, ReadError> {
        let lists: Vec<_> = self
            .router()
            .count()
            .shards()
            .map(|shard| async move {
                let leases = self.leases_to_read(shard)?.list().await?;
                let own = leases.into_iter().filter(|lease| self.home_of(*lease) == shard);
                Ok::<_, ReadError>(own.collect::<Vec<_>>())
            })
            .collect();
        let lists: Vec<_> =
            stream::iter(lists).buffer_unordered(SHARDS_ASKED_MAX).try_collect().await?;
        let mut leases: Vec<LeaseId> = lists.into_iter().flatten().collect();
        leases.sort();
        Ok(leases)
    }
}

#[async_trait]
impl<S: Participant + ?Sized + 'static> Pins for CrossShardStore<S> {
    async fn pin(
        &self,
        lease: LeaseId,
        revision: Option<Revision>,
    ) -> Result<Revision, WriteError> {
        if self.is_one_shard() {
            return self.pins_of(ShardId::new(0))?.pin(lease, revision).await;
        }
        let detail =
            "a revision applies to one shard, but the store has several: pin one per shard";
        Err(InvalidRequest::new(detail).into())
    }

    async fn pin_shards(
        &self,
        lease: LeaseId,
        revisions: BTreeMap<ShardId, Revision>,
    ) -> Result<(), WriteError> {
        let shards: BTreeSet<ShardId> = revisions.keys().copied().collect();
        if !self.extend_lease(lease, shards.clone()).await? {
            return Err(WriteError::not_applied(Rejection::NoSuchLease { lease }));
        }
        self.lease_shards.add(lease, shards);
        let pinned: Vec<_> = revisions
            .into_iter()
            .map(|(shard, revision)| async move {
                self.pins_of(shard)?.pin(lease, Some(revision)).await.map(|_| ())
            })
            .collect();
        stream::iter(pinned).buffer_unordered(SHARDS_ASKED_MAX).try_collect().await
    }
}

fn is_granted_already(error: &WriteError) -> bool {
    matches!(error.failure, WriteFailure::Rejected(Rejection::LeaseExists { .. }))
}
