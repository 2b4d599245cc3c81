//! The settings of the etcd gateway, parsed and checked.

use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::time::Duration;

use aspen_core::etcd::ETCD_VALUE_BYTES_MAX;
use aspen_etcd::{AutoCompaction, GatewayOptions};
use hyper::Uri;

use super::{Config, ConfigError, list_items};

pub(crate) const LISTEN: &str = "etcd_listen_client_urls";
const ADVERTISE: &str = "etcd_advertise_client_urls";

/// Both branches of a transaction must fit into one command.
const TXN_OPS_MAX: usize = 4_096;

/// The name and the advertised URLs are stored in the registry.
const MEMBER_BYTES_MAX: usize = 4_096;

pub(crate) struct EtcdSettings {
    pub(crate) listen: Vec<ListenUrl>,
    pub(crate) advertise: Vec<String>,
    pub(crate) options: GatewayOptions,
}

pub(crate) struct ListenUrl {
    pub(crate) address: SocketAddr,
    pub(crate) is_tls: bool,
}

pub(crate) const EXPOSED: &str = "would let anyone on the network read and write; use https with \
    `etcd_trusted_ca_file`, set `etcd_allow_unauthenticated`, or first enable authentication \
    through a loopback URL";

impl ListenUrl {
    /// Returns whether it may serve only while authentication is enabled.
    pub(crate) fn is_exposed(&self, config: &Config) -> bool {
        let needs_certificate = self.is_tls && config.etcd_trusted_ca_file.is_some();
        !(self.address.ip().is_loopback() || needs_certificate || config.etcd_allow_unauthenticated)
    }
}

fn require(holds: bool, name: &'static str, detail: &str) -> Result<(), ConfigError> {
    if holds { Ok(()) } else { Err(ConfigError::invalid(name, detail)) }
}

impl EtcdSettings {
    /// Returns `None` if the gateway is off.
    pub(crate) fn parse(config: &Config) -> Result<Option<Self>, ConfigError> {
        let options = options(config)?;
        let urls = list_items(config.etcd_listen_client_urls.as_deref().unwrap_or_default());
        let listen = urls.map(listen_url).collect::<Result<Vec<_>, _>>()?;
        let advertised = config.etcd_advertise_client_urls.as_deref().unwrap_or_default();
        let check = |url: &str| split(ADVERTISE, url).map(|_| url.trim_end_matches('/').to_owned());
        let advertise = list_items(advertised).map(check).collect::<Result<Vec<_>, _>>()?;
        if listen.is_empty() {
            let detail = "has no effect without `etcd_listen_client_urls`";
            return require(advertise.is_empty(), ADVERTISE, detail).map(|()| None);
        }
        check_security(config, &listen)?;
        let is_wildcard = listen.iter().any(|url| url.address.ip().is_unspecified());
        let detail = "is required with a wildcard address, because clients connect to these URLs";
        require(!is_wildcard || !advertise.is_empty(), ADVERTISE, detail)?;
        let name = config.etcd_name.as_deref().unwrap_or_default();
        for (setting, text) in [(ADVERTISE, advertised), ("etcd_name", name)] {
            require(text.len() <= MEMBER_BYTES_MAX, setting, "must be at most 4096 bytes")?;
        }
        Ok(Some(Self { listen, advertise, options }))
    }
}

/// Returns whether a URL uses TLS, its host and its port.
fn split(name: &'static str, url: &str) -> Result<(bool, String, u16), ConfigError> {
    let parts = url.parse::<Uri>().ok().and_then(|uri| {
        let scheme = uri.scheme_str().filter(|scheme| matches!(*scheme, "http" | "https"))?;
        let parts = (scheme == "https", uri.host()?.to_owned(), uri.port_u16()?);
        (uri.path() == "/" && !url.contains(['@', '?', '#'])).then_some(parts)
    });
    let detail = "must be http://HOST:PORT or https://HOST:PORT, separated by commas";
    parts.ok_or_else(|| ConfigError::invalid(name, detail))
}

fn listen_url(url: &str) -> Result<ListenUrl, ConfigError> {
    let (is_tls, host, port) = split(LISTEN, url)?;
    let ip = match host.trim_matches(['[', ']']) {
        "localhost" => Ok(IpAddr::from(Ipv4Addr::LOCALHOST)),
        ip => ip.parse(),
    };
    let invalid = |_| ConfigError::invalid(LISTEN, format!("needs an IP address, not `{host}`"));
    Ok(ListenUrl { address: SocketAddr::new(ip.map_err(invalid)?, port), is_tls })
}

