//! The interface between the gateway and the replicated keyspace.

use aspen_core::etcd::EtcdCommand;
use aspen_core::{
    Key, KeyRange, KeyValue, LeaseGrant, LeaseId, Leases, ReadError, Reply, Revision, ScanPage,
    ScanRequest, Term, WatchEvent, WatchPosition, WriteError,
};
use async_trait::async_trait;
use bytes::Bytes;

use crate::Error;
use crate::proto::{AlarmMember, Member, StatusResponse};

/// The position of the local replica.
#[derive(Clone, Copy, Debug, Default)]
#[doc(hidden)]
pub struct ReplicaState {
    pub revision: Revision,
    /// One below the revision of the last compaction; see [`aspen_core::etcd`].
    pub horizon: Revision,
    pub term: Term,
}

/// The users and roles in the cluster's registry.
#[doc(hidden)]
pub struct StoredAuth {
    /// The registry's revision.
    pub revision: Revision,
    pub encoded: Bytes,
    pub token_key: Option<[u8; 32]>,
}

/// How old the users and roles may be.
#[derive(Clone, Copy)]
#[doc(hidden)]
pub enum AuthAge {
    /// They include every acknowledged change.
    Current,
    /// They were current some seconds ago.
    Recent,
    Any,
}

/// A node with a replica of the etcd keyspace. Reads and watches use that replica; writes and
/// leases go to the leader. Only `aspen-node` implements this trait.
#[async_trait]
#[doc(hidden)]
pub trait Backend: Send + Sync + 'static {
    /// Returns the ids of the cluster and of this member.
    fn ids(&self) -> (u64, u64);

    /// Returns the replica's position, or why the replica cannot be used.
    fn state(&self) -> Result<ReplicaState, ReadError>;

    /// See [`aspen_core::upkeep::UpkeepRecord::aged_revision`].
    fn aged_revision(
        &self,
        _interval: std::time::Duration,
        _age: std::time::Duration,
    ) -> Option<aspen_core::Revision> {
        None
    }

    /// Returns whether the group can commit, as far as the replica knows.
    fn has_leader(&self) -> bool;

    /// Waits until the replica has applied every write that was acknowledged before the call.
    async fn catch_up(&self) -> Result<(), ReadError>;

    /// Returns whether the replica lags so far that a client should read at another gateway.
    async fn is_outpaced(&self) -> bool {
        false
    }

    /// Waits until the replica has reached a revision.
    async fn reach(&self, revision: Revision);

    /// Reads keys, each at its revision.
    async fn read(&self, keys: Vec<(Key, Revision)>) -> Result<Vec<Option<KeyValue>>, ReadError>;

    /// Reads a page at a revision.
    async fn scan(&self, request: ScanRequest, at: Revision) -> Result<ScanPage, ReadError>;

    /// Returns a bounded batch of changes, and the position up to which they are complete. Changes
    /// that were compacted very recently may still be returned.
    async fn changes(
        &self,
        range: KeyRange,
        after: WatchPosition,
        until: Revision,
    ) -> Result<(Vec<WatchEvent>, WatchPosition), ReadError>;

    /// Runs a command exactly once. A rejection is an error.
    async fn propose(&self, command: EtcdCommand) -> Result<Reply, WriteError>;

    /// Sends [`aspen_core::request::etcd::DefragmentEtcd`].
    async fn defragment(&self, _revision: Revision) -> Result<(), Error> {
        Ok(())
    }

    /// Returns the keyspace's leases.
    fn leases(&self) -> &dyn Leases;

    /// Keeps the latest revision readable for as long as a lease lasts, and returns it.
    async fn pin(&self, lease: LeaseId) -> Result<Revision, WriteError>;

    /// Returns the leases in the local replica.
    async fn granted_leases(&self) -> Result<Vec<LeaseGrant>, ReadError>;

    /// Returns the voters and the gateways. A gateway keeps its client URLs while it is down.
    fn members(&self) -> Vec<Member>;

    /// Returns the sizes, the leader and the log positions.
    async fn status(&self) -> StatusResponse;

    /// Describes the stall of this node's storage, if there is one.
    fn stall(&self) -> Option<String> {
        None
    }

    /// Waits until members, alarms and users are current.
    async fn refresh_cluster(&self) -> Result<(), ReadError>;

    /// Returns the alarms that clients have raised.
    fn alarms(&self) -> Vec<AlarmMember>;

    /// Returns whether this node's disk is too full for puts.
    fn is_disk_full(&self) -> bool;

    /// Raises or clears an alarm for the whole cluster.
    async fn set_alarm(&self, alarm: &AlarmMember, is_raised: bool) -> Result<(), WriteError>;

    /// Returns the users and roles. Fails if the node cannot tell that they are new enough.
    async fn auth(&self, age: AuthAge) -> Result<StoredAuth, ReadError>;

    /// Replaces the users and roles unless they have changed, and returns whether it did.
    async fn swap_auth(&self, expected: Bytes, new: Bytes) -> Result<bool, Error>;

    /// Logs a denial, or an administrative request.
    fn audit(&self, who: &str, what: &str, denial: Option<&Error>);

    /// Returns the keys of a lease in the local replica.
    async fn leased(&self, lease: LeaseId) -> Result<Vec<Key>, ReadError>;

    /// Transfers the leadership to a voter.
    async fn move_leader(&self, member: u64) -> Result<(), Error>;
}
