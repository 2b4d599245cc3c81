//! Requests about the cluster itself: membership, placement and status.

pub(crate) mod connect_peer;
pub(crate) mod control;
pub(crate) mod node_reports;
pub(crate) mod replication;
pub(crate) mod status;
pub(crate) mod transfers;
pub(crate) mod wait_for_members;
