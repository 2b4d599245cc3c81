//! Leases and pins: grants and revocations exactly once, keep-alives at the leader.

use std::collections::BTreeMap;
use std::time::Duration;

use aspen_core::request::backup::{GetAgedTtls, GetGrantedTtls};
use aspen_core::{
    ClientRequest, Command, KEEP_ALIVE_LEASES_MAX, Key, KeyValueStore, LeaseGrant, LeaseId,
    LeaseRequest, LeaseResponse, LeaseRevocation, LeaseStatus, Leases, Pins, ReadError,
    ReadRequest, Rejection, Reply, Revision, SCAN_BYTES_MAX, ShardId, WriteError, WriteFailure,
    validate_ttl,
};
use async_trait::async_trait;

use crate::operations::read::{AttemptTimeout, ReadCall, wrong_answer};
use crate::operations::write::wrong_reply;
use crate::retry::rerouting::retry_moved;
use crate::routing::routes::Affinity;
use crate::{Client, ShardClient};

/// A scoped ticket has only 2^32 lease ids, so the one that a node draws may be taken.
const GRANT_ATTEMPTS_MAX: usize = 8;

/// How often a key is read again whose lease has ended before its TTL was read.
const TTL_ATTEMPTS_MAX: usize = 32;

impl ShardClient {
    /// Sends a lease request to the leader. These requests are idempotent, so they are retried
    /// freely.
    async fn lease(&self, request: LeaseRequest) -> Result<LeaseResponse, ReadError> {
        request.validate()?;
        let with_keys = matches!(request, LeaseRequest::TimeToLive { with_keys: true, .. });
        let request = ClientRequest::Lease { group: self.group(), request };
        let attempt = AttemptTimeout::Answer { bytes: if with_keys { SCAN_BYTES_MAX } else { 0 } };
        let reading = ReadCall::new(self, Affinity::Leader, request, attempt);
        match reading.run().await? {
            aspen_core::ClientResponse::Lease(result) => result,
            _ => Err(wrong_answer()),
        }
    }
}

#[async_trait]
impl Leases for ShardClient {
    async fn grant(&self, lease: Option<LeaseId>, ttl_ms: u64) -> Result<LeaseGrant, WriteError> {
        validate_ttl(ttl_ms)?;
        let lease = lease.unwrap_or(LeaseId::UNCHOSEN);
        lease.validate()?;
        let mut draws = 1;
        let reply = loop {
            match self.propose_once(Command::GrantLease { lease, ttl_ms }).await {
                Err(WriteError {
                    failure: WriteFailure::Rejected(Rejection::LeaseExists { .. }),
                    ..
                }) if lease == LeaseId::UNCHOSEN && draws < GRANT_ATTEMPTS_MAX => draws += 1,
                reply => break reply?,
            }
        };
        match reply {
            Reply::LeaseGranted { lease, ttl_ms } => Ok(LeaseGrant { lease, ttl_ms }),
            other => Err(WriteError::maybe_applied(wrong_reply("GrantLease", &other))),
        }
    }

    async fn keep_alive(&self, leases: Vec<LeaseId>) -> Result<Vec<Option<u64>>, ReadError> {
        let mut kept = Vec::with_capacity(leases.len());
        for part in leases.chunks(KEEP_ALIVE_LEASES_MAX) {
            let request = LeaseRequest::KeepAlive { leases: part.to_vec() };
            match self.lease(request).await? {
                LeaseResponse::KeptAlive(these) if these.len() == part.len() => kept.extend(these),
                _ => return Err(wrong_answer()),
            }
        }
        Ok(kept)
    }

    async fn revoke(&self, lease: LeaseId) -> Result<LeaseRevocation, WriteError> {
        match self.propose_once(Command::RevokeLease { lease }).await? {
            Reply::LeaseRevoked { revision, keys } => Ok(LeaseRevocation { revision, keys }),
            other => Err(WriteError::maybe_applied(wrong_reply("RevokeLease", &other))),
        }
    }

