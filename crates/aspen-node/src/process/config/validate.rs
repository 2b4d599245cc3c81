//! Validation of a whole configuration.

use std::io::ErrorKind;
use std::net::SocketAddr;
use std::path::Path;

use aspen_core::is_host_and_port;
use aspen_raft::RaftOptions;
use aspen_sharding::ShardCount;

use super::machine_memory::MEMORY_BYTES_MIN;
use super::{Config, ConfigError, DiscoverSetting, ReachSetting, list_items};
use crate::compose::Founding;

/// Ports that other services commonly hold: HTTP alternates and the default of a known game server.
const PORTS_CONTESTED: &[u16] = &[8080, 26000];

/// How long the name of a zone may be. It is kept in the registry, which every node holds.
const ZONE_BYTES_MAX: usize = 64;

impl Config {
    /// Checks every rule. Answers warnings about what works but is unwise.
    ///
    /// # Errors
    /// Names the first setting that breaks a rule, and what to do.
    pub fn validate(&self) -> Result<Vec<String>, ConfigError> {
        self.validate_identity()?;
        self.validate_dir()?;
        self.validate_start()?;
        self.founding()?;
        self.validate_discovery()?;
        self.validate_network()?;
        self.validate_urls()?;
        self.validate_zone()?;
        self.validate_timings()?;
        self.validate_disk()?;
        self.validate_memory()?;
        self.validate_seeds()?;
        self.validate_etcd()?;
        validate_backup(self)?;
        Ok(self.warnings())
    }

    fn validate_identity(&self) -> Result<(), ConfigError> {
        if self.id == 0 {
            return Err(ConfigError::invalid("id", "must be 1 or more; set --id or ASPEN_ID"));
        }
        if self.cookie.is_empty() && self.cookie_file.is_none() {
            let detail = "is required; set ASPEN_COOKIE or cookie_file to the cluster's secret";
            return Err(ConfigError::invalid("cookie", detail));
        }
        if !self.cookie.is_empty() && self.cookie_file.is_some() {
            let detail = "and `cookie` are both set; leave one of them out";
            return Err(ConfigError::invalid("cookie_file", detail));
        }
        if self.secondary_cookie.is_some() && self.secondary_cookie_file.is_some() {
            let detail = "and `secondary_cookie` are both set; leave one of them out";
            return Err(ConfigError::invalid("secondary_cookie_file", detail));
        }
        Ok(())
    }

    fn validate_dir(&self) -> Result<(), ConfigError> {
        if self.dir.as_os_str().is_empty() {
            let detail = "is required; set --dir or ASPEN_DIR to a directory of this node alone";
            return Err(ConfigError::invalid("dir", detail));
        }
        if self.dir.exists() && !self.dir.is_dir() {
            let detail = format!("is {}, which is not a directory", self.dir.display());
            return Err(ConfigError::invalid("dir", detail));
        }
        if self.dir.join("member/wal").is_dir() && !self.dir.join("identity.json").exists() {
            let detail = "holds etcd data; choose another directory, and move the data \
                          with `aspen import --format etcd-snapshot`";
            return Err(ConfigError::invalid("dir", detail));
        }
        let parent = self.dir.parent().filter(|parent| !parent.as_os_str().is_empty());
        // Other failures of the lookup are reported when the directory is opened.
        let is_missing = |dir: &Path| match dir.metadata() {
            Ok(found) => !found.is_dir(),
            Err(error) => matches!(error.kind(), ErrorKind::NotFound | ErrorKind::NotADirectory),
        };
        if parent.is_some_and(is_missing) {
            let detail =
                format!("cannot be created: the parent of {} is missing", self.dir.display());
            return Err(ConfigError::invalid("dir", detail));
        }
        Ok(())
    }

    fn validate_start(&self) -> Result<(), ConfigError> {
        if self.join.is_some() && self.join_file.is_some() {
            let detail = "and `join` are both set; leave one of them out";
            return Err(ConfigError::invalid("join_file", detail));
        }
        if self.bootstrap && (self.join.is_some() || self.join_file.is_some()) {
            let detail = "and a ticket to join are both set; a node starts a cluster or joins one";
            return Err(ConfigError::invalid("bootstrap", detail));
        }
        Ok(())
    }

    /// The options with which this node founds a cluster.
    ///
    /// # Errors
    /// Names the setting, and the limits.
    pub(crate) fn founding(&self) -> Result<Founding, ConfigError> {
        let shards = ShardCount::new(self.shards.unwrap_or(ShardCount::ONE.get()));
        let shards = shards
            .map_err(|error| ConfigError::invalid("shards", format!("is invalid: {error}")))?;
        let replication = self.replication.unwrap_or_else(|| Founding::default().replication());
        Founding::new(shards, replication)
            .map_err(|error| ConfigError::invalid("replication", format!("is invalid: {error}")))
    }

    fn validate_zone(&self) -> Result<(), ConfigError> {
        match self.zone.as_ref().map(String::len) {
            None | Some(1..=ZONE_BYTES_MAX) => Ok(()),
            Some(_) => {
                let detail = format!("must have 1 to {ZONE_BYTES_MAX} bytes (ZONE_BYTES_MAX)");
                Err(ConfigError::invalid("zone", detail))
            }
        }
    }

