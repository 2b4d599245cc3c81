//! The table of settings: names, types, defaults and what each trades.

use std::net::{Ipv4Addr, SocketAddr};
use std::path::PathBuf;

use aspen_raft::RaftOptions;
use aspen_sharding::placement::{MOVES_AT_ONCE_DEFAULT, REPLACE_AFTER_DEFAULT};
use aspen_storage::state::HEAD_BYTES_DEFAULT;
use serde::{Deserialize, Serialize};

use super::{AddressList, DiscoverSetting, LogFormat, PeerList, ReachSetting, SecretText};
use crate::cluster::upgrade::FINISH_AFTER_DEFAULT;
use crate::process::node::NodeBuilder;
use crate::replicas::integrity::VERIFY_EVERY_DEFAULT;

/// The description of a setting, shared by the configuration file, the environment and the flags.
#[derive(Clone, Copy, Debug)]
pub struct Setting {
    pub(crate) name: &'static str,
    pub(crate) flag: &'static str,
    pub(crate) kind: Kind,
    pub(crate) doc: &'static str,
}

/// Returns all settings, in documentation order.
pub fn settings() -> &'static [Setting] {
    SETTINGS
}

impl Setting {
    /// Returns the name used in the configuration file. The environment variable is `ASPEN_`
    /// followed by this name in uppercase.
    pub fn name(&self) -> &'static str {
        self.name
    }

    /// Returns the flag name, without the leading dashes.
    pub fn flag(&self) -> &'static str {
        self.flag
    }

    /// Returns the help text, which describes the setting and its trade-offs.
    pub fn doc(&self) -> &'static str {
        self.doc
    }

    /// Returns whether the setting is a boolean.
    pub fn is_flag(&self) -> bool {
        self.kind == Kind::Flag
    }

    /// Returns whether the flag can be repeated.
    pub fn is_list(&self) -> bool {
        self.kind == Kind::List
    }

    /// Returns the placeholder for the value in help output.
    pub fn placeholder(&self) -> &'static str {
        match self.kind {
            Kind::Text | Kind::List => "TEXT",
            Kind::Integer => "NUMBER",
            Kind::Flag => "BOOL",
        }
    }
}

/// How the text of an environment variable or flag becomes a value.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Kind {
    Text,
    /// Text with commas, which several flags add to.
    List,
    Integer,
    Flag,
}

impl NodeBuilder {
    /// Changes any of the [`settings()`] by name, with a value written as for its flag.
    ///
    /// # Errors
    /// If there is no such setting, or the value has the wrong type.
    pub fn setting(mut self, name: &str, text: &str) -> Result<Self, super::ConfigError> {
        let (origin, name) = ("the node".to_owned(), name.to_owned());
        let value = match SETTINGS.iter().find(|setting| setting.name == name) {
            None => return Err(super::ConfigError::Unknown { origin, name }),
            Some(Setting { kind: Kind::Text | Kind::List, .. }) => text.into(),
            Some(_) => serde_json::from_str(text).unwrap_or_else(|_| text.into()),
        };
        let result = self.config.set(&name, value);
        let unusable = |error| super::ConfigError::Value {
            origin,
            name,
            detail: format!("cannot be used: {error}"),
        };
        result.map(|()| self).map_err(unusable)
    }
}

/// The libraries log every step at the level that Aspen uses for events.
const LOG_FILTER_DEFAULT: &str =
    "info,openraft=warn,iroh=warn,noq=warn,swarm_discovery=error,n0_mainline=warn";

/// A name with dashes, as flags have it, at compile time.
const fn dashed<const N: usize>(name: &str) -> [u8; N] {
    let mut bytes = [0; N];
    let mut at = 0;
    while at < N {
        let byte = name.as_bytes()[at];
        bytes[at] = if byte == b'_' { b'-' } else { byte };
        at += 1;
    }
    bytes
}

