//! The table of settings: names, types, defaults and what each trades.

use std::net::{Ipv4Addr, SocketAddr};
use std::path::PathBuf;

use aspen_raft::RaftOptions;
use aspen_sharding::placement::{MOVES_AT_ONCE_DEFAULT, REPLACE_AFTER_DEFAULT};
use aspen_storage::state::HEAD_BYTES_DEFAULT;
use serde::{Deserialize, Serialize};

use super::{AddressList, DiscoverSetting, LogFormat, PeerList, ReachSetting, SecretText};
use crate::{NodeBuilder, upgrade};

/// Every setting of a node: a [`Config`], and the newer settings, which have methods on
/// [`NodeBuilder`].
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct NodeOptions {
    pub(crate) config: Config,
    pub(crate) open: OpenSettings,
}

impl NodeOptions {
    /// Returns the settings that are fields of [`Config`].
    pub fn config(&self) -> &Config {
        &self.config
    }
}

/// The newer settings get their defaults.
impl From<Config> for NodeOptions {
    fn from(config: Config) -> Self {
        Self { config, open: OpenSettings::default() }
    }
}

/// A setting as the layers see it.
#[derive(Clone, Copy, Debug)]
pub struct Setting {
    pub(crate) name: &'static str,
    pub(crate) flag: &'static str,
    pub(crate) kind: Kind,
    pub(crate) doc: &'static str,
}

/// Every setting, in the order of documentation.
pub fn settings() -> &'static [Setting] {
    SETTINGS
}

impl Setting {
    /// Its name in the file; `ASPEN_` and the name in capitals in the environment.
    pub fn name(&self) -> &'static str {
        self.name
    }

    /// Its name as a flag, without the dashes before it.
    pub fn flag(&self) -> &'static str {
        self.flag
    }

    /// What it does and what it trades.
    pub fn doc(&self) -> &'static str {
        self.doc
    }

    /// Whether it is on or off.
    pub fn is_flag(&self) -> bool {
        self.kind == Kind::Flag
    }

    /// Whether its flag may be given several times.
    pub fn is_list(&self) -> bool {
        self.kind == Kind::List
    }

    /// What stands for its value in a help text.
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