    fn validate_network(&self) -> Result<(), ConfigError> {
        if self.reach == ReachSetting::Loopback && !self.listen.ip().is_loopback() {
            let detail = format!(
                "is `loopback` but `listen` is {}; set reach = \"lan\", or listen on 127.0.0.1",
                self.listen
            );
            return Err(ConfigError::invalid("reach", detail));
        }
        let unusable = |address: &&SocketAddr| address.ip().is_unspecified() || address.port() == 0;
        if let Some(address) = self.advertise.0.iter().find(unusable) {
            let detail =
                format!("has {address}, which is not reachable; give an address and a port");
            return Err(ConfigError::invalid("advertise", detail));
        }
        if self.relay_url.is_some() && self.reach != ReachSetting::Relay {
            let detail = "has no effect without reach = \"relay\"; set it or leave the URL out";
            return Err(ConfigError::invalid("relay_url", detail));
        }
        if self.relay_url.is_none() && self.reach == ReachSetting::Relay {
            let detail = "is required with reach = \"relay\"; set it to your relay server's URL";
            return Err(ConfigError::invalid("relay_url", detail));
        }
        match self.ops_listen {
            Some(address) if !address.ip().is_loopback() && !self.ops_public => {
                let detail = format!(
                    "is {address}, which other machines can reach without authentication; listen \
                     on 127.0.0.1, or set ops_public = true if that is intended"
                );
                Err(ConfigError::invalid("ops_listen", detail))
            }
            _ => Ok(()),
        }
    }

    fn validate_discovery(&self) -> Result<(), ConfigError> {
        let (lan, relay) =
            (self.reach != ReachSetting::Loopback, self.reach == ReachSetting::Relay);
        let switches = [
            ("discover", self.discover == DiscoverSetting::Lan, lan, "lan"),
            ("lookup_dns", self.lookup_dns.is_some(), relay, "relay"),
            ("lookup_pkarr", self.lookup_pkarr.is_some(), relay, "relay"),
            ("lookup_dht", self.lookup_dht.is_some(), relay, "relay"),
        ];
        for (name, _, has_reach, reach) in switches.into_iter().filter(|switch| switch.1) {
            if !cfg!(feature = "discovery") {
                return Err(ConfigError::invalid(
                    name,
                    "needs a build with the feature `discovery`",
                ));
            }
            if !has_reach {
                return Err(ConfigError::invalid(name, format!("needs reach = \"{reach}\"")));
            }
        }
        match self.lookup_dht.as_deref() {
            Some(nodes) if nodes != "public" && !are_hosts_with_ports(nodes) => {
                let detail = "must be `public`, or nodes as host:port separated by commas";
                Err(ConfigError::invalid("lookup_dht", detail))
            }
            _ => Ok(()),
        }
    }

    fn validate_urls(&self) -> Result<(), ConfigError> {
        let is_http = |url: &String| url.starts_with("http://") || url.starts_with("https://");
        for (name, url) in [("lookup_pkarr", &self.lookup_pkarr), ("otlp_url", &self.otlp_url)] {
            if !url.as_ref().is_none_or(is_http) {
                return Err(ConfigError::invalid(name, "must begin with http:// or https://"));
            }
        }
        if self.otlp_url.is_some() && !cfg!(feature = "otlp") {
            return Err(ConfigError::invalid("otlp_url", "needs a build with the feature `otlp`"));
        }
        Ok(())
    }

    fn validate_timings(&self) -> Result<(), ConfigError> {
        let positive = [
            ("heartbeat_ms", self.heartbeat_ms),
            ("vote_timeout_ms", self.vote_timeout_ms),
            ("append_timeout_ms", self.append_timeout_ms),
            ("join_timeout_ms", self.join_timeout_ms),
            ("history_ms", self.history_ms),
            ("disk_check_ms", self.disk_check_ms),
            ("drain_ms", self.drain_ms),
            ("replace_after_ms", self.replace_after_ms),
            ("ticket_operations_per_s_max", self.ticket_operations_per_s_max.unwrap_or(1)),
            ("ticket_bytes_per_s_max", self.ticket_bytes_per_s_max.unwrap_or(1)),
            ("moves_at_once", self.moves_at_once as u64),
            ("operations_in_flight_max", self.operations_in_flight_max as u64),
        ];
        if let Some((name, _)) = positive.into_iter().find(|(_, value)| *value == 0) {
            return Err(ConfigError::invalid(name, "must be 1 or more"));
        }
        for (name, ms) in [
            ("connect_timeout_ms", self.connect_timeout_ms),
            ("idle_timeout_ms", self.idle_timeout_ms),
        ] {
            if !(500..=60_000).contains(&ms) {
                return Err(ConfigError::invalid(name, "must be between 500 and 60000"));
            }
        }
        if self.heartbeat_ms >= self.election_ms_min {
            let detail = format!(
                "({}) must be below election_ms_min ({}), or followers stand for election between \
                 two heartbeats",
                self.heartbeat_ms, self.election_ms_min
            );
            return Err(ConfigError::invalid("heartbeat_ms", detail));
        }
        if self.election_ms_min >= self.election_ms_max {
            let detail = format!(
                "({}) must be below election_ms_max ({}), or every candidate stands at once",
                self.election_ms_min, self.election_ms_max
            );
            return Err(ConfigError::invalid("election_ms_min", detail));
        }
        // The settings of consensus have the same names, and relations of their own.
        let consensus = self.raft_options().validate();
        consensus.map_err(|invalid| ConfigError::invalid(invalid.field, invalid.problem))
    }