/// Generates [`Config`], its defaults and the names in all layers from one list, so that they
/// cannot differ. A line that ends with `setter` also gets a method of its name on [`NodeBuilder`].
macro_rules! settings {
    (@setter [] $($rest:tt)*) => {};
    (@setter [setter] $name:ident, $type:ty, $($doc:literal)+) => {
        impl NodeBuilder {
            $(#[doc = $doc])+
            #[must_use]
            pub fn $name(mut self, value: $type) -> Self {
                self.config.$name = value;
                self
            }
        }
    };
    ($(
        $(#[doc = $doc:literal])+
        $name:ident: $type:ty = $default:expr, $kind:ident $(, $setter:ident)?;
    )+) => {
        /// The settings of a node.
        #[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
        #[serde(deny_unknown_fields, default)]
        pub struct Config {
            $($(#[doc = $doc])+ pub $name: $type,)+
        }

        impl Default for Config {
            fn default() -> Self {
                Self { $($name: $default,)+ }
            }
        }

        impl Config {
            fn set(&mut self, name: &str, value: serde_json::Value) -> serde_json::Result<()> {
                match name {
                    $(stringify!($name) => self.$name = serde_json::from_value(value)?,)+
                    _ => return Err(serde::de::Error::custom("there is no such setting")),
                }
                Ok(())
            }
        }

        $(settings!(@setter [$($setter)?] $name, $type, $($doc)+);)+

        pub(crate) const SETTINGS: &[Setting] = &[
            $(Setting {
                name: stringify!($name),
                flag: {
                    const NAME: &str = stringify!($name);
                    const DASHED: [u8; NAME.len()] = dashed(NAME);
                    match std::str::from_utf8(&DASHED) {
                        Ok(flag) => flag,
                        Err(_) => NAME,
                    }
                },
                kind: Kind::$kind,
                doc: concat!($($doc),+).trim_ascii(),
            },)+
        ];
    };
}

settings! {
    /// The node id, 1 or greater. It must be unique in the cluster and never reused, even after the
    /// node is removed.
    id: u64 = 0, Integer;
    /// The data directory, which must not be shared with another node. Every write is synced here
    /// before it is acknowledged, so write speed depends on this disk.
    dir: PathBuf = PathBuf::new(), Text;
    /// The secret shared by all nodes in the cluster. Flags are visible to all users of the
    /// machine, so prefer `cookie_file` or the environment.
    cookie: SecretText = SecretText::default(), Text;
    /// A file that contains the cookie, as an alternative to `cookie`.
    cookie_file: Option<PathBuf> = None, Text;
    /// The UDP address to listen on. With port 0, the system picks a port once and the node saves
    /// it in the data directory. Use a fixed port if you need to open it in a firewall in advance.
    listen: SocketAddr = SocketAddr::new(std::net::IpAddr::V4(Ipv4Addr::LOCALHOST), 0), Text;
    /// Comma-separated addresses to advertise to other nodes and clients, each a host name or IP
    /// address with a port (default: the machine's detected addresses). Required if others reach
    /// the node at a different address than its own. Names are resolved again on every reconnect,
    /// so the IP address behind one can change.
    advertise: AddressList = AddressList::default(), Text;
    /// Where the node is reachable from: `loopback` (this machine), `lan` (direct addresses only)
    /// or `relay` (through NATs, using a relay). A wider reach connects more peers but exposes the
    /// node more.
    reach: ReachSetting = ReachSetting::Loopback, Text;
    /// The relay server to use with `reach = "relay"`. There is no default: a public relay needs no
    /// setup but can see who talks to whom, while you have to run a private one yourself.
    relay_url: Option<String> = None, Text;
    /// With `lan`, the node announces itself over mDNS and discovers other nodes that have the same
    /// cookie, so it can join without a ticket and reconnect after addresses change. `reach` then
    /// defaults to `lan` and `listen` to 0.0.0.0:0. With `off`, the node announces nothing.
    discover: DiscoverSetting = DiscoverSetting::Off, Text;
    /// Other nodes as `ID@KEY@ADDRESS`, comma-separated or in repeated flags. They are used to join
    /// the cluster if the data directory is empty, and otherwise to find members that have moved.
    peer: PeerList = PeerList::default(), List;
    /// With `reach = "relay"`, the DNS domain in which to look up members' relays. The node does
    /// not publish anything there.
    lookup_dns: Option<String> = None, Text;
    /// With `reach = "relay"`, the URL of a pkarr relay used to publish this node's relay and look
    /// up those of other members.
    lookup_pkarr: Option<String> = None, Text;
    /// With `reach = "relay"`, a DHT used to publish and look up relays: `public` for the
    /// BitTorrent DHT, which needs no server but is readable by anyone, or a comma-separated list
    /// of your own DHT nodes as `host:port`.
    lookup_dht: Option<String> = None, Text;
    /// Bootstrap a new cluster if the data directory is empty, unless `peer`, `seeds` or
    /// `discover` finds an existing one. Set this on one node only, or use `aspen-node init`.
    bootstrap: bool = false, Flag;
    /// The number of shards in a new cluster, from 1 to 256 (default: 1). Only used by the node
    /// that bootstraps the cluster; change it later with `aspen shard resize`. More shards spread
    /// the load across more nodes and cores. With one shard, revisions apply to the whole store.
    shards: Option<u16> = None, Integer;
    /// The number of replicas per shard in a new cluster: 1, 3 or 5 (default: 3). Change it later
    /// with `aspen cluster replication`. More replicas tolerate more node failures but slow down
    /// writes.
    replication: Option<u8> = None, Integer;
    /// A ticket for the cluster to join if the data directory is empty.
    join: Option<String> = None, Text;
    /// A file that contains the ticket for the cluster to join. The node waits for it to be
    /// written.
    join_file: Option<PathBuf> = None, Text;
    /// How long to keep trying to join, in milliseconds. A longer timeout tolerates a cluster that
    /// starts late; a shorter one reports a wrong ticket sooner.
    join_timeout_ms: u64 = 120_000, Integer;
    /// The address on which to serve `/health`, `/ready` and `/metrics` over HTTP (default:
    /// disabled). These endpoints are not authenticated.
    ops_listen: Option<SocketAddr> = None, Text;
    /// Allow `ops_listen` to use an address that other machines can reach. This gives access to
    /// your monitoring system, but also to anyone else on that network.
    ops_public: bool = false, Flag;
    /// The interval between leader heartbeats, in milliseconds. A shorter interval detects lost
    /// followers sooner; a longer one reduces idle traffic.
    heartbeat_ms: u64 = RaftOptions::default().heartbeat_ms, Integer;
    /// The minimum election timeout, in milliseconds: how long a node waits without a leader before
    /// it requests votes. A shorter timeout fails over sooner; a longer one causes fewer elections
    /// on a busy machine.
    election_ms_min: u64 = RaftOptions::default().election_ms_min, Integer;
    /// The maximum election timeout, in milliseconds. It must exceed 1.25 times the minimum, and
    /// the leader lease is 40% of it. A wide range causes fewer split votes; a narrow one bounds
    /// the failover time.
    election_ms_max: u64 = RaftOptions::default().election_ms_max, Integer;
    /// The timeout for votes and heartbeats, in milliseconds. With a shorter timeout, elections
    /// stop waiting for a dead peer sooner; a longer one tolerates slower networks.
    vote_timeout_ms: u64 = RaftOptions::default().vote_timeout_ms, Integer;
    /// The timeout for replicating log entries, in milliseconds. A shorter timeout retries sooner;
    /// a longer one tolerates slower disks and networks.
    append_timeout_ms: u64 = RaftOptions::default().append_timeout_ms, Integer;
    /// The maximum number of in-flight writes per group. Further writes are rejected as overloaded.
    /// A higher limit absorbs larger bursts; a lower one bounds memory use and queueing time.
    operations_in_flight_max: usize = RaftOptions::default().operations_in_flight_max, Integer;
    /// The maximum number of requests per second that each ticket may send to this node (default:
    /// unlimited). Clients over the limit wait and retry. A lower limit leaves more capacity for
    /// other tickets.
    ticket_operations_per_s_max: Option<u64> = None, Integer;
    /// The maximum number of bytes per second that each ticket may write and read on this node
    /// (default: unlimited). The trade-off is the same as for `ticket_operations_per_s_max`.
    ticket_bytes_per_s_max: Option<u64> = None, Integer;
    /// How long past revisions (MVCC history) stay readable, in milliseconds. A longer period lets
    /// slow scans and watches finish; a shorter one uses less disk space.
    history_ms: u64 = RaftOptions::default().history_ms, Integer;
    /// The number of log bytes that each group retains for lagging peers. A larger value avoids
    /// sending them snapshots; a smaller one speeds up replay after a crash and uses less disk
    /// space.
    log_bytes_kept: u64 = RaftOptions::default().log_bytes_kept, Integer;
    /// The memtable size in bytes: the amount of recent changes that a group holds in memory before
    /// flushing them to disk. It can hold up to twice as much during a flush. A larger value
    /// reduces total disk writes; a smaller one saves memory and speeds up replay after a crash.
    head_bytes_max: usize = HEAD_BYTES_DEFAULT, Integer;
    /// The interval between free disk space checks, in milliseconds. A shorter interval catches a
    /// rapidly filling disk sooner; a longer one queries the file system less often.
    disk_check_ms: u64 = 3_000, Integer;
    /// The disk usage percentage at which the node starts to warn. A lower value warns earlier; a
    /// higher one warns less often.
    disk_warn_percent: u8 = 80, Integer;
    /// The disk usage percentage at which the node starts to reject puts. Reads and deletes still
    /// work. A higher value uses more of the disk; a lower one leaves more room for compaction and
    /// snapshots.
    disk_refuse_percent: u8 = 95, Integer;
    /// How long a node may be unresponsive before its replicas are rebuilt elsewhere, in
    /// milliseconds. The value on the meta group's leader applies. A shorter time restores replicas
    /// sooner; a longer one tolerates restarts without copying all of a node's data.
    replace_after_ms: u64 = REPLACE_AFTER_DEFAULT.as_millis() as u64, Integer;
    /// The maximum number of shards moving between nodes at once, 1 or greater. Shards that are
    /// still empty do not count. A higher limit rebalances and repairs the cluster sooner; a lower
    /// one leaves more capacity for clients.
    moves_at_once: usize = MOVES_AT_ONCE_DEFAULT, Integer;
    /// The node's failure domain, such as a rack, room or site. Replicas of a shard are placed in
    /// different zones where possible. A node without a zone counts as its own zone.
    zone: Option<String> = None, Text;
    /// How long a graceful shutdown waits for in-flight work, in milliseconds. A longer time
    /// interrupts fewer requests; a shorter one stops the node sooner. Acknowledged writes are
    /// never lost either way.
    drain_ms: u64 = 30_000, Integer;
    /// The log filter: a level, or directives such as `info,aspen_raft=debug`. More verbose logging
    /// gives more detail but adds overhead.
    log_filter: String = LOG_FILTER_DEFAULT.to_owned(), Text;
    /// The log format: `text` (human-readable) or `json` (machine-readable).
    log_format: LogFormat = LogFormat::Text, Text;
    /// The OTLP/HTTP endpoint to which spans of traced requests are exported, such as
    /// `http://localhost:4318/v1/traces` (default: disabled). Requires the `otlp` feature.
    otlp_url: Option<String> = None, Text;
    /// The memory for all memtables and caches of the node, in bytes: at least 64 MiB. More memory
    /// speeds up large stores. The default is a quarter of the machine's or the container's memory.
    /// 0 means that quarter with small caches, and is the default in an embedded node or if
    /// `head_bytes_max` is set.
    memory_bytes_max: usize = 0, Integer, setter;
    /// How long the cluster waits after the last member is upgraded before it finishes the upgrade,
    /// in milliseconds (0: never). The longest value of any member applies. Nodes can be downgraded
    /// until then; new features become available afterwards.
    upgrade_finish_after_ms: u64 = FINISH_AFTER_DEFAULT.as_millis() as u64, Integer, setter;
    /// How long a request or a join waits for a connection to another node, in milliseconds.
    connect_timeout_ms: u64 = 1_000, Integer, setter;
    /// How long a connection to this node may be silent before it is closed, in milliseconds. A
    /// longer timeout survives longer stalls, but detects a dead peer later.
    idle_timeout_ms: u64 = 1_000, Integer, setter;
    /// How often the replicas of each group that this node leads are compared, in milliseconds (0:
    /// never). A comparison also reads all stored data, so it finds damage that no request meets.
    verify_every_ms: u64 = VERIFY_EVERY_DEFAULT.as_millis() as u64, Integer, setter;
    /// Comma-separated `ops_listen` addresses of the cluster's nodes, as `host:port`. An empty node
    /// asks every address of each name for a member to join through. Unlike a ticket or `peer`,
    /// this keeps working after all nodes have been replaced.
    seeds: Option<String> = None, Text, setter;
    /// If the data directory is empty and `id` was used before, join under a new id (1,000,000
    /// higher) and remove the former node once it has been unreachable for 10 seconds. Never give
    /// two nodes with this setting the same `id`.
    replace_lost: bool = false, Flag, setter;
    /// Where the cluster backs itself up: `s3://bucket/prefix`, or a directory that all nodes share
    /// (default: nowhere). One of the nodes that have this setting runs the job.
    backup_to: Option<String> = None, Text, setter;
    /// The time between full backups, in milliseconds. A shorter time loses fewer writes, or
    /// shortens the restore of a continuous backup; a longer one stores less.
    backup_every_ms: u64 = 21_600_000, Integer, setter;
    /// How far back the cluster can be restored, in milliseconds (0: keep everything). The last
    /// intact backup is never removed.
    backup_keep_ms: u64 = 604_800_000, Integer, setter;
    /// Also record every change between full backups, for point-in-time recovery.
    backup_continuous: bool = false, Flag, setter;
    /// Another cookie whose tickets are accepted, while the cookie is rotated.
    secondary_cookie: Option<SecretText> = None, Text, setter;
    /// A file that contains the secondary cookie, as an alternative to `secondary_cookie`.
    secondary_cookie_file: Option<PathBuf> = None, Text, setter;
    /// Comma-separated URLs on which to serve etcd's v3 protocol, such as `http://127.0.0.1:2379`
    /// (default: disabled). Requires the `etcd` feature.
    etcd_listen_client_urls: Option<String> = None, List, setter;
    /// The URLs that etcd's member list shows for this node (default: those that it listens on).
    etcd_advertise_client_urls: Option<String> = None, List, setter;
    /// The name that etcd's member list shows for this node (default: `aspen-` and its id).
    etcd_name: Option<String> = None, Text, setter;
    /// The PEM certificate chain for `https` URLs. A renewed file is used without a restart.
    etcd_cert_file: Option<PathBuf> = None, Text, setter;
    /// The PEM private key of `etcd_cert_file`.
    etcd_key_file: Option<PathBuf> = None, Text, setter;
    /// PEM certificate authorities. If set, every `https` client needs a certificate from one.
    etcd_trusted_ca_file: Option<PathBuf> = None, Text, setter;
    /// Take the common name of a client certificate as the etcd user. Needs `etcd_trusted_ca_file`.
    etcd_client_cert_auth: bool = false, Flag, setter;
    /// Serve a non-loopback etcd URL without client certificates while authentication is disabled.
    /// Anyone who can reach it can then read and change the etcd keyspace.
    etcd_allow_unauthenticated: bool = false, Flag, setter;
    /// How long an unused token of an etcd user stays valid, in seconds.
    etcd_auth_token_ttl: u64 = 300, Integer, setter;
    /// The meaning of `etcd_auto_compaction_retention`: `periodic` or `revision`.
    etcd_auto_compaction_mode: String = "periodic".to_owned(), Text, setter;
    /// How much history the etcd keyspace keeps: a duration such as `30m`, or a number of hours or
    /// revisions (0: everything until a client compacts). The shortest of any gateway applies.
    etcd_auto_compaction_retention: String = "0".to_owned(), Text, setter;
    /// How often an idle etcd watch with `progress_notify` is told the current revision.
    etcd_watch_progress_notify_interval: String = "10m".to_owned(), Text, setter;
    /// The largest write request of an etcd client, in bytes, up to 2 MiB.
    etcd_max_request_bytes: usize = 1_572_864, Integer, setter;
    /// The most comparisons, or operations per branch, in an etcd transaction, up to 4,096.
    etcd_max_txn_ops: usize = 128, Integer, setter;
}