/// Generates the structs, their defaults, the builder's methods and the names in all layers from
/// one list, so that they cannot differ.
macro_rules! settings {
    (
        frozen { $($(#[doc = $doc:literal])+ $name:ident: $type:ty = $default:expr, $kind:ident;)+ }
        open {
            $($(#[doc = $open_doc:literal])+
            $open:ident: $open_type:ty = $open_default:expr, $open_kind:ident;)+
        }
    ) => {
        /// The settings of version 0.1.1. This struct is frozen; [`NodeOptions`] has all settings.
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

        /// The settings that were added after [`Config`] was frozen.
        #[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
        #[serde(deny_unknown_fields, default)]
        pub(crate) struct OpenSettings {
            $(pub(crate) $open: $open_type,)+
        }

        impl Default for OpenSettings {
            fn default() -> Self {
                Self { $($open: $open_default,)+ }
            }
        }

        impl NodeBuilder {
            $($(#[doc = $open_doc])+
            #[must_use]
            pub fn $open(mut self, value: $open_type) -> Self {
                self.options.open.$open = value;
                self
            })+
        }

        #[cfg(feature = "program")]
        pub(crate) const OPEN_NAMES: &[&str] = &[$(stringify!($open)),+];

        settings!(@table $($($doc)+, $name, $kind;)+ $($($open_doc)+, $open, $open_kind;)+);
    };
    (@table $($($doc:literal)+, $name:ident, $kind:ident;)+) => {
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
frozen {
    /// The node's id, 1 or more; unique in the cluster and never reused, not even after removal.
    id: u64 = 0, Integer;
    /// The data directory, of this node alone. A fast disk makes fast writes: every write is synced
    /// here before it is acknowledged.
    dir: PathBuf = PathBuf::new(), Text;
    /// The secret that every node of the cluster knows. Flags are visible to all users of the
    /// machine, so prefer `cookie_file` or the environment.
    cookie: SecretText = SecretText::default(), Text;
    /// A file that holds the cookie; instead of `cookie`.
    cookie_file: Option<PathBuf> = None, Text;
    /// The UDP socket address of the node. Port 0 lets the system choose once; the choice is kept
    /// in the data directory. A fixed port can be opened in a firewall beforehand.
    listen: SocketAddr = SocketAddr::new(std::net::IpAddr::V4(Ipv4Addr::LOCALHOST), 0), Text;
    /// The socket addresses that other nodes and clients are told to use, separated by commas;
    /// those that the machine is found to have when empty. Needed where others reach the node at
    /// another address than its own, as in most containers; it has to be kept true when that
    /// changes.
    advertise: AddressList = AddressList::default(), Text;
    /// Who can reach the node: `loopback` (this machine), `lan` (direct addresses only) or `relay`
    /// (through NATs, with a relay's help). Wider reaches more peers and shows more of the node.
    reach: ReachSetting = ReachSetting::Loopback, Text;
    /// The relay server to use with `reach = "relay"`. There is no default: a public one needs no
    /// work but sees who talks to whom, an own one has to be run.
    relay_url: Option<String> = None, Text;
    /// `lan` announces the node by mDNS and finds the other nodes with its cookie there: to join
    /// without a ticket, and after addresses have changed. Unless they are set, `reach` is `lan`
    /// and `listen` is 0.0.0.0:0 then. `off` shows nothing to the network.
    discover: DiscoverSetting = DiscoverSetting::Off, Text;
    /// Other nodes as `ID@KEY@ADDRESS`, separated by commas or in several flags: to join through
    /// when the data directory is empty, and otherwise to look for members that have moved.
    peer: PeerList = PeerList::default(), List;
    /// With `reach = "relay"`, the domain in which to look up the relays of members by DNS. Nothing
    /// is published there.
    lookup_dns: Option<String> = None, Text;
    /// With `reach = "relay"`, the URL of a pkarr relay at which to publish this node's relay and
    /// to look up those of members.
    lookup_pkarr: Option<String> = None, Text;
    /// With `reach = "relay"`, a DHT for the same: `public` for BitTorrent's, which needs no server
    /// and which anybody can read, or nodes of your own as `host:port`, separated by commas.
    lookup_dht: Option<String> = None, Text;
    /// Start a new cluster, when the data directory is empty. Of all nodes exactly one may.
    bootstrap: bool = false, Flag;
    /// How many shards a new cluster has, 1 to 256; 1 when not set. Only the node that founds the
    /// cluster needs it, once; `aspen shard resize` changes it. More spread the load over more
    /// nodes and cores; with one, a revision is one of the whole store.
    shards: Option<u16> = None, Integer;
    /// On how many nodes a new cluster keeps each shard: 1, 3 or 5; 3 when not set. `aspen cluster
    /// replication` changes it. More survive the loss of more nodes, and slow down writes.
    replication: Option<u8> = None, Integer;
    /// A ticket of the cluster to join, when the data directory is empty.
    join: Option<String> = None, Text;
    /// A file that holds, or soon will hold, the ticket of the cluster to join.
    join_file: Option<PathBuf> = None, Text;
    /// For how many milliseconds to try to join. Longer survives a cluster that starts late;
    /// shorter reports a wrong ticket sooner.
    join_timeout_ms: u64 = 120_000, Integer;
    /// Where `/health`, `/ready` and `/metrics` are served over HTTP; off when not set. It is not
    /// authenticated.
    ops_listen: Option<SocketAddr> = None, Text;
    /// Allow `ops_listen` on an address that other machines can reach. It lets a monitoring system
    /// in, and anyone else on that network too.
    ops_public: bool = false, Flag;
    /// Milliseconds between a leader's heartbeats. Shorter notices lost followers sooner; longer
    /// costs less traffic when idle.
    heartbeat_ms: u64 = RaftOptions::default().heartbeat_ms, Integer;
    /// The shortest time without a leader, in milliseconds, after which a node asks for votes.
    /// Shorter fails over sooner; longer holds elections less often on a busy machine.
    election_ms_min: u64 = RaftOptions::default().election_ms_min, Integer;
    /// The longest such time, in milliseconds. Over five quarters of the shortest; a leader's lease
    /// is two fifths of it. A wide range splits fewer votes; a narrow one bounds the failover.
    election_ms_max: u64 = RaftOptions::default().election_ms_max, Integer;
    /// How long a vote or heartbeat may take, in milliseconds. Shorter frees an election from a
    /// dead peer sooner; longer bears slower networks.
    vote_timeout_ms: u64 = RaftOptions::default().vote_timeout_ms, Integer;
    /// How long replicating entries may take, in milliseconds. Shorter retries sooner; longer bears
    /// slower disks and networks.
    append_timeout_ms: u64 = RaftOptions::default().append_timeout_ms, Integer;
    /// How many writes of one group may be in flight; more are refused as overloaded. Higher takes
    /// larger bursts; lower bounds their memory and waiting time.
    operations_in_flight_max: usize = RaftOptions::default().operations_in_flight_max, Integer;
    /// How many requests each ticket may send to this node in a second; no limit when not set.
    /// Lower leaves more for other tickets; clients that are over it wait and try again.
    ticket_operations_per_s_max: Option<u64> = None, Integer;
    /// How many bytes each ticket may write and read at this node in a second; no limit when not
    /// set. The trade is the same.
    ticket_bytes_per_s_max: Option<u64> = None, Integer;
    /// For how many milliseconds past revisions stay readable. Longer lets slow scans and watches
    /// finish; shorter keeps less on disk.
    history_ms: u64 = RaftOptions::default().history_ms, Integer;
    /// How many bytes of log a group keeps for peers that lag behind. More spares them a snapshot;
    /// fewer replays faster after a crash and takes less disk.
    log_bytes_kept: u64 = RaftOptions::default().log_bytes_kept, Integer;
    /// How many bytes of recent changes a group holds in memory before it writes them to its
    /// database; up to twice as many meanwhile. More writes less in total; fewer saves memory and
    /// replays faster after a crash.
    head_bytes_max: usize = HEAD_BYTES_DEFAULT, Integer;
    /// Milliseconds between looks at the disk's free space. Shorter catches a fast writer earlier;
    /// longer asks the file system less.
    disk_check_ms: u64 = 3_000, Integer;
    /// Percentage of disk use from which on the node warns. Lower warns earlier; higher less often.
    disk_warn_percent: u8 = 80, Integer;
    /// Percentage of disk use from which on puts are refused while reads and deletes go on. Higher
    /// uses more of the disk; lower leaves more room for compaction and snapshots.
    disk_refuse_percent: u8 = 95, Integer;
    /// How long a node may be silent, in milliseconds, before the replicas on it are rebuilt
    /// elsewhere; the setting of the node that leads the meta group counts. Shorter restores
    /// replicas sooner; longer tolerates restarts without copying all that a node holds.
    replace_after_ms: u64 = REPLACE_AFTER_DEFAULT.as_millis() as u64, Integer;
    /// How many shards move between nodes at once, 1 or more; those that hold nothing yet do not
    /// count. More spread and heal a cluster sooner; fewer leave more of it for its clients.
    moves_at_once: usize = MOVES_AT_ONCE_DEFAULT, Integer;
    /// The name of what this node fails together with: a rack, a room, a site. Replicas of a shard
    /// go to different zones as far as there are any; a node without one is a zone by itself.
    zone: Option<String> = None, Text;
    /// For how many milliseconds a stopping node may finish what it has begun. Longer interrupts
    /// fewer requests; shorter stops sooner. Nothing acknowledged is lost either way.
    drain_ms: u64 = 30_000, Integer;
    /// What to log: a level, or directives such as `info,aspen_raft=debug`. More explains more and
    /// costs more.
    log_filter: String = LOG_FILTER_DEFAULT.to_owned(), Text;
    /// How to log: `text` for people, `json` for programs.
    log_format: LogFormat = LogFormat::Text, Text;
    /// Where to send the spans of traced requests, by OTLP over HTTP, such as
    /// `http://localhost:4318/v1/traces`; nowhere when not set. Needs the feature `otlp`.
    otlp_url: Option<String> = None, Text;
}
// New settings go here. Each gets a method of the same name on `NodeBuilder`.
open {
    /// Milliseconds after the last member was upgraded until the cluster finishes the upgrade; 0
    /// for never. The longest time of any member applies. Nodes can be downgraded until then, and
    /// new features are available afterwards.
    upgrade_finish_after_ms: u64 = upgrade::FINISH_AFTER_DEFAULT.as_millis() as u64, Integer;
}
}
