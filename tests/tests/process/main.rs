//! Tests of clusters of real processes over real QUIC.
//!
//! Every test starts its own cluster, injects faults while clients work, and checks what the
//! clients saw by the invariants of `aspen_tests::workload`. Tests wait for events, with a timeout.
#![allow(clippy::disallowed_methods, reason = "tests drive real processes on real time")]
#![allow(clippy::unwrap_used, clippy::panic, reason = "a test stops where it fails")]

mod hosts;
mod isolation;
mod load;
mod memory;
mod object_storage;
mod only_node;
mod operator;
mod ports;
mod power_cut;
mod probe;
mod shell;

mod access;
mod alerts;
mod backup;
mod backup_job;
mod containers;
mod contention;
mod damage;
mod discovery;
mod disk_full;
mod etcd;
mod host_names;
mod import_export;
mod installation;
mod kill_nodes;
mod leader_killed;
mod links;
mod lock;
mod lookups;
mod lost_nodes;
mod lost_volume;
mod membership;
mod nat;
mod networks;
mod operations_page;
mod outage;
mod paused_leader;
mod private_files;
mod rate_limits;
mod reads;
mod recovery;
mod relays;
mod released;
mod released_0_1_4;
mod replication;
mod resizing;
mod sharding;
mod sick_nodes;
mod slow_link;
mod slow_links;
mod soak;
mod sql;
mod top;
mod traces;
mod two_followers;
mod upgrade;
mod watches;
mod whole_cluster;
