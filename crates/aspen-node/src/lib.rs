//! A node of an Aspen cluster: log, state, consensus and network composed into one process.
//!
//! A node inside a program, and a client that reaches it by a ticket, as other processes do:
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
//! * [`NodeBuilder`] starts a [`Node`] inside any program; the `aspen-node` program is a thin shell
//!   around [`NodeOptions`] and that builder.
//! * A node owns a data directory. `identity.json` says which node of which cluster it is; a lock
//!   keeps a second process out; everything else there is the log, the groups' state, and files
//!   that only save time.
//! * Nodes are registered in the meta group. The registry is the desired state: which nodes exist
//!   and which of them vote. The leader of each group brings its members there, one step at a time,
//!   so that a crash in between leaves nothing half done.
//! * [`Recovery`] makes a stopped node the first one of a new cluster when a majority of the nodes
//!   is lost for good.
//! * [`Node::store`] is the cluster's store in process. Remote clients reach the same requests
//!   through the node's service, which batches concurrent requests into one round of consensus.
//!
//! The feature `program`, on by default, adds what a process of its own needs: [`Layers`] of
//! configuration, [`start_logging`], and the program itself. An embedded node does without.
//!
//! Architecture invariant: this is the only crate that knows storage, consensus and network at
//! once; it moves no bytes and decides no semantics itself.
#![allow(
    clippy::result_large_err,
    reason = "a failed write is rare and its error is handed on, not kept"
)]

pub mod compose;

mod bootstrap;
mod check;
mod core;
#[cfg_attr(madsim, allow(dead_code, reason = "a simulation only recovers directories"))]
mod data_dir;
mod directory;
mod disk_guard;
mod embedded;
mod error;
mod join;
mod lease_homes;
mod placement;
mod proposal_counters;
mod recovery;
mod registry;
mod remote;
mod request_metrics;
mod resize;
mod service;
mod tasks;
mod upgrade;

pub use check::{Findings, check_dir};
pub use data_dir::DataDirError;
pub use error::StartError;
pub use join::JoinFailure;
pub use recovery::{
    FillReport, GroupReport, Recovery, RecoveryError, RecoveryOutcome, RecoveryReport,
};

// Everything below is about processes and sockets, which a simulation replaces.
#[cfg(not(madsim))]
mod builder;
#[cfg(not(madsim))]
mod config;
#[cfg(not(madsim))]
mod memory_node;
#[cfg(not(madsim))]
mod node;
#[cfg(not(madsim))]
mod ops;
#[cfg(not(madsim))]
mod start;
#[cfg(all(feature = "program", not(madsim)))]
mod telemetry;
mod watches;

#[cfg(not(madsim))]
pub use builder::NodeBuilder;
#[cfg(all(feature = "program", not(madsim)))]
pub use config::Layers;
#[cfg(not(madsim))]
pub use config::{
    AddressList, Config, ConfigError, DiscoverSetting, LogFormat, NodeOptions, PeerList,
    ReachSetting, SecretText, Setting, settings,
};
#[cfg(not(madsim))]
pub use memory_node::MemoryNode;
#[cfg(not(madsim))]
pub use node::Node;
#[cfg(not(madsim))]
pub use start::Firewall;
#[cfg(all(feature = "program", not(madsim)))]
pub use telemetry::{flush_traces, start_logging};

/// Runs the examples of the page that a registry shows.
#[cfg(doctest)]
#[doc = include_str!("../README.md")]
struct Readme;
