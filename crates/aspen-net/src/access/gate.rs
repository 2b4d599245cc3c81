//! Endpoint hook that refuses keys of non-members, before any stream is accepted.

use std::sync::Arc;

use iroh::endpoint::{AfterHandshakeOutcome, Connection, EndpointHooks};

use crate::access::members::Members;
use crate::connection::close::CloseCode;
use crate::connection::endpoint::endpoint_key;
use crate::connection::registry::Connections;
use crate::protocol::Protocol;

/// Refuses connections on members' protocols at the end of the handshake, by their key.
#[derive(Clone, Debug)]
pub(crate) struct MembershipGate {
    pub(crate) members: Arc<Members>,
    pub(crate) connections: Arc<Connections>,
}

impl EndpointHooks for MembershipGate {
    async fn after_handshake<'a>(&'a self, connection: &'a Connection) -> AfterHandshakeOutcome {
        // The hook also runs for outbound connections, which need no check.
        if connection.side().is_client() {
            return AfterHandshakeOutcome::accept();
        }
        match Protocol::from_alpn(connection.alpn()) {
            Some(protocol) if !protocol.is_members_only() => AfterHandshakeOutcome::accept(),
            Some(_) if self.members.admits(endpoint_key(connection.remote_id())) => {
                AfterHandshakeOutcome::accept()
            }
            _ => self.reject(connection),
        }
    }
}

impl MembershipGate {
    fn reject(&self, connection: &Connection) -> AfterHandshakeOutcome {
        self.connections.count_rejected();
        let key = endpoint_key(connection.remote_id());
        tracing::warn!(%key, "refused a connection: the key is no member's");
        AfterHandshakeOutcome::Reject {
            error_code: CloseCode::NotMember.into(),
            reason: b"the caller's key is no member's".to_vec(),
        }
    }
}
