//! The node's network endpoint.

use std::io;
use std::net::{Ipv4Addr, Ipv6Addr, SocketAddr};
use std::num::NonZeroU64;
use std::path::Path;
use std::sync::Arc;

use aspen_core::runtime::memory::MemoryAccount;
use aspen_core::{MESSAGE_BYTES_MAX, NodeId, runtime};
use aspen_net::{Cookie, NetTimings, NodeNet, NodeNetOptions, RateLimits, Reach, SecretKey};
use tokio::net::{TcpListener, TcpSocket};

use super::RestrictedNet;
use crate::disk::data_dir::DataDir;
use crate::process::config::{Config, ConfigError, ReachSetting, SecretText};
use crate::process::error::StartError;

/// Opens the endpoint, at the address of the last run when the system is to choose it.
pub(super) async fn bind(config: &Config, dir: &DataDir) -> Result<Arc<NodeNet>, StartError> {
    let secret = secret_key(dir).await?;
    let cookie = cookie(config).await?;
    let secondary = secondary_cookie(config, &cookie).await?;
    let defaults = NodeNetOptions::new(NodeId::new(config.id), secret, cookie);
    let budget = super::memory::budget(config.memory_bytes_max);
    let inbound_bytes = (budget / 4).max(2 * MESSAGE_BYTES_MAX);
    let options = NodeNetOptions {
        inbound_bytes_max: defaults.inbound_bytes_max.min(inbound_bytes),
        listen: dir.listen_address(config.listen),
        advertise: config.advertise.0.clone(),
        reach: reach(config),
        timings: NetTimings {
            connect_timeout_ms: config.connect_timeout_ms,
            idle_timeout_ms: config.idle_timeout_ms,
            ..NetTimings::default()
        },
        ..defaults
    };
    let net = NodeNet::bind(options).await?;
    net.set_memory_account(MemoryAccount::new(budget));
    secondary.into_iter().for_each(|cookie| net.set_secondary_cookie(cookie));
    net.set_rate_limits(RateLimits {
        operations_per_s: config.ticket_operations_per_s_max.and_then(NonZeroU64::new),
        bytes_per_s: config.ticket_bytes_per_s_max.and_then(NonZeroU64::new),
    });
    if let Some(bound) = net.bound_addresses().first() {
        let mut address = config.listen;
        address.set_port(bound.port());
        if dir.listen_address(config.listen) != address
            && let Err(error) = dir.save_listen_address(address)
        {
            tracing::warn!(%error, "the node may get another port at its next start");
        }
    }
    Ok(net)
}

/// Opens a TCP listener. `[::]` means `0.0.0.0` on a machine without IPv6.
pub(super) async fn listen_tcp(mut address: SocketAddr) -> io::Result<TcpListener> {
    if address.ip() == Ipv6Addr::UNSPECIFIED && TcpSocket::new_v6().is_err() {
        address.set_ip(Ipv4Addr::UNSPECIFIED.into());
    }
    TcpListener::bind(address).await
}

/// Adapts the settings to an offline or private node.
pub(super) fn prepare_offline(config: &mut Config) -> Result<(), ConfigError> {
    if config.seeds.is_some() {
        return Err(ConfigError::invalid("seeds", "cannot be used by an offline node"));
    }
    if config.join.is_some() || config.join_file.is_some() || !config.peer.0.is_empty() {
        return Err(ConfigError::invalid("join", "cannot be used by an offline node"));
    }
    // Validation requires one, and it signs a private node's tickets.
    config.cookie =
        SecretText::new(format!("{:032x}", u128::from_le_bytes(runtime::random_bytes())));
    config.cookie_file = None;
    Ok(())
}

/// Returns the network of a node without a socket.
pub(super) async fn offline(dir: &DataDir) -> Result<Arc<RestrictedNet>, StartError> {
    Ok(RestrictedNet::offline(only_node(dir)?, secret_key(dir).await?.public()))
}

/// Opens an endpoint on a free loopback port. The last run's port may have been taken since.
pub(super) async fn private(config: &Config, dir: &DataDir) -> Result<Arc<NodeNet>, StartError> {
    let options = NodeNetOptions {
        listen: (Ipv4Addr::LOCALHOST, 0).into(),
        reach: Reach::Loopback,
        ..NodeNetOptions::new(only_node(dir)?, secret_key(dir).await?, cookie(config).await?)
    };
    Ok(NodeNet::bind(options).await?)
}

/// Returns the directory's node, unless its cluster has others.
fn only_node(dir: &DataDir) -> Result<NodeId, StartError> {
    let id = dir.identity().node;
    if dir.peers().iter().any(|peer| peer.id != id) {
        let detail = format!(
            "({}) belongs to a cluster of several nodes; open it with the cluster's cookie and an \
             address to listen on",
            dir.path().display()
        );
        return Err(ConfigError::invalid("dir", detail).into());
    }
    Ok(id)
}

async fn secret_key(dir: &DataDir) -> Result<SecretKey, StartError> {
    let path = dir.secret_key_file();
    Ok(runtime::spawn_blocking(move || SecretKey::load_or_create(&path)).await??)
}

fn reach(config: &Config) -> Reach {
    match config.reach {
        ReachSetting::Loopback => Reach::Loopback,
        ReachSetting::Lan => Reach::Lan,
        ReachSetting::Relay => Reach::Relay { url: config.relay_url.clone() },
    }
}

/// The cookie, from its file if the settings name one.
pub(super) async fn cookie(config: &Config) -> Result<Cookie, StartError> {
    match config.cookie_file.clone() {
        Some(path) => Ok(Cookie::new(read_cookie(&path).await?)?),
        None => Ok(Cookie::new(config.cookie.reveal())?),
    }
}

async fn secondary_cookie(config: &Config, primary: &Cookie) -> Result<Option<Cookie>, StartError> {
    let text = match (&config.secondary_cookie_file, &config.secondary_cookie) {
        (Some(path), _) => read_cookie(path).await.map_err(|error| match error {
            StartError::CookieFile { path, detail } => {
                ConfigError::invalid("secondary_cookie_file", format!("({path}): {detail}")).into()
            }
            other => other,
        })?,
        (None, Some(text)) => text.reveal().to_owned(),
        (None, None) => return Ok(None),
    };
    let invalid =
        || ConfigError::invalid("secondary_cookie", "must not be empty or equal `cookie`");
    Ok(Some(Cookie::new(text).ok().filter(|cookie| cookie != primary).ok_or_else(invalid)?))
}

/// White space around the cookie comes from editors and is no part of it.
async fn read_cookie(path: &Path) -> Result<String, StartError> {
    let file = path.to_owned();
    let text = runtime::spawn_blocking(move || read_secret(&file)).await?;
    text.map(|text| text.trim().to_owned()).map_err(|error| StartError::CookieFile {
        path: path.display().to_string(),
        detail: error.to_string(),
    })
}

/// A mounted secret often cannot be changed, and is visible only inside its container.
fn read_secret(path: &Path) -> io::Result<String> {
    let (file, path) = (std::fs::File::open(path)?, path.display());
    let text = io::read_to_string(&file)?;
    match aspen_backup::make_private(&file) {
        Ok(false) => {}
        Ok(true) => tracing::warn!(%path, "every user could read the cookie; it is now private"),
        Err(error) => tracing::warn!(%path, %error, "every user can read the cookie"),
    }
    Ok(text)
}
