//! The declaration of what each encoded request touches.

use std::fmt;

use aspen_core::request::{
    Request, access, backup, commit, contention, credentials, etcd, gather, growth, health,
    integrity, replication, snapshot, sql, transfers, upgrade, watch,
};
use aspen_core::turn::Footprint;
use aspen_core::{KeyRange, ReadConflict};
use aspen_net::Ticket;

use super::{Scope, Verdict};

pub(in crate::service) enum Target<'a> {
    /// State of the caller's own connection.
    Caller,
    Keys(&'a KeyRange),
    Ranges(&'a [KeyRange]),
    Footprint(&'a Footprint),
    Reads(&'a [ReadConflict]),
    /// A named ticket.
    Ticket(&'a str),
    NewTicket(&'a access::IssueTicket),
    Sql,
    Cluster,
}

/// A request can be dispatched only if it implements this.
pub(in crate::service) trait Touches: Request {
    fn target(&self) -> Target<'_>;
}

macro_rules! targets {
    ($($($request:ty),+ => |$it:tt| $target:expr;)+) => {$($(
        impl Touches for $request {
            fn target(&self) -> Target<'_> {
                let $it = self;
                $target
            }
        }
    )+)+};
}

targets! {
    watch::QueuePolls, contention::EndClaim, health::GetLeader => |_| Target::Caller;
    contention::TakeTurn, contention::ProtectReads
        => |request| Target::Footprint(&request.claim.footprint);
    contention::GetContendedKeys => |request| Target::Keys(&request.range);
    gather::Gather => |gather| Target::Keys(&gather.request.within);
    snapshot::TakeSnapshot => |request| Target::Ranges(&request.ranges);
    commit::ValidateNow => |request| Target::Reads(&request.reads);
    sql::SqlStatement => |_| Target::Sql;
    snapshot::GetReadableRanges, commit::RenewLocks, commit::EndTransactions, health::GetTime
        => |_| Target::Caller;
    backup::GetBackupJob, credentials::GetCredentialsRevision, credentials::GetCredentials,
    credentials::RestoreCredentials, transfers::GetTransfers, backup::GetAgedTtls
        => |_| Target::Cluster;
    access::IssueTicket => |request| Target::NewTicket(request);
    access::ReissueTicket, access::RevokeTicket => |request| Target::Ticket(&request.name);
    access::ListTickets, access::GetCookies, backup::GetRestoringGroups, backup::GetGrantedTtls,
    etcd::HasEtcdKeyspace, etcd::CreateEtcdKeyspace, etcd::ProposeEtcd, etcd::GetEtcdAlarms,
    etcd::SwapEtcdAuth, integrity::VerifyGroup, integrity::GetIntegrity,
    replication::SetVoting,
    replication::SetReplication, replication::GetReplication, upgrade::GetBuildInfo,
    upgrade::GetUpgradeStatus, upgrade::FinishUpgrade, upgrade::RequireCapabilities,
    health::GetAilments, growth::GetLatencies, growth::GetSpace, growth::SetGrowth,
    growth::GetGrowth, etcd::DefragmentEtcd
        => |_| Target::Cluster;
}

impl Scope {
    pub(in crate::service) fn check_target(&self, target: Target<'_>) -> Verdict {
        match target {
            Target::Caller => Ok(()),
            Target::Sql => Err(self.excludes("SQL")),
            Target::Keys(range) => self.check_range(range),
            Target::Ranges(ranges) => ranges.iter().try_for_each(|range| self.check_range(range)),
            Target::Reads(reads) => reads.iter().try_for_each(|read| self.check_read(read)),
            Target::Footprint(footprint) => {
                footprint.keys().try_for_each(|key| self.check_key(key))?;
                footprint.ranges().try_for_each(|range| self.check_range(range))
            }
            Target::Ticket(_) | Target::NewTicket(_) | Target::Cluster => {
                Err(self.excludes("requests about the cluster"))
            }
        }
    }
}

/// What the audit log adds to the request's label.
impl fmt::Display for Target<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            // Somebody may pass the ticket itself instead of its name.
            Self::Ticket(name) => write!(f, " {}", Ticket::redact(name)),
            Self::NewTicket(access::IssueTicket { name, id, rights, prefixes, .. }) => {
                write!(f, " {}", Ticket::redact(&format!("{name} {id} {rights:?} {prefixes:?}")))
            }
            Self::Caller
            | Self::Keys(_)
            | Self::Ranges(_)
            | Self::Footprint(_)
            | Self::Reads(_)
            | Self::Sql
            | Self::Cluster => Ok(()),
        }
    }
}
