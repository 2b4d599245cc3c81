//! Requests that back up and restore named tickets and etcd's users.

use std::fmt;

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use super::access::TicketRecord;
use crate::Revision;

/// A cluster's access control. It has password hashes, but no key that signs tickets or tokens.
#[derive(Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Credentials {
    /// etcd's users, roles and whether authentication is on, as the gateway encodes them.
    pub etcd_auth: Bytes,
    /// The definitions of the named tickets that are not revoked.
    pub tickets: Vec<TicketRecord>,
}

impl Credentials {
    /// Returns whether etcd's authentication is on.
    pub fn protects_etcd(&self) -> bool {
        // Nodes without the gateway have no protobuf decoder. The flag is field 2, after a varint.
        let mut rest = &self.etcd_auth[..];
        if let [0x08, varint @ ..] = rest {
            rest = varint.splitn(2, |byte| *byte < 0x80).nth(1).unwrap_or_default();
        }
        rest.starts_with(&[0x10, 1])
    }
}

/// Omits the password hashes.
impl fmt::Debug for Credentials {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Credentials")
            .field("protects_etcd", &self.protects_etcd())
            .field("tickets", &self.tickets)
            .finish_non_exhaustive()
    }
}

/// Asks for the meta group's revision at which the credentials last changed. Unlike
/// [`GetCredentials`], it can be polled without filling the audit log.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct GetCredentialsRevision {
    /// Whether the node may answer without a quorum.
    pub is_stale: bool,
}

/// Asks for the credentials.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct GetCredentials {
    /// Only a node whose replica of the meta group has reached this revision answers.
    pub at_least: Revision,
}

/// Installs the credentials of a backup atomically.
///
/// Active tickets get new ids, and therefore new secrets; names that the cluster knows are skipped.
/// etcd's users and roles are replaced, unless there are none or that would turn authentication
/// off.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RestoreCredentials {
    /// The backup's credentials.
    pub credentials: Credentials,
}
