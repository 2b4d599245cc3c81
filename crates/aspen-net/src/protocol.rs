//! The wire protocols and their messages.
//!
//! irpc encodes messages with postcard, each after its length as a varint, every request on a
//! stream of its own. Field and variant order is the wire format.

use aspen_core::codec::bounded::bounded_by;
use aspen_core::request::{EncodedRequest, EncodedResponse};
use aspen_core::runtime::trace::TraceContext;
use aspen_core::{
    ClientRequest, ClientResponse, EndpointKey, Lane, MESSAGE_BYTES_MAX, PeerRejection, PeerRequest,
};
use bytes::Bytes;
use irpc::channel::{mpsc, oneshot};
use irpc::rpc::RemoteService;
use irpc::rpc_requests;
use serde::{Deserialize, Serialize};

use crate::client::batch::BATCH_REQUESTS_MAX;

/// The purpose of a connection; the number in its name is the protocol's version.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Protocol {
    /// Members: heartbeats, votes and log entries.
    Consensus,
    /// Members: snapshots and other bulk.
    Bulk,
    /// Clients, and members that forward requests.
    Client,
    /// Processes that ask to become nodes.
    Join,
}

impl Protocol {
    /// Every protocol.
    pub(crate) const ALL: [Self; 4] = [Self::Consensus, Self::Bulk, Self::Client, Self::Join];

    /// The name in the TLS handshake.
    pub(crate) const fn alpn(self) -> &'static [u8] {
        match self {
            Self::Consensus => b"aspen/raft/5",
            Self::Bulk => b"aspen/bulk/1",
            Self::Client => b"aspen/client/2",
            Self::Join => b"aspen/join/2",
        }
    }

    /// The protocol of a name.
    pub(crate) fn from_alpn(alpn: &[u8]) -> Option<Self> {
        Self::ALL.into_iter().find(|protocol| protocol.alpn() == alpn)
    }

    /// Whether only members may use it.
    pub(crate) const fn is_members_only(self) -> bool {
        matches!(self, Self::Consensus | Self::Bulk)
    }
}

impl From<Lane> for Protocol {
    fn from(lane: Lane) -> Self {
        match lane {
            Lane::Consensus => Self::Consensus,
            Lane::Bulk => Self::Bulk,
        }
    }
}

/// The longest encoded request, in bytes: a message's payload and what frames it.
pub(crate) const REQUEST_BYTES_MAX: usize = MESSAGE_BYTES_MAX + 4 * 1024;

const _: () = assert!(REQUEST_BYTES_MAX < irpc::rpc::MAX_MESSAGE_SIZE as usize);

/// The first message of a stream.
pub(crate) trait Request: RemoteService {
    /// Whether the caller sends nothing else on the stream.
    fn is_whole_stream(&self) -> bool;
}

/// Between members, on [`Protocol::Consensus`] and [`Protocol::Bulk`].
#[rpc_requests(message = PeerMessage)]
#[derive(Debug, Serialize, Deserialize)]
pub(crate) enum PeerService {
    /// One message for a group's replica.
    #[rpc(tx = oneshot::Sender<Result<Bytes, PeerRejection>>)]
    Peer(PeerCall),
    /// Small messages of all groups, on one stream for the life of the connection. Each is
    /// answered when it has been handled, in any order.
    #[rpc(
        rx = mpsc::Receiver<Vec<Numbered<PeerRequest>>>,
        tx = mpsc::Sender<Vec<Numbered<Result<Bytes, PeerRejection>>>>
    )]
    Calls(PeerCalls),
}

impl Request for PeerService {
    fn is_whole_stream(&self) -> bool {
        matches!(self, Self::Peer(_))
    }
}

/// A message for a group's replica.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct PeerCall(pub(crate) PeerRequest);

/// Opens a stream that many calls share.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct PeerCalls;

/// How many calls, or answers, one message of a shared stream holds. More costs less for each; with
/// fewer, a heartbeat waits for fewer others.
pub(crate) const CALLS_PER_MESSAGE_MAX: usize = 64;

/// A call on a shared stream, or the answer to the call of the same number.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct Numbered<T> {
    pub(crate) number: u64,
    pub(crate) content: T,
}

