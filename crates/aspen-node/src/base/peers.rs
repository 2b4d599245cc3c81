//! The other nodes of the cluster: their addresses, requests to them, and joining through them.

pub(crate) mod copies;
pub(crate) mod directory;
pub(crate) mod join;
pub(crate) mod remote;