    fn validate_disk(&self) -> Result<(), ConfigError> {
        if self.disk_refuse_percent > 100 {
            return Err(ConfigError::invalid("disk_refuse_percent", "must be 100 or less"));
        }
        if self.disk_warn_percent >= self.disk_refuse_percent {
            let detail = format!(
                "({}) must be below disk_refuse_percent ({}), or the warning comes too late",
                self.disk_warn_percent, self.disk_refuse_percent
            );
            return Err(ConfigError::invalid("disk_warn_percent", detail));
        }
        Ok(())
    }

    fn validate_memory(&self) -> Result<(), ConfigError> {
        if (1..MEMORY_BYTES_MIN).contains(&self.memory_bytes_max) {
            let detail = format!("must be 0, or at least {MEMORY_BYTES_MIN} (MEMORY_BYTES_MIN)");
            return Err(ConfigError::invalid("memory_bytes_max", detail));
        }
        Ok(())
    }

    fn validate_seeds(&self) -> Result<(), ConfigError> {
        let is_address = |seed: &str| {
            is_host_and_port(seed) || seed.parse::<SocketAddr>().is_ok_and(|it| it.port() != 0)
        };
        let is_list = |list| list_items(list).next().is_some() && list_items(list).all(is_address);
        if !self.seeds.as_deref().is_none_or(is_list) {
            return Err(ConfigError::invalid("seeds", "must be host:port, separated by commas"));
        }
        Ok(())
    }

    fn validate_etcd(&self) -> Result<(), ConfigError> {
        #[cfg(feature = "etcd")]
        super::etcd::EtcdSettings::parse(self)?;
        if !cfg!(feature = "etcd") && self.etcd_listen_client_urls.is_some() {
            return Err(ConfigError::invalid(
                "etcd_listen_client_urls",
                "needs the `etcd` feature",
            ));
        }
        Ok(())
    }

    fn warnings(&self) -> Vec<String> {
        let mut warnings = Vec::new();
        if self.heartbeat_ms.saturating_mul(3) > self.election_ms_min {
            warnings.push(format!(
                "setting `heartbeat_ms` ({}): two lost heartbeats start an election; keep it below \
                 a third of election_ms_min ({})",
                self.heartbeat_ms, self.election_ms_min
            ));
        }
        let ports = [("listen", Some(self.listen)), ("ops_listen", self.ops_listen)];
        for (name, address) in ports {
            if let Some(port) = address.map(|a| a.port()).filter(|p| PORTS_CONTESTED.contains(p)) {
                warnings.push(format!(
                    "setting `{name}`: port {port} is commonly used by other services"
                ));
            }
        }
        warnings
    }
}

fn are_hosts_with_ports(list: &str) -> bool {
    let has_port = |node: &str| node.rsplit_once(':').is_some_and(|it| it.1.parse::<u16>().is_ok());
    list_items(list).next().is_some() && list_items(list).all(has_port)
}

fn validate_backup(settings: &Config) -> Result<(), ConfigError> {
    if settings.backup_every_ms < 1_000 {
        return Err(ConfigError::invalid("backup_every_ms", "must be at least 1000"));
    }
    let schedule = |of: &Config| (of.backup_every_ms, of.backup_keep_ms, of.backup_continuous);
    let problem = match settings.backup_to.as_deref() {
        None if schedule(settings) == schedule(&Config::default()) => return Ok(()),
        None => "is required by the other backup settings",
        Some(url) if url.starts_with("s3://") && !cfg!(feature = "s3") => "needs the `s3` feature",
        Some(to) if to.starts_with("s3://") || to.starts_with('/') => return Ok(()),
        Some(_) => "must be s3://BUCKET/PREFIX or an absolute path",
    };
    Err(ConfigError::invalid("backup_to", problem))
}

impl Config {
    /// The settings of consensus in the configuration.
    pub(crate) fn raft_options(&self) -> RaftOptions {
        RaftOptions {
            heartbeat_ms: self.heartbeat_ms,
            election_ms_min: self.election_ms_min,
            election_ms_max: self.election_ms_max,
            vote_timeout_ms: self.vote_timeout_ms,
            append_timeout_ms: self.append_timeout_ms,
            operations_in_flight_max: self.operations_in_flight_max,
            history_ms: self.history_ms,
            log_bytes_kept: self.log_bytes_kept,
            ..RaftOptions::default()
        }
    }
}
