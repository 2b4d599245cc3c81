//! A second endpoint that uses a relay as soon as it is back from an outage.
//!
//! iroh waits up to 32 s between attempts to reach a relay, and nothing can shorten that wait. A
//! new endpoint tries at once. The standby has the same key but no socket, so direct connections
//! are not affected. It is closed when the main endpoint has reconnected.

use std::future::pending;
use std::sync::Arc;
use std::time::Duration;

use aspen_core::runtime;
use iroh::endpoint::{Builder, Incoming, RelayStatus};
use iroh::{Endpoint, NetReportConfig, RelayConfig, RelayMode, RelayUrl, Watcher};
use tokio::sync::watch;

use crate::BindError;
use crate::connection::endpoint;

/// How long an outage lasts before a standby is tried. iroh may need 5 s to connect at startup.
const OUTAGE_MIN: Duration = Duration::from_secs(6);

/// How often the standby looks for the relay.
const PROBE_INTERVAL: Duration = Duration::from_secs(1);

/// How long it then gets to connect, before it is replaced.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);

/// The standby endpoint, while there is one. Its task ends when the last clone is dropped.
#[derive(Clone, Debug)]
pub(crate) struct Standby(watch::Receiver<Option<Endpoint>>);

impl Standby {
    /// Starts to watch the relay of `main`, if it has one. `builder` is the one that made `main`.
    pub(crate) fn start(
        main: &Endpoint,
        relay: Option<RelayUrl>,
        builder: impl Fn() -> Result<Builder, BindError> + Send + Sync + 'static,
    ) -> Self {
        let (current, receiver) = watch::channel(None);
        let Some(relay) = relay else { return Self(receiver) };
        let (mut status, closed) = (main.home_relay_status(), main.closed());
        let relay = RelayConfig::new(relay, None);
        runtime::spawn(async move {
            let cover_outages = async {
                loop {
                    wait_until(&mut status, |relays| !is_connected(relays)).await;
                    tokio::select! {
                        biased;
                        () = wait_until(&mut status, is_connected) => {}
                        () = stand_in(&builder, &relay, &current) => {}
                    }
                    retire(&current).await;
                }
            };
            tokio::select! {
                biased;
                () = closed => {}
                () = current.closed() => {}
                () = cover_outages => {}
            }
            retire(&current).await;
        });
        Self(receiver)
    }

    /// Returns the standby if it is connected to the relay.
    pub(crate) fn online(&self) -> Option<Endpoint> {
        let standby = self.0.borrow().clone();
        standby.filter(|standby| is_connected(&standby.home_relay_status().get()))
    }

    /// Waits for an inbound connection of the current standby or a later one.
    pub(crate) async fn accept(&mut self) -> Incoming {
        loop {
            let standby = self.0.borrow_and_update().clone();
            if let Some(standby) = standby
                && let Some(incoming) = standby.accept().await
            {
                return incoming;
            }
            if self.0.changed().await.is_err() {
                return pending().await;
            }
        }
    }
}

fn relay_only(builder: Builder, relay: &RelayConfig) -> Builder {
    let mut probes = NetReportConfig::default();
    probes.captive_portal_check = false;
    let relay = RelayMode::Custom(relay.clone().into());
    builder.clear_ip_transports().relay_mode(relay).net_report_config(probes)
}

/// Opens an endpoint that waits for the relay, and replaces it whenever it loses the relay.
async fn stand_in(
    builder: impl Fn() -> Result<Builder, BindError>,
    relay: &RelayConfig,
    current: &watch::Sender<Option<Endpoint>>,
) {
    runtime::sleep(OUTAGE_MIN).await;
    loop {
        let Ok(builder) = builder() else { return };
        // The address only appears in the error.
        let bound = super::endpoint::bind(relay_only(builder, relay), ([0; 4], 0).into()).await;
        let Ok(standby) = bound else { return };
        let mut status = standby.home_relay_status();
        current.send_replace(Some(standby.clone()));
        // iroh connects, and backs off, only once a probe has succeeded. This starts another probe.
        while status.get().is_empty() {
            runtime::sleep(PROBE_INTERVAL).await;
            standby.insert_relay(relay.url.clone(), Arc::new(relay.clone())).await;
        }
        if runtime::timeout(CONNECT_TIMEOUT, wait_until(&mut status, is_connected)).await.is_ok() {
            tracing::info!("the relay is reachable again");
            wait_until(&mut status, |relays| !is_connected(relays)).await;
        }
        retire(current).await;
    }
}

async fn retire(current: &watch::Sender<Option<Endpoint>>) {
    if let Some(standby) = current.send_replace(None) {
        endpoint::close(&standby).await;
    }
}

fn is_connected(relays: &[RelayStatus]) -> bool {
    relays.iter().any(RelayStatus::is_connected)
}

async fn wait_until(
    status: &mut impl Watcher<Value = Vec<RelayStatus>>,
    condition: fn(&[RelayStatus]) -> bool,
) {
    while !condition(&status.get()) {
        if status.updated().await.is_err() {
            return pending().await;
        }
    }
}