    async fn time_to_live(
        &self,
        lease: LeaseId,
        with_keys: bool,
    ) -> Result<Option<LeaseStatus>, ReadError> {
        match self.lease(LeaseRequest::TimeToLive { lease, with_keys }).await? {
            LeaseResponse::TimeToLive(status) => Ok(status),
            _ => Err(wrong_answer()),
        }
    }

    async fn ttls(&self, leases: Vec<LeaseId>) -> Result<Vec<Option<u64>>, ReadError> {
        let mut ttls = Vec::with_capacity(leases.len());
        for part in leases.chunks(KEEP_ALIVE_LEASES_MAX) {
            match self.lease(LeaseRequest::Ttls { leases: part.to_vec() }).await? {
                LeaseResponse::Ttls(these) if these.len() == part.len() => ttls.extend(these),
                _ => return Err(wrong_answer()),
            }
        }
        Ok(ttls)
    }

    async fn aged_ttls(&self, leases: Vec<LeaseId>) -> Result<Vec<Option<u64>>, ReadError> {
        let mut ttls = Vec::with_capacity(leases.len());
        for part in leases.chunks(KEEP_ALIVE_LEASES_MAX) {
            let request = GetAgedTtls { group: self.group(), leases: part.to_vec() };
            match self.shared.request(&request).await {
                Ok(these) if these.len() == part.len() => ttls.extend(these),
                Ok(_) => return Err(wrong_answer()),
                Err(error) => return Err(ReadError::Unavailable(error.to_string())),
            }
        }
        Ok(ttls)
    }

    async fn granted_ttls(
        &self,
        leases: Vec<LeaseId>,
        revision: Revision,
    ) -> Result<Option<Vec<Option<u64>>>, ReadError> {
        let mut ttls = Vec::with_capacity(leases.len());
        for part in leases.chunks(KEEP_ALIVE_LEASES_MAX) {
            let request = GetGrantedTtls { group: self.group(), leases: part.to_vec(), revision };
            match self.shared.request(&request).await {
                Ok(these) if these.len() == part.len() => ttls.extend(these),
                Ok(_) => return Err(wrong_answer()),
                Err(error) => return Err(ReadError::Unavailable(error.to_string())),
            }
        }
        Ok(Some(ttls))
    }

    async fn list(&self) -> Result<Vec<LeaseId>, ReadError> {
        let mut all = Vec::new();
        loop {
            let after = all.last().copied().unwrap_or(LeaseId::UNCHOSEN);
            match self.lease(LeaseRequest::List { after }).await? {
                LeaseResponse::List { leases, more } if !more || !leases.is_empty() => {
                    all.extend(leases);
                    if !more {
                        return Ok(all);
                    }
                }
                _ => return Err(wrong_answer()),
            }
        }
    }
}

#[async_trait]
impl Pins for ShardClient {
    async fn pin(
        &self,
        lease: LeaseId,
        revision: Option<Revision>,
    ) -> Result<Revision, WriteError> {
        lease.validate()?;
        match self.propose_once(Command::PinRevision { lease, revision }).await? {
            Reply::RevisionPinned { revision } => Ok(revision),
            other => Err(WriteError::maybe_applied(wrong_reply("PinRevision", &other))),
        }
    }
}

impl Client {
    /// Returns the time until a key expires, by its own TTL or by its lease. Returns `None` if the
    /// key does not exist, and `Some(None)` if it is permanent.
    ///
    /// # Errors
    /// See [`ReadError`].
    pub async fn key_ttl(&self, key: &Key) -> Result<Option<Option<Duration>>, ReadError> {
        retry_moved(&self.shared.options, || self.key_ttl_in_shard(key)).await
    }

