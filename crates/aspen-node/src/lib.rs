//! An Aspen node: the log, state machines, consensus and networking combined in one process.
//!
//! To embed Aspen in an application, start with the `aspen-db` crate, which wraps this one in a
//! simpler API.
//!
//! This example embeds a node, then connects to it with a ticket as another process would:
//!
//! ```
//! use std::time::Duration;
//!
//! use aspen_client::Client;
//! use aspen_core::{Key, KeyValueStore, Rights, Value};
//! use aspen_node::NodeBuilder;
//!
//! # #[tokio::main]
//! # async fn main() -> Result<(), Box<dyn std::error::Error>> {
//! # let dir = tempfile::tempdir()?;
//! let node = NodeBuilder::new(1, dir.path()).cookie("a secret").bootstrap().start().await?;
//! node.wait_until_serving(Duration::from_secs(30)).await?;
//! let key = Key::try_from("greeting")?;
//! node.store().set(key.clone(), Value::try_from("hello")?).await?;
//!
//! let client = Client::connect(&node.ticket(Rights::Read)?).await?;
//! assert!(client.get(key).await?.is_some());
//! client.close().await;
//! node.shutdown().await;
//! # Ok(())
//! # }
//! ```
//!
//! * [`NodeBuilder`] starts a [`Node`] inside any application. The `aspen-node` binary is a thin
//!   wrapper around this builder and [`Config`].
//! * A node owns a data directory. `identity.json` records the node's identity and cluster, and a
//!   lock keeps other processes out. The remaining files are the log, each group's state, and
//!   caches.
//! * Nodes are registered in the meta group. The registry holds the desired state: which nodes
//!   exist and which of them vote. Each group's leader reconciles its membership with the registry
//!   one step at a time, so a crash never leaves a change half-applied.
//! * [`Recovery`] bootstraps a new cluster from a stopped node after a majority of nodes is
//!   permanently lost.
//! * [`Node::store`] gives in-process access to the cluster's keys. Remote clients send the same
//!   requests to the node's service, which batches concurrent requests into one consensus round.
//!   The store has no watches, leases or SQL; use [`Node::client`] for those.
//!
//! # Running a `Node`
//!
//! - **Startup.** `start` returns once the node is running, and `wait_until_serving` once its
//!   groups have leaders. Requests sent before then are retried until their deadline.
//! - **Failure.** `Node::failed` returns when a replica has stopped because its disk failed or
//!   filled up. Shut the node down and restart it, as the `aspen-node` binary does.
//! - **Shutdown.** `Node::shutdown` finishes in-flight requests and closes the files. Killing the
//!   process loses no acknowledged writes.
//!
//! The `program` feature, enabled by default, adds the binary and its support code: configuration
//! [`Layers`] and [`start_logging`]. An embedded node does not need it.
//!
//! Architecture invariant: this is the only crate that combines storage, consensus and networking.

/// Runs an example as a test.
#[cfg(doctest)]
#[doc = concat!("```\n", include_str!("../examples/embedded.rs"), "```")]
struct Example;

// From the bottom up: each folder imports only those that are listed before it.
mod disk;

mod base;

mod replicas;

mod cluster;

mod service;

pub mod compose;

mod process;

pub use base::peers::join::JoinFailure;
pub use disk::data_dir::DataDirError;
pub use process::error::StartError;
pub use process::recovery::check::{Findings, check_dir};
pub use process::recovery::{
    FillReport, GroupReport, Recovery, RecoveryError, RecoveryOutcome, RecoveryReport,
};

// Everything below is about processes and sockets, which a simulation replaces.
#[cfg(all(feature = "program", not(madsim)))]
pub use process::config::Layers;
#[cfg(not(madsim))]
pub use process::config::{
    AddressList, Config, ConfigError, DiscoverSetting, LogFormat, PeerList, ReachSetting,
    SecretText, Setting, settings,
};
#[cfg(not(madsim))]
pub use process::node::{MemoryNode, Node, NodeBuilder};
#[cfg(not(madsim))]
pub use process::start::{Firewall, init_cluster};
#[cfg(all(feature = "program", not(madsim)))]
pub use process::telemetry::{flush_traces, start_logging};

/// Runs the examples of the page that a registry shows.
#[cfg(doctest)]
#[doc = include_str!("../README.md")]
struct Readme;
