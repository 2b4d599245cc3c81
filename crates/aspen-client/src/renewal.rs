//! A channel that replaces its ticket when a node denies it.

use std::sync::Arc;
use std::time::Duration;

use aspen_core::{ClientRequest, ClientResponse, runtime};
use aspen_net::{CallError, ClientNet, PeerAddress, Ticket};
use async_trait::async_trait;
use tokio::sync::Mutex;

use crate::client::bind;
use crate::{Channel, Client, ClientOptions, ConnectError};

impl Client {
    /// Opens a client that outlasts a cookie rotation. When a node denies its ticket, it continues
    /// with the one that `reload` returns, if that is another ticket for the same cluster. A named
    /// ticket can be replaced only by its reissue. `reload` may block.
    ///
    /// # Errors
    /// As [`Client::connect_with`].
    pub async fn connect_renewing(
        ticket: Ticket,
        options: ClientOptions,
        reload: Arc<dyn Fn() -> Option<Ticket> + Send + Sync>,
    ) -> Result<Self, ConnectError> {
        let current = Mutex::new((ticket.clone(), bind(&ticket, &options).await?));
        let channel = RenewingChannel { current, options: options.clone(), reload };
        Ok(Self::over(Arc::new(channel), ticket, options))
    }
}

struct RenewingChannel {
    current: Mutex<(Ticket, Arc<ClientNet>)>,
    options: ClientOptions,
    reload: Arc<dyn Fn() -> Option<Ticket> + Send + Sync>,
}

impl RenewingChannel {
    async fn net(&self) -> Arc<ClientNet> {
        self.current.lock().await.1.clone()
    }

    /// Turns a denial into an error that the client retries, if there is a newer ticket.
    async fn check(
        &self,
        used: &Arc<ClientNet>,
        result: Result<ClientResponse, CallError>,
    ) -> Result<ClientResponse, CallError> {
        if matches!(result, Err(CallError::Denied(_))) && self.renew(used).await.is_some() {
            return Err(CallError::Lost("the ticket was replaced".to_owned()));
        }
        result
    }

    async fn renew(&self, denied: &Arc<ClientNet>) -> Option<()> {
        let mut current = self.current.lock().await;
        if !Arc::ptr_eq(denied, &current.1) {
            return Some(());
        }
        let reload = self.reload.clone();
        let (old, new) = (&current.0, runtime::spawn_blocking(move || reload()).await.ok()??);
        // Sessions belong to a named ticket, so another one would apply a retried write twice.
        let name = |ticket: &Ticket| Some(ticket.grant.as_ref()?.id()).filter(|id| id.is_named());
        if new.cluster != old.cluster || new.grant == old.grant || name(&new) != name(old) {
            return None;
        }
        let net = bind(&new, &self.options).await.ok()?;
        let (_, denied) = std::mem::replace(&mut *current, (new, net));
        let _closing = runtime::spawn(async move { denied.close().await });
        Some(())
    }
}

#[async_trait]
impl Channel for RenewingChannel {
    async fn call(
        &self,
        peer: &PeerAddress,
        request: ClientRequest,
        timeout: Duration,
    ) -> Result<ClientResponse, CallError> {
        let net = self.net().await;
        self.check(&net, net.call(peer, request, timeout).await).await
    }

    async fn monitor(&self, peer: &PeerAddress, witness: &PeerAddress) {
        self.net().await.monitor(peer, witness).await;
    }

    async fn await_more_members(&self, peer: &PeerAddress, known: usize) {
        self.net().await.await_more_members(peer, known).await;
    }

    async fn close(&self) {
        self.net().await.close().await;
    }
}
