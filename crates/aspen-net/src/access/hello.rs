//! The hello: authentication of the caller on every connection except joins.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use aspen_core::access::TicketHandler;
use aspen_core::request::RequestError;
use aspen_core::{ClusterId, ErrorKind, NodeId, RequestHandler, Rights, TicketId};
use iroh::endpoint::Connection;
use serde::{Deserialize, Serialize};

use crate::Grant;
use crate::access::grant::GrantClaims;
use crate::access::keyring::Keyring;
use crate::access::members::Members;
use crate::connection::close::{CloseCode, close};
use crate::connection::frame::{UNAUTHENTICATED_FRAME_BYTES_MAX, read_frame, write_frame};
use crate::node::ticket_quota::{TicketQuota, TicketQuotas};

/// The message that the dialling side sends on its first stream.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct Hello {
    /// The cluster that it wants to talk to.
    pub(crate) cluster: ClusterId,
    /// Its right to do so.
    pub(crate) credential: Credential,
}

/// A caller's credential.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) enum Credential {
    /// None. The node refuses it with a reason that says so.
    Nothing,
    /// A member: its key is in the list of members.
    Member {
        /// Its id.
        node: NodeId,
    },
    /// The holder of a grant.
    Grant {
        /// The grant's claims.
        claims: GrantClaims,
        /// Proof that the caller knows the grant's secret, bound to the connection.
        proof: [u8; 32],
    },
}

/// The answer to a hello that is accepted; a refusal closes the connection with its reason.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct Welcome;

/// The identity that the dialling side authenticates with.
#[derive(Clone, Debug)]
pub(crate) enum Identity {
    /// A client, with the content of its ticket.
    Client {
        /// The cluster.
        cluster: ClusterId,
        /// Its grant, if the ticket has one.
        grant: Option<Grant>,
    },
    /// A node, of the cluster that its list of members belongs to.
    Node(NodeId),
}

/// The rights of an authenticated caller.
pub(crate) struct Admitted {
    /// What it may do.
    pub(crate) rights: Rights,
    /// Until when, in Unix milliseconds.
    pub(crate) expires_ms: Option<u64>,
    /// Its ticket; `None` for a member.
    pub(crate) ticket: Option<TicketId>,
    /// Whether the ticket was issued with the secondary cookie.
    pub(crate) is_secondary: bool,
    /// The handler of a named ticket.
    pub(crate) named: Option<Arc<dyn TicketHandler>>,
    /// The budgets of a scoped ticket.
    pub(crate) quota: Option<Arc<TicketQuota>>,
}

/// Why a hello is refused.
#[derive(Debug)]
pub(crate) struct Refusal {
    /// The close code.
    pub(crate) code: CloseCode,
    /// The reason in words, which the caller can show.
    pub(crate) reason: String,
}

impl Refusal {
    /// Closes the connection while the streams of the exchange are still open: their end must not
    /// overtake the reason.
    pub(crate) fn closing(self, connection: &Connection) -> Self {
        close(connection, self.code, &self.reason);
        self
    }
}

/// Another node may honour a named ticket that this one cannot check.
impl From<RequestError> for Refusal {
    fn from(error: RequestError) -> Self {
        let is_final = matches!(error.kind(), ErrorKind::Denied | ErrorKind::Invalid);
        let code = if is_final { CloseCode::Denied } else { CloseCode::NotReady };
        Self { code, reason: error.to_string() }
    }
}

/// Sends the hello on a new connection and waits until it is accepted. Returns the silence after
/// which the node counts as dead, if it has accepted the connection as a quiet one.
pub(crate) async fn say_hello(
    connection: &Connection,
    hello: &Hello,
) -> io::Result<Option<Duration>> {
    let (mut send, mut recv) = connection.open_bi().await.map_err(io::Error::from)?;
    write_frame(&mut send, hello).await?;
    send.finish().map_err(io::Error::other)?;
    read_frame::<Welcome>(&mut recv, UNAUTHENTICATED_FRAME_BYTES_MAX).await?;
    let idle_timeout_ms = read_frame(&mut recv, UNAUTHENTICATED_FRAME_BYTES_MAX).await;
    Ok(idle_timeout_ms.ok().map(Duration::from_millis))
}

