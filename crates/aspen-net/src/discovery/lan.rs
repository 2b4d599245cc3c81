//! Discovery on the local network, by mDNS.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use aspen_core::{ClusterId, Rights, runtime};
use futures_util::future::join_all;

use super::DiscoveryError;
use super::browser::Browser;
use crate::{Cookie, Grant, NodeNet, PeerAddress, SecretKey, TICKET_PEERS_MAX, Ticket};

/// How long a search goes on after the first answer. Longer hears more nodes, and notices a second
/// cluster with the same cookie more surely; shorter starts a command sooner.
const MORE_ANSWERS_WAIT: Duration = Duration::from_millis(800);

/// How often the machine's interfaces and a node's own addresses are checked for changes.
const OWN_ADDRESSES_INTERVAL: Duration = Duration::from_secs(2);

/// Finds the cluster of a cookie on the local network, and makes a ticket of it with these rights.
/// Nothing is announced. It takes a second or two, and gives up after `timeout`.
///
/// # Errors
/// See [`DiscoveryError`].
pub async fn find_on_lan(
    cookie: &Cookie,
    rights: Rights,
    timeout: Duration,
) -> Result<Ticket, DiscoveryError> {
    let mut problem = None;
    let first = runtime::timeout(timeout, first_answer(cookie, &mut problem)).await;
    let not_found = DiscoveryError::NotFound { waited_ms: timeout.as_millis() };
    let (mut browser, cluster, first) = first.map_err(|_| problem.unwrap_or(not_found))?;
    let mut peers = BTreeMap::from([(first.endpoint, first)]);
    let more = async {
        while let Some((other, peer)) = browser.next().await {
            if other != cluster {
                return Err(DiscoveryError::SeveralClusters(cluster, other));
            }
            peers.insert(peer.endpoint, peer);
        }
        Ok(())
    };
    runtime::timeout(MORE_ANSWERS_WAIT, more).await.unwrap_or(Ok(()))?;
    let peers = peers.into_values().take(TICKET_PEERS_MAX).collect();
    Ok(Ticket { cluster, peers, grant: Some(Grant::issue(cookie, cluster, rights, None)) })
}

/// Waits for a node to answer. `problem` is the reason while mDNS cannot work.
async fn first_answer(
    cookie: &Cookie,
    problem: &mut Option<DiscoveryError>,
) -> (Browser, ClusterId, PeerAddress) {
    loop {
        match Browser::start(cookie, SecretKey::generate().public()).await {
            Ok(mut browser) => loop {
                *problem = None;
                match runtime::timeout(OWN_ADDRESSES_INTERVAL, browser.next()).await {
                    Ok(Some((cluster, peer))) => return (browser, cluster, peer),
                    Err(_) if !browser.is_outdated().await => {}
                    _ => break,
                }
            },
            Err(error) if problem.as_ref() == Some(&error) => {}
            Err(error) => {
                tracing::warn!(%error, "cannot search the local network; retrying");
                *problem = Some(error);
            }
        }
        runtime::sleep(OWN_ADDRESSES_INTERVAL / 2).await;
    }
}

/// Announces a node on the local network, and tells its endpoint where the other members are.
pub struct LanDiscovery {
    net: Arc<NodeNet>,
    browser: Browser,
}

impl LanDiscovery {
    /// Opens the sockets of mDNS.
    ///
    /// # Errors
    /// [`DiscoveryError::Start`] on a machine without an interface for multicast.
    pub async fn start(net: Arc<NodeNet>) -> Result<Self, DiscoveryError> {
        let browser = Browser::start(&net.options.cookie, net.record().endpoint).await?;
        Ok(Self { net, browser })
    }

    /// Works for a member of `cluster` until it is dropped. It reopens the sockets whenever the
    /// machine's interfaces change, and logs why it cannot.
    pub async fn run(self, cluster: ClusterId) {
        keep_announcing(&self.net, Some(self.browser), cluster).await;
    }

    /// Does the same, but also retries if the sockets cannot be opened at first.
    pub async fn start_and_run(net: Arc<NodeNet>, cluster: ClusterId) {
        keep_announcing(&net, None, cluster).await;
    }
}

/// During a rotation, the node must be found with either cookie.
async fn keep_announcing(net: &NodeNet, mut opened: Option<Browser>, cluster: ClusterId) {
    join_all(net.cookies.accepted().map(|it| announce_with(net, it, opened.take(), cluster))).await;
}

async fn announce_with(
    net: &NodeNet,
    cookie: &Cookie,
    mut opened: Option<Browser>,
    cluster: ClusterId,
) {
    let mut problem = None;
    loop {
        let started = match opened.take() {
            Some(browser) => Ok(browser),
            None => Browser::start(cookie, net.record().endpoint).await,
        };
        match started {
            Ok(browser) => {
                if problem.take().is_some() {
                    tracing::info!("this node is announced on the local network again");
                }
                announce(net, browser, cluster).await;
            }
            Err(error) if problem.as_ref() == Some(&error) => {}
            Err(error) => {
                tracing::warn!(%error, "this node is not announced; retrying");
                problem = Some(error);
            }
        }
        runtime::sleep(OWN_ADDRESSES_INTERVAL / 2).await;
    }
}

/// Announces the node and passes on the members that answer, until the sockets must be reopened.
async fn announce(net: &NodeNet, mut browser: Browser, cluster: ClusterId) {
    let mut reported = None;
    while !browser.is_outdated().await {
        browser.announce(cluster, PeerAddress::from(&net.record()));
        let listen = async {
            while let Some((found, peer)) = browser.next().await {
                if found == cluster {
                    net.look_also_at(&[peer]);
                } else if reported.replace(found).is_none() {
                    tracing::warn!("{}", DiscoveryError::SeveralClusters(cluster, found));
                }
            }
        };
        if runtime::timeout(OWN_ADDRESSES_INTERVAL, listen).await.is_ok() {
            return tracing::warn!("mDNS has stopped; restarting it");
        }
    }
}
