//! Close codes of connections and reset codes of streams, in one place so that none is reused.

use iroh::endpoint::{Connection, ConnectionError, VarInt};

/// The application close codes. 1 is not used.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[repr(u32)]
pub(crate) enum CloseCode {
    /// The connection is no longer needed.
    Done = 0,
    /// The process is stopping.
    Shutdown = 2,
    /// The key is not a member's.
    NotMember = 3,
    /// The credential is not valid.
    Denied = 4,
    /// The proof of the cookie is not valid.
    Cookie = 5,
    /// Too many connections or handshakes.
    Busy = 6,
    /// The node does not belong to a cluster yet.
    NotReady = 7,
    /// The bytes do not follow the protocol.
    Malformed = 8,
}

impl CloseCode {
    const ALL: [Self; 8] = [
        Self::Done,
        Self::Shutdown,
        Self::NotMember,
        Self::Denied,
        Self::Cookie,
        Self::Busy,
        Self::NotReady,
        Self::Malformed,
    ];

    fn from_wire(code: u64) -> Option<Self> {
        Self::ALL.into_iter().find(|known| u64::from(*known as u32) == code)
    }
}

impl From<CloseCode> for VarInt {
    fn from(code: CloseCode) -> Self {
        Self::from_u32(code as u32)
    }
}

/// Why a node reset a stream without handling its request. Every release expects these numbers,
/// which differ from irpc's.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[repr(u32)]
pub(crate) enum ResetCode {
    /// The request exceeds the limit.
    TooLarge = 1,
    /// The request is malformed, incomplete or from a later version.
    Undecodable = 2,
}

impl From<ResetCode> for VarInt {
    fn from(code: ResetCode) -> Self {
        Self::from_u32(code as u32)
    }
}

/// Closes a connection with a reason in words, which the peer can show.
pub(crate) fn close(connection: &Connection, code: CloseCode, reason: &str) {
    connection.close(code.into(), reason.as_bytes());
}

/// The code and reason with which the peer closed the connection, if it did.
pub(crate) fn close_cause(connection: &Connection) -> Option<(CloseCode, String)> {
    match connection.close_reason()? {
        ConnectionError::ApplicationClosed(cause) => {
            let code = CloseCode::from_wire(cause.error_code.into_inner())?;
            Some((code, String::from_utf8_lossy(&cause.reason).into_owned()))
        }
        _ => None,
    }
}
