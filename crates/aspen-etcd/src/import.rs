//! Reading the data of an etcd: from a snapshot file, or from a running cluster.

mod bolt;
mod remote;
mod snapshot;

pub use remote::{RemoteError, RemoteEtcd};
pub use snapshot::{Snapshot, SnapshotError};
