//! The etcd keyspace, which every node can host, and the gateway that serves it to etcd's clients.

#[cfg(feature = "etcd")]
pub(crate) mod backend;
pub(crate) mod keyspace;

#[derive(Default)]
pub(crate) struct GatewayState {
    /// This node's etcd gateway, if it has one.
    pub(crate) record: std::sync::OnceLock<crate::registry::etcd::GatewayRecord>,
    /// What is wrong with its certificates.
    pub(crate) certificate_problem: parking_lot::Mutex<Option<String>>,
}
