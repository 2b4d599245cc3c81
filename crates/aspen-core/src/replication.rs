//! Commands and messages, for users of `aspen-raft`, `aspen-storage` and `aspen-net`.

pub(crate) mod consistent_cut;
pub(crate) mod participant;
pub(crate) mod protocol;
pub(crate) mod session;
pub(crate) mod transaction_part;
pub(crate) mod transport;

pub use self::participant::{Participant, Shards, Validation};
pub use self::protocol::{
    Caller, ClientRequest, ClientResponse, ControlRequest, ControlResponse, JoinReply, JoinRequest,
    RequestHandler,
};
pub use self::session::SessionStamp;
pub use self::transport::{
    Lane, PeerHandler, PeerRejection, PeerRequest, Transport, TransportError,
};
pub use crate::command::{
    Command, CommitReply, CommitStep, LoadEntry, LockHeld, Proposal, ProposalBatch, Reply,
    Resolution, TransactionId,
};
pub use crate::id::{ClientId, LogIndex, Term};
pub use crate::kv::lease::{LeaseRequest, LeaseResponse};
