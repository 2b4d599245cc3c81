//! The table of requests.

use bytes::Bytes;

use super::{
    BatchClass, Request, RequestId, RequestSpec, access, backup, commit, contention, credentials,
    etcd, gather, growth, health, integrity, replication, snapshot, sql, transfers, upgrade, watch,
};
use crate::capability::Capabilities;
use crate::pacing::ClusterLatencies;
use crate::turn::Grant;
use crate::{
    GatherReply, GroupId, KeyRange, NodeId, Reply, Revision, Rights, ShardId, SqlError, Term,
    Validation, WriteError,
};

/// Implements [`Request`] for each row.
macro_rules! requests {
    ($(
        $id:literal $label:literal $rights:ident $batch:ident $server:ident:
        $request:ty => $response:ty;
    )+) => {$(
        impl Request for $request {
            type Response = $response;
            const SPEC: RequestSpec = RequestSpec {
                id: RequestId($id),
                label: $label,
                rights: Rights::$rights,
                batch: BatchClass::$batch,
            };

            fn leader_of(&self) -> Option<GroupId> {
                leader_of!($server, self)
            }
        }
    )+};
}

/// Who serves a request: any node, or the leader of the meta group, of the etcd keyspace, or of the
/// group in the request's field `group`.
macro_rules! leader_of {
    (any, $request:ident) => {
        None
    };
    (meta, $request:ident) => {
        Some(GroupId::META)
    };
    (etcd, $request:ident) => {
        Some(GroupId::ETCD)
    };
    (group, $request:ident) => {
        Some($request.group)
    };
}

// A row has the id, the label, the rights, the batch class, the server, the request and its
// response. Ids are never reused: 7 and 50 are retired.
requests! {
    1 "build_info" Read Local any: upgrade::GetBuildInfo => upgrade::BuildInfo;
    2 "upgrade_status" Read Alone any: upgrade::GetUpgradeStatus => upgrade::UpgradeStatus;
    3 "finish_upgrade" Admin Alone meta: upgrade::FinishUpgrade => Capabilities;
    4 "require_capabilities" Admin Read any: upgrade::RequireCapabilities => ();
    5 "set_replication" Admin Write meta: replication::SetReplication => ();
    6 "replication_status" Read Alone meta: replication::GetReplication
        => replication::ReplicationStatus;
    8 "restoring_groups" Read Alone any: backup::GetRestoringGroups => Vec<GroupId>;
    9 "granted_ttls" Read Alone group: backup::GetGrantedTtls => Vec<Option<u64>>;
    10 "verify_group" Admin Alone group: integrity::VerifyGroup => Option<integrity::Verification>;
    11 "integrity" Read Alone any: integrity::GetIntegrity => Vec<integrity::NodeIntegrity>;
    12 "queue_polls" Read Local any: watch::QueuePolls => bool;
    13 "has_etcd_keyspace" Read Alone any: etcd::HasEtcdKeyspace => bool;
    14 "create_etcd_keyspace" Admin Alone meta: etcd::CreateEtcdKeyspace => ();
    15 "propose_etcd" Admin Write etcd: etcd::ProposeEtcd => Result<Reply, WriteError>;
    16 "issue_ticket" Admin Alone meta: access::IssueTicket => String;
    17 "reissue_ticket" Admin Alone meta: access::ReissueTicket => String;
    18 "revoke_ticket" Admin Alone meta: access::RevokeTicket => ();
    19 "list_tickets" Admin Alone meta: access::ListTickets => Vec<access::TicketRecord>;
    20 "cookies" Read Alone any: access::GetCookies => Vec<(NodeId, access::CookieReport)>;
    21 "etcd_alarms" Read Alone any: etcd::GetEtcdAlarms => Vec<(u64, i32)>;
    22 "swap_etcd_auth" Admin Alone meta: etcd::SwapEtcdAuth => Bytes;
    23 "take_turn" Write Alone group: contention::TakeTurn => Option<Grant>;
    24 "protect_reads" Write Write group: contention::ProtectReads => ();
    25 "end_claim" Write Local group: contention::EndClaim => ();
    26 "get_contended_keys" Read Alone any: contention::GetContendedKeys
        => Vec<contention::ContendedKey>;
    27 "get_leader" Read Local any: health::GetLeader => Option<(Term, NodeId)>;
    28 "get_ailments" Read Alone any: health::GetAilments => Vec<(NodeId, Vec<health::Ailment>)>;
    29 "credentials_revision" Read Alone any: credentials::GetCredentialsRevision => Revision;
    30 "get_credentials" Admin Alone any: credentials::GetCredentials => credentials::Credentials;
    31 "restore_credentials" Admin Alone meta: credentials::RestoreCredentials => ();
    32 "backup_job" Read Alone any: backup::GetBackupJob => Option<backup::BackupJob>;
    33 "get_latencies" Read Alone any: growth::GetLatencies => ClusterLatencies;
    34 "get_space" Read Alone any: growth::GetSpace => growth::NodeSpace;
    35 "set_growth" Admin Write meta: growth::SetGrowth => ();
    36 "get_growth" Read Alone meta: growth::GetGrowth => Option<growth::GrowthStatus>;
    37 "defragment_etcd" Admin Write etcd: etcd::DefragmentEtcd => ();
    38 "get_transfers" Read Alone any: transfers::GetTransfers => Vec<transfers::NodeTransfers>;
    39 "take_snapshot" Read Alone group: snapshot::TakeSnapshot
        => Result<Vec<(ShardId, Revision)>, WriteError>;
    40 "readable_ranges" Read Local any: snapshot::GetReadableRanges => Vec<KeyRange>;
    41 "aged_ttls" Read Alone group: backup::GetAgedTtls => Vec<Option<u64>>;
    44 "sql_statement" Read Alone any: sql::SqlStatement => Result<Option<sql::SqlPage>, SqlError>;
    45 "validate_now" Read Read group: commit::ValidateNow => Option<Validation>;
    48 "renew_locks" Write Local group: commit::RenewLocks => ();
    49 "get_time" Read Local any: health::GetTime => u64;
    51 "set_voting" Admin Write meta: replication::SetVoting => ();
    52 "end_transactions" Write Write group: commit::EndTransactions => bool;
    53 "gather" Read Read group: gather::Gather => GatherReply;
}