/// From clients, on [`Protocol::Client`].
#[rpc_requests(message = ClientMessage)]
#[derive(Debug, Serialize, Deserialize)]
pub(crate) enum ClientService {
    /// Independent requests. The answers come in the same order, in as many messages as it takes to
    /// keep each below the message limit.
    #[rpc(tx = mpsc::Sender<Vec<ClientResponse>>)]
    Batch(BatchCall),
    /// One request that is part of a trace, answered as a batch of one.
    #[rpc(tx = mpsc::Sender<Vec<ClientResponse>>)]
    Traced(TracedCall),
    /// The contents of [`ClientRequest::Encoded`] requests, answered like a batch.
    #[rpc(tx = mpsc::Sender<Vec<EncodedResponse>>)]
    Encoded(EncodedCall),
    /// Requests to several groups. Each response has the position of its request, and does not wait
    /// for other groups.
    #[rpc(tx = mpsc::Sender<Vec<Numbered<ClientResponse>>>)]
    Mixed(MixedCall),
    /// The same for encoded requests.
    #[rpc(tx = mpsc::Sender<Vec<Numbered<EncodedResponse>>>)]
    MixedEncoded(MixedEncodedCall),
    /// Answered when the event happens. The stream ends without an answer if the node cannot tell.
    #[rpc(tx = mpsc::Sender<()>)]
    Await(MemberEvent),
}

/// What an idle client would otherwise have to ask about again and again.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(crate) enum MemberEvent {
    /// The node loses its connection to this member.
    Lost(EndpointKey),
    /// The cluster has more members than this.
    MoreThan(usize),
}

#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct MixedCall(#[serde(with = "requests_bound")] pub(crate) Vec<ClientRequest>);

#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct MixedEncodedCall(
    #[serde(with = "requests_bound")] pub(crate) Vec<EncodedRequest>,
);

/// Encoded requests, with the context of the trace that they are part of.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct EncodedCall(
    pub(crate) Option<TraceContext>,
    #[serde(with = "requests_bound")] pub(crate) Vec<EncodedRequest>,
);

/// A request with the context of its trace.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct TracedCall(pub(crate) TraceContext, pub(crate) Box<ClientRequest>);

impl Request for ClientService {
    fn is_whole_stream(&self) -> bool {
        true
    }
}

/// Independent requests that travel together, at most
/// [`crate::BATCH_REQUESTS_MAX`].
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct BatchCall(#[serde(with = "requests_bound")] pub(crate) Vec<ClientRequest>);

// A request takes a few bytes in a message and many times that in memory.
bounded_by!(requests_bound, BATCH_REQUESTS_MAX);

#[cfg(test)]
#[allow(clippy::unwrap_used, clippy::panic)]
mod tests {
    use aspen_core::{ControlRequest, codec};

    use super::*;

    fn batch(requests: usize) -> BatchCall {
        BatchCall(vec![ClientRequest::Control(ControlRequest::Status); requests])
    }

    #[test]
    fn the_largest_batch_is_encoded_as_a_plain_sequence_and_read_back() {
        let full = batch(BATCH_REQUESTS_MAX);
        let bytes = codec::encode(&full).unwrap();
        assert_eq!(bytes, codec::encode(&full.0).unwrap());
        assert_eq!(codec::decode::<BatchCall>(&bytes).unwrap().0, full.0);
    }

    #[test]
    fn mixed_batches_are_pinned() {
        use aspen_core::request::upgrade::GetBuildInfo;
        use irpc::util::WriteVarintExt;

        let encoded = vec![EncodedRequest::new(&GetBuildInfo).unwrap()];
        let content: EncodedResponse = Ok(Bytes::from_static(&[9]));
        let mut bytes = Vec::new();
        bytes.write_length_prefixed(ClientService::Mixed(MixedCall(batch(1).0))).unwrap();
        bytes
            .write_length_prefixed(ClientService::MixedEncoded(MixedEncodedCall(encoded)))
            .unwrap();
        bytes.write_length_prefixed(vec![Numbered { number: 7, content }]).unwrap();
        assert_eq!(bytes, [&[4, 3, 1, 3, 0][..], &[4, 4, 1, 1, 0], &[5, 1, 7, 0, 1, 9]].concat());
    }

    #[test]
    fn member_events_are_pinned() {
        use irpc::util::WriteVarintExt;

        let mut bytes = Vec::new();
        for event in [MemberEvent::MoreThan(2), MemberEvent::Lost(EndpointKey::new([7; 32]))] {
            bytes.write_length_prefixed(ClientService::Await(event)).unwrap();
        }
        assert_eq!(bytes, [&[3, 5, 1, 2][..], &[34, 5, 0], &[7; 32]].concat());
    }

    #[test]
    fn a_longer_batch_is_refused_by_its_length_alone() {
        let many = batch(BATCH_REQUESTS_MAX + 1);
        assert!(codec::encode(&many).unwrap_err().to_string().contains("BATCH_REQUESTS_MAX"));
        // Only the announced length is there: no request was read to refuse it.
        let bytes = codec::encode(&many.0).unwrap();
        let request = codec::encode(&many.0[0]).unwrap().len();
        let announced = &bytes[..bytes.len() - many.0.len() * request];
        let error = codec::decode::<BatchCall>(announced).unwrap_err().to_string();
        assert!(error.contains("BATCH_REQUESTS_MAX"), "{error}");
    }
}
