//! Endpoint hook that refuses keys of non-members, before any stream is accepted.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use aspen_core::EndpointKey;
use aspen_core::runtime::{self, Instant};
use iroh::endpoint::{AfterHandshakeOutcome, Connection, EndpointHooks};
use parking_lot::Mutex;

use crate::access::members::Members;
use crate::connection::close::CloseCode;
use crate::connection::endpoint::endpoint_key;
use crate::connection::registry::Connections;
use crate::protocol::Protocol;

/// A refused node keeps trying, so each key is logged once in this time.
const LOG_AGAIN_AFTER: Duration = Duration::from_secs(600);
const LOGGED_KEYS_MAX: usize = 64;

/// Refuses connections on members' protocols at the end of the handshake, by their key.
#[derive(Clone, Debug)]
pub(crate) struct MembershipGate {
    pub(crate) members: Arc<Members>,
    pub(crate) connections: Arc<Connections>,
    pub(crate) logged: Arc<Mutex<BTreeMap<EndpointKey, Instant>>>,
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
        let mut logged = self.logged.lock();
        logged.retain(|_, at| runtime::elapsed(*at) < LOG_AGAIN_AFTER);
        if logged.len() < LOGGED_KEYS_MAX && !logged.contains_key(&key) {
            logged.insert(key, runtime::now());
            tracing::warn!(%key, "refused a connection: the key is no member's");
        }
        AfterHandshakeOutcome::Reject {
            error_code: CloseCode::NotMember.into(),
            reason: b"the caller's key is no member's".to_vec(),
        }
    }
}
