//! The etcd keyspace, which every node can host, and the gateway that serves it to etcd's clients.

#[cfg(feature = "etcd")]
pub(crate) mod backend;
pub(crate) mod keyspace;