/// Waits for the caller's hello and checks it; on success the welcome has been sent.
pub(crate) async fn receive_hello(
    connection: &Connection,
    members: &Members,
    cookies: &Keyring,
    requests: &Arc<dyn RequestHandler>,
    quotas: &TicketQuotas,
    quiet_timeout_ms: Option<u64>,
) -> Result<Admitted, Refusal> {
    let malformed = |error: io::Error| Refusal {
        code: CloseCode::Malformed,
        reason: format!("malformed hello: {error}"),
    };
    let (mut send, mut recv) =
        connection.accept_bi().await.map_err(|error| malformed(error.into()))?;
    let hello: Hello =
        read_frame(&mut recv, UNAUTHENTICATED_FRAME_BYTES_MAX).await.map_err(malformed)?;
    let checked = authenticate(connection, members, cookies, hello);
    let mut admitted = checked.map_err(|refusal| refusal.closing(connection))?;
    if let Some(ticket) = admitted.ticket.filter(|ticket| ticket.is_named()) {
        let handler = requests.clone().for_ticket(ticket).await;
        let handler = handler.map_err(|error| Refusal::from(error).closing(connection))?;
        let quota = handler.is_scoped().then(|| quotas.connect(ticket)).transpose();
        admitted.quota = quota.map_err(|refusal| refusal.closing(connection))?;
        admitted.named = Some(handler);
    }
    write_frame(&mut send, &Welcome).await.map_err(malformed)?;
    if let Some(timeout_ms) = quiet_timeout_ms {
        write_frame(&mut send, &timeout_ms).await.map_err(malformed)?;
    }
    Ok(admitted)
}

fn authenticate(
    connection: &Connection,
    members: &Members,
    cookies: &Keyring,
    hello: Hello,
) -> Result<Admitted, Refusal> {
    let Some(cluster) = members.cluster() else {
        return Err(Refusal {
            code: CloseCode::NotReady,
            reason: "this node belongs to no cluster yet".to_owned(),
        });
    };
    if hello.cluster != cluster {
        let theirs = hello.cluster;
        return denied(format!(
            "the caller expects cluster {theirs}, but this node is in {cluster}"
        ));
    }
    let caller = crate::connection::endpoint::endpoint_key(connection.remote_id());
    match hello.credential {
        Credential::Nothing => denied("the ticket holds no grant; ask for a client ticket"),
        Credential::Member { node } if members.node_of(caller) == Some(node) => Ok(Admitted {
            rights: Rights::Admin,
            expires_ms: None,
            ticket: None,
            is_secondary: false,
            named: None,
            quota: None,
        }),
        Credential::Member { node } => {
            Err(Refusal { code: CloseCode::NotMember, reason: not_member(node) })
        }
        Credential::Grant { claims, proof } => {
            let proves = |cookie| claims.verify(cookie, cluster, connection, proof);
            check_grant(cookies.accepted().position(proves), &claims)
        }
    }
}

/// `cookie` is the position of the cookie that the proof matches.
fn check_grant(cookie: Option<usize>, claims: &GrantClaims) -> Result<Admitted, Refusal> {
    // The proof comes first: without it, the expiry date may be forged.
    if cookie.is_none() {
        return denied(
            "the grant was not issued by this cluster, or was altered; ask for a new ticket",
        );
    }
    // The handler of a named ticket refuses it, and logs its name.
    if claims.is_expired() && !TicketId::new(claims.nonce).is_named() {
        return denied("the grant has expired; ask for a new ticket");
    }
    Ok(Admitted {
        rights: claims.rights,
        expires_ms: claims.expires_ms,
        ticket: Some(TicketId::new(claims.nonce)),
        is_secondary: cookie != Some(0),
        named: None,
        quota: None,
    })
}

fn denied(reason: impl Into<String>) -> Result<Admitted, Refusal> {
    Err(Refusal { code: CloseCode::Denied, reason: reason.into() })
}

fn not_member(node: NodeId) -> String {
    format!("the caller's key does not match node {node} of this cluster")
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, clippy::panic)]
    use aspen_core::codec;
    use data_encoding::HEXLOWER;

    use super::*;

    /// A test that fails here means that old and new programs do not understand each other: it
    /// takes a new protocol name.
    #[test]
    fn the_bytes_of_a_hello_are_pinned() {
        let hello = |credential| {
            let hello = Hello { cluster: ClusterId::new([1; 16]), credential };
            HEXLOWER.encode(&codec::encode(&hello).unwrap())
        };
        let cluster = "01".repeat(16);
        assert_eq!(hello(Credential::Nothing), format!("{cluster}00"));
        let member = Credential::Member { node: NodeId::new(7) };
        assert_eq!(hello(member), format!("{cluster}0107"));
        let claims = GrantClaims { rights: Rights::Write, expires_ms: Some(5), nonce: [2; 16] };
        let (nonce, proof) = ("02".repeat(16), "03".repeat(32));
        let grant = Credential::Grant { claims, proof: [3; 32] };
        assert_eq!(hello(grant), format!("{cluster}02010105{nonce}{proof}"));
        assert_eq!(codec::encode(&Welcome).unwrap().len(), 0);
    }
}
