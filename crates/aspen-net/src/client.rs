//! A client's endpoint: requests in batches over one connection for each node.

pub(crate) mod batch;
pub(crate) mod encoded_size;
pub(crate) mod exchange;
mod group_queues;
pub(crate) mod lane;
pub(crate) mod net;
