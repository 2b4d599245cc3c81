//! The sizes of requests and responses on the wire, in bytes.
//!
//! postcard computes them without encoding: it adds up the lengths of keys and values.

use aspen_core::{
    ClientRequest, ClientResponse, MESSAGE_BYTES_MAX, PARTICIPANTS_MAX, TRANSACTION_BYTES_MAX,
    TRANSACTION_OPERATIONS_MAX,
};
use serde::Serialize;

use crate::client::batch::BATCH_BYTES_MAX;

/// An upper bound of the tags and numbers of one operation, and of a message without operations.
const FIELDS_BYTES_MAX: usize = 64;
const ENVELOPE_BYTES_MAX: usize = 5 * FIELDS_BYTES_MAX + 3 * PARTICIPANTS_MAX;

const _: () = assert!(
    TRANSACTION_BYTES_MAX + TRANSACTION_OPERATIONS_MAX * FIELDS_BYTES_MAX + ENVELOPE_BYTES_MAX
        < MESSAGE_BYTES_MAX,
    "every legal transaction fits a message"
);

pub(crate) fn request_bytes(request: &ClientRequest) -> usize {
    match request {
        ClientRequest::Encoded(content) => encoded_bytes(content),
        other => encoded_bytes(other),
    }
}

pub(crate) fn response_bytes(response: &ClientResponse) -> usize {
    match response {
        ClientResponse::Encoded(content) => encoded_bytes(content),
        other => encoded_bytes(other),
    }
}

/// A value that cannot be encoded fills a batch, so that no other request fails with it.
fn encoded_bytes(value: &impl Serialize) -> usize {
    postcard::experimental::serialized_size(value).unwrap_or(BATCH_BYTES_MAX)
}