fn check_security(config: &Config, listen: &[ListenUrl]) -> Result<(), ConfigError> {
    let (has_tls, has_ca) =
        (listen.iter().any(|it| it.is_tls), config.etcd_trusted_ca_file.is_some());
    let unused = "has no effect without an https URL in `etcd_listen_client_urls`";
    let detail = if has_tls { "is required for an https URL" } else { unused };
    require(config.etcd_cert_file.is_some() == has_tls, "etcd_cert_file", detail)?;
    require(config.etcd_key_file.is_some() == has_tls, "etcd_key_file", detail)?;
    require(has_tls || !has_ca, "etcd_trusted_ca_file", unused)?;
    let detail = "is required with `etcd_client_cert_auth`";
    require(has_ca || !config.etcd_client_cert_auth, "etcd_trusted_ca_file", detail)
}

fn options(config: &Config) -> Result<GatewayOptions, ConfigError> {
    let within = |name, value, max| {
        require((1..=max).contains(&value), name, &format!("must be 1 to {max}")).map(|()| value)
    };
    let mut options = GatewayOptions::default();
    options.max_request_bytes =
        within("etcd_max_request_bytes", config.etcd_max_request_bytes, ETCD_VALUE_BYTES_MAX)?;
    options.max_txn_ops = within("etcd_max_txn_ops", config.etcd_max_txn_ops, TXN_OPS_MAX)?;
    let allowed = Duration::from_millis(100)..=Duration::from_hours(24);
    let interval = humantime::parse_duration(&config.etcd_watch_progress_notify_interval).ok();
    options.progress_interval = interval.filter(|it| allowed.contains(it)).ok_or_else(|| {
        ConfigError::invalid("etcd_watch_progress_notify_interval", "must be 100ms to 24h")
    })?;
    require(config.etcd_auth_token_ttl > 0, "etcd_auth_token_ttl", "must be 1 or more")?;
    options.token_ttl = Duration::from_secs(config.etcd_auth_token_ttl);
    options.auto_compaction = auto_compaction(config)?;
    Ok(options)
}

fn auto_compaction(config: &Config) -> Result<Option<AutoCompaction>, ConfigError> {
    let text = &config.etcd_auto_compaction_retention;
    let invalid = |detail| ConfigError::invalid("etcd_auto_compaction_retention", detail);
    match config.etcd_auto_compaction_mode.as_str() {
        "revision" => {
            let kept = text.parse().map_err(|_| invalid("must be a number of revisions"))?;
            Ok((kept > 0).then_some(AutoCompaction::Revisions(kept)))
        }
        "periodic" => {
            let hours = text.parse::<u32>().map(|hours| Duration::from_hours(hours.into()));
            let age = hours.or_else(|_| humantime::parse_duration(text));
            let age = age.map_err(|_| invalid("must be hours, or a duration such as 30m"))?;
            Ok((!age.is_zero()).then_some(AutoCompaction::Periodic(age)))
        }
        _ => Err(ConfigError::invalid("etcd_auto_compaction_mode", "must be periodic or revision")),
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn parse(urls: &str, mut settings: serde_json::Value) -> Result<EtcdSettings, String> {
        settings[LISTEN] = urls.into();
        let parsed = EtcdSettings::parse(&serde_json::from_value(settings).unwrap());
        parsed.map(Option::unwrap).map_err(|error| error.to_string())
    }

    #[test]
    fn a_public_listener_needs_client_certificates_or_the_flag() {
        let tls = json!({"etcd_cert_file": "c", "etcd_key_file": "k"});
        let mut mutual = tls.clone();
        mutual["etcd_trusted_ca_file"] = "ca".into();
        for (urls, settings, is_allowed) in [
            ("http://localhost:1,http://[::1]:1/", json!({}), true),
            ("http://192.0.2.1:1", json!({}), false),
            ("http://0.0.0.0:1", json!({}), false),
            ("http://192.0.2.1:1", json!({"etcd_allow_unauthenticated": true}), true),
            ("https://192.0.2.1:1", tls, false),
            ("https://192.0.2.1:1", mutual.clone(), true),
            ("https://192.0.2.1:1,http://192.0.2.1:2", mutual, false),
        ] {
            let config = serde_json::from_value(settings).unwrap();
            let is_exposed = |url| listen_url(url).unwrap().is_exposed(&config);
            assert_eq!(list_items(urls).any(is_exposed), !is_allowed, "{urls}");
        }
    }

    #[test]
    fn a_bare_retention_is_hours_or_revisions() {
        let rule = |mode, text| {
            let settings =
                json!({"etcd_auto_compaction_mode": mode, "etcd_auto_compaction_retention": text});
            parse("http://localhost:1", settings).map(|it| it.options.auto_compaction)
        };
        assert_eq!(rule("periodic", "2"), rule("periodic", "120m"));
        assert_eq!(rule("revision", "2"), Ok(Some(AutoCompaction::Revisions(2))));
        assert_eq!(rule("periodic", "0"), Ok(None));
        assert!(rule("revision", "2m").is_err());
    }
}
