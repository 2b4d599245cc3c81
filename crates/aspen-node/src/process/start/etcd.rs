//! Start of the etcd gateway's listeners.

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use aspen_core::runtime;
use aspen_etcd::GatewayOptions;
use aspen_etcd::server::{self, MetricsPage, Server, Tls};
use tokio::net::TcpListener;

use crate::base::core::Core;
use crate::compose::ComposedNode;
use crate::process::config::etcd::{EXPOSED, EtcdSettings, LISTEN, ListenUrl};
use crate::process::config::{Config, ConfigError};
use crate::process::monitoring::Monitor;
use crate::replicas::health::Health;

const MEMBERSHIP_CHECK_INTERVAL: Duration = Duration::from_millis(200);
const CERTIFICATE_CHECK_INTERVAL: Duration = Duration::from_secs(10);

/// Bound listeners. They are opened first, so that a node with a bad setting joins no cluster.
pub(super) struct EtcdListeners {
    listeners: Vec<(TcpListener, Option<Arc<Tls>>, bool)>,
    name: Option<String>,
    urls: Vec<String>,
    options: GatewayOptions,
}

impl EtcdListeners {
    /// A node that `founds` its cluster has no users yet.
    pub(super) async fn bind(
        config: &Config,
        dir: &Path,
        founds: bool,
    ) -> Result<Option<Self>, ConfigError> {
        let Some(EtcdSettings { listen, advertise, mut options }) = EtcdSettings::parse(config)?
        else {
            return Ok(None);
        };
        options.temporary_dir = Some(dir.to_owned());
        options.memory_bytes_max = super::memory::budget(config.memory_bytes_max);
        let mut tls = None;
        if let Some((cert, key)) = config.etcd_cert_file.clone().zip(config.etcd_key_file.clone()) {
            let loaded = Tls::load(cert, key, config.etcd_trusted_ca_file.clone()).await;
            let unusable = |error| ConfigError::invalid(LISTEN, format!("cannot use TLS: {error}"));
            tls =
                Some(Arc::new(loaded.map_err(unusable)?.names_users(config.etcd_client_cert_auth)));
        }
        let (mut listeners, mut bound, mut public) = (Vec::new(), Vec::new(), Vec::new());
        for url in listen {
            let (is_exposed, ListenUrl { address, is_tls }) = (url.is_exposed(config), url);
            if is_exposed && founds {
                return Err(ConfigError::invalid(LISTEN, EXPOSED));
            } else if is_exposed {
                tracing::info!(%address, "this etcd URL serves only while authentication is enabled");
            }
            let failed = |it| ConfigError::invalid(LISTEN, format!("cannot bind {address}: {it}"));
            let listener = server::bind(address).map_err(failed)?;
            let scheme = if is_tls { "https" } else { "http" };
            bound.push(format!("{scheme}://{}", listener.local_addr().map_err(failed)?));
            public.extend(bound.last().filter(|_| !address.ip().is_loopback()).cloned());
            listeners.push((listener, tls.clone().filter(|_| is_tls), is_exposed));
        }
        tracing::info!(urls = bound.join(","), "listening for etcd clients");
        // On another host, a loopback URL would lead to the wrong member.
        if !public.is_empty() {
            bound = public;
        }
        let urls = if advertise.is_empty() { bound } else { advertise };
        Ok(Some(Self { listeners, name: config.etcd_name.clone(), urls, options }))
    }

    pub(super) fn serve(self, node: &ComposedNode, monitor: &Arc<Monitor>) -> Arc<Server> {
        let gateway = node.start_etcd_gateway(self.name, self.urls, self.options);
        if let Some(tls) = self.listeners.iter().find_map(|(_, tls, _)| tls.clone()) {
            node.start_task(report_expiry(node.parts().health.clone(), monitor.clone(), tls));
        }
        let (calls, monitor) = (monitor.etcd_calls.clone(), monitor.clone());
        let page: MetricsPage = Box::new(move || {
            let monitor = monitor.clone();
            Box::pin(async move {
                let page = monitor.answer("/metrics").await;
                page.map(|page| (page.content_type, page.body)).unwrap_or_default()
            })
        });
        let server = Server::new(gateway, calls, page);
        for (listener, tls, is_exposed) in self.listeners {
            node.start_task(serve_while_member(
                node.core().clone(),
                server.clone(),
                listener,
                tls,
                is_exposed,
            ));
        }
        server
    }
}

async fn report_expiry(health: Arc<Health>, monitor: Arc<Monitor>, tls: Arc<Tls>) {
    loop {
        let expiry = tls.expiry().await;
        *monitor.etcd_certificate_expiry_s.lock() = Some(expiry.unix_time_s);
        let problem = expiry.problem.map(|problem| format!("the etcd gateway's {problem}"));
        let known = std::mem::replace(&mut *health.certificate_problem.lock(), problem.clone());
        if let Some(problem) = problem.filter(|problem| Some(problem) != known.as_ref()) {
            tracing::warn!("{problem}");
        }
        runtime::sleep(CERTIFICATE_CHECK_INTERVAL).await;
    }
}

/// Closes the port and its connections while the cluster refuses this node, as after its removal.
/// etcd's clients leave an endpoint only when its connection fails.
async fn serve_while_member(
    core: Arc<Core>,
    server: Arc<Server>,
    mut listener: TcpListener,
    tls: Option<Arc<Tls>>,
    is_exposed: bool,
) {
    while let Ok(address) = listener.local_addr() {
        let refused = async {
            while core.is_member() {
                runtime::sleep(MEMBERSHIP_CHECK_INTERVAL).await;
            }
        };
        tokio::select! {
            biased;
            () = refused => tracing::warn!(%address, "not a member; the etcd gateway is closed"),
            () = server.clone().serve(listener, tls.clone(), is_exposed) => {}
        }
        listener = loop {
            runtime::sleep(MEMBERSHIP_CHECK_INTERVAL).await;
            if core.is_member()
                && let Ok(listener) = server::bind(address)
            {
                break listener;
            }
        };
    }
}
