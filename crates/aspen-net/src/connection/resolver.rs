//! Resolves host names with the system's resolver.

use std::collections::BTreeMap;
use std::net::{SocketAddr, ToSocketAddrs};
use std::time::Duration;

use aspen_core::runtime;
use parking_lot::Mutex;
use tokio::sync::watch;

use crate::ADDRESSES_PER_PEER_MAX;

/// How many names are remembered. Beyond that, those that are not being looked up are forgotten.
const NAMES_MAX: usize = 10_000;

/// What is known of a name.
#[derive(Clone, Debug, Default)]
pub(crate) struct Resolution {
    /// The result of the last lookup that succeeded, so that peers stay reachable while DNS is not.
    pub(crate) addresses: Vec<SocketAddr>,
    /// Why the last lookup failed.
    pub(crate) error: Option<String>,
    is_running: bool,
}

/// Looks up names, with at most one lookup of each running: one can block its thread for a while.
#[derive(Debug, Default)]
pub(crate) struct Resolver {
    names: Mutex<BTreeMap<String, watch::Sender<Resolution>>>,
}

impl Resolver {
    /// Looks up names again, and returns what is known of each once all are done or `wait` is over.
    pub(crate) async fn resolve(&self, names: &[String], wait: Duration) -> Vec<Resolution> {
        let mut lookups: Vec<_> = names.iter().map(|name| self.start(name)).collect();
        let all = async {
            for lookup in &mut lookups {
                // The sender is gone only if the name was forgotten after its lookup.
                let _ = lookup.wait_for(|resolution| !resolution.is_running).await;
            }
        };
        // A slow lookup continues, and serves the next attempt.
        let _ = runtime::timeout(wait, all).await;
        lookups.iter().map(|lookup| lookup.borrow().clone()).collect()
    }

    /// Returns the addresses that a name had at its last successful lookup.
    pub(crate) fn known(&self, name: &str) -> Vec<SocketAddr> {
        let names = self.names.lock();
        names.get(name).map(|known| known.borrow().addresses.clone()).unwrap_or_default()
    }

    /// Returns why the last lookup of a name failed.
    pub(crate) fn error(&self, name: &str) -> Option<String> {
        self.names.lock().get(name).and_then(|known| known.borrow().error.clone())
    }

    /// Starts a lookup unless one is running.
    fn start(&self, name: &str) -> watch::Receiver<Resolution> {
        let mut names = self.names.lock();
        if names.len() >= NAMES_MAX {
            names.retain(|_, known| known.borrow().is_running);
        }
        let known = names.entry(name.to_owned()).or_default();
        if known.send_if_modified(|known| !std::mem::replace(&mut known.is_running, true)) {
            let (name, known) = (name.to_owned(), known.clone());
            runtime::spawn(async move {
                let found = runtime::spawn_blocking(move || look_up(&name)).await.flatten();
                known.send_modify(|known| {
                    known.error = found.as_ref().err().map(ToString::to_string);
                    if let Ok(addresses) = found {
                        known.addresses = addresses;
                    }
                    known.is_running = false;
                });
            });
        }
        known.subscribe()
    }
}

fn look_up(name: &str) -> std::io::Result<Vec<SocketAddr>> {
    let mut addresses: Vec<SocketAddr> = name.to_socket_addrs()?.collect();
    // Servers rotate their answers, which must not count as a change.
    addresses.sort_unstable();
    addresses.dedup();
    addresses.truncate(ADDRESSES_PER_PEER_MAX);
    Ok(addresses)
}