    async fn key_ttl_in_shard(&self, key: &Key) -> Result<Option<Option<Duration>>, ReadError> {
        let shard = self.shard_for_key(key).await?;
        let mut ended = None;
        for _ in 0..TTL_ATTEMPTS_MAX {
            let mut reply = self.read(ReadRequest::one(key.clone())).await?;
            let Some(entry) = reply.values.pop().flatten() else { return Ok(None) };
            let Some(lease) = entry.lease else { return Ok(Some(None)) };
            // A lease that its home does not know is local to the shard, or about to end there.
            let is_local = lease.is_private() || ended == Some(lease);
            let leases: &dyn Leases = if is_local { &shard } else { self };
            if let Some(status) = leases.time_to_live(lease, false).await? {
                return Ok(Some(Some(Duration::from_millis(status.remaining_ms))));
            }
            ended = Some(lease);
        }
        Err(ReadError::Unavailable(format!("{key} is overwritten too often to read its TTL")))
    }

    /// The leases and pins of the store.
    async fn pins(&self) -> Result<&dyn Pins, ReadError> {
        Ok(self.topology().await?.pins())
    }

    /// The same for pinning a revision. Leases live in the current shards, which have no history
    /// from before the last resize.
    async fn pins_at(&self, revision: Option<Revision>) -> Result<&dyn Pins, WriteError> {
        let topology = self.topology().await.map_err(WriteError::after_read)?;
        let horizon = topology.since;
        if let Some(requested) = revision.filter(|revision| *revision < horizon) {
            return Err(WriteError::not_applied(Rejection::Compacted { requested, horizon }));
        }
        Ok(topology.pins())
    }

    /// Reads something of leases, wherever they are when their shards change.
    async fn read_leases<'a, T, A>(
        &'a self,
        read: impl Fn(&'a dyn Pins) -> A,
    ) -> Result<T, ReadError>
    where
        A: Future<Output = Result<T, ReadError>>,
    {
        retry_moved(&self.shared.options, || async { read(self.pins().await?).await }).await
    }

    /// Changes something of leases, once, wherever they are when their shards change.
    async fn change_leases<'a, T, A>(
        &'a self,
        change: impl Fn(&'a dyn Pins) -> A,
    ) -> Result<T, WriteError>
    where
        A: Future<Output = Result<T, WriteError>>,
    {
        let attempt = || async { change(self.pins().await.map_err(WriteError::after_read)?).await };
        retry_moved(&self.shared.options, attempt).await
    }
}

#[async_trait]
impl Leases for Client {
    async fn grant(&self, lease: Option<LeaseId>, ttl_ms: u64) -> Result<LeaseGrant, WriteError> {
        self.change_leases(|pins| pins.grant(lease, ttl_ms)).await
    }

    async fn grant_for(&self, key: &Key, ttl_ms: u64) -> Result<LeaseGrant, WriteError> {
        self.change_leases(|pins| pins.grant_for(key, ttl_ms)).await
    }

    async fn keep_alive(&self, leases: Vec<LeaseId>) -> Result<Vec<Option<u64>>, ReadError> {
        self.read_leases(|pins| pins.keep_alive(leases.clone())).await
    }

    async fn revoke(&self, lease: LeaseId) -> Result<LeaseRevocation, WriteError> {
        self.change_leases(|pins| pins.revoke(lease)).await
    }

    async fn time_to_live(
        &self,
        lease: LeaseId,
        with_keys: bool,
    ) -> Result<Option<LeaseStatus>, ReadError> {
        self.read_leases(|pins| pins.time_to_live(lease, with_keys)).await
    }

    async fn list(&self) -> Result<Vec<LeaseId>, ReadError> {
        self.read_leases(|pins| pins.list()).await
    }
}

#[async_trait]
impl Pins for Client {
    async fn pin(
        &self,
        lease: LeaseId,
        revision: Option<Revision>,
    ) -> Result<Revision, WriteError> {
        let attempt = || async { self.pins_at(revision).await?.pin(lease, revision).await };
        retry_moved(&self.shared.options, attempt).await
    }

    async fn pin_shards(
        &self,
        lease: LeaseId,
        revisions: BTreeMap<ShardId, Revision>,
    ) -> Result<(), WriteError> {
        let oldest = revisions.values().min().copied();
        let attempt =
            || async { self.pins_at(oldest).await?.pin_shards(lease, revisions.clone()).await };
        retry_moved(&self.shared.options, attempt).await
    }
}
