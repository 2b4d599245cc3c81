//! Decoding and encoding of messages in either format.

use aspen_core::TRANSACTION_OPERATIONS_MAX;
use bytes::Bytes;
use prost::Message;

use crate::error::{Error, Result};
use crate::gateway::SMALL_MESSAGE_BYTES;
use crate::proto::{Json, from_json, to_json};

/// The most objects, arrays and members in a JSON request. A parsed one takes hundreds of bytes.
const JSON_ELEMENTS_MAX: usize = 10 * TRANSACTION_OPERATIONS_MAX;

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Format {
    Protobuf,
    Json,
}

impl Format {
    pub(super) fn decode<M: Message + Json>(self, bytes: Bytes) -> Result<M> {
        if self == Self::Protobuf {
            return M::decode(bytes).map_err(Error::invalid);
        }
        // Base64 has none of these characters.
        if bytes.iter().filter(|byte| b"{[,".contains(byte)).count() > JSON_ELEMENTS_MAX {
            return Err(Error::TOO_LARGE);
        }
        from_json(&bytes).map_err(Error::invalid)
    }

    pub(super) fn encode<M: Message + Json>(self, message: &M) -> Bytes {
        match self {
            Self::Protobuf => message.encode_to_vec().into(),
            Self::Json => to_json(message).into(),
        }
    }

    /// Counts a transaction's parts before it is decoded: an empty one grows 70-fold in memory.
    pub(super) fn check_txn_size(self, bytes: &Bytes) -> Result<()> {
        let is_too_large = self == Self::Protobuf
            && bytes.len() > SMALL_MESSAGE_BYTES
            && TxnOutline::decode(&bytes[..]).map_err(Error::invalid)?.parts()
                > 3 * TRANSACTION_OPERATIONS_MAX;
        if is_too_large { Err(Error::TOO_MANY_OPERATIONS) } else { Ok(()) }
    }
}

#[derive(Message)]
struct TxnOutline {
    #[prost(message, repeated, tag = 1)]
    compare: Vec<()>,
    #[prost(message, repeated, tag = 2)]
    success: Vec<OperationOutline>,
    #[prost(message, repeated, tag = 3)]
    failure: Vec<OperationOutline>,
}

#[derive(Message)]
struct OperationOutline {
    #[prost(message, boxed, tag = 4)]
    txn: Option<Box<TxnOutline>>,
}

impl TxnOutline {
    fn parts(&self) -> usize {
        let parts = |it: &OperationOutline| 1 + it.txn.as_deref().map_or(0, Self::parts);
        self.compare.len() + self.success.iter().chain(&self.failure).map(parts).sum::<usize>()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::proto::TxnRequest;

    #[test]
    fn a_flood_of_empty_parts_is_refused_before_it_is_decoded() {
        let compares = Bytes::from([0x0a, 0].repeat(100_000));
        assert_eq!(Format::Protobuf.check_txn_size(&compares), Err(Error::TOO_MANY_OPERATIONS));
        let json = format!(r#"{{"compare":[{}{{}}]}}"#, "{},".repeat(100_000));
        assert_eq!(Format::Json.decode::<TxnRequest>(json.into()), Err(Error::TOO_LARGE));
    }
}
