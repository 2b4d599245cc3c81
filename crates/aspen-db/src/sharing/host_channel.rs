//! A channel to whichever process hosts a shared directory.

use std::pin::pin;
use std::sync::{Arc, PoisonError, RwLock, RwLockReadGuard};
use std::time::Duration;

use aspen_client::{CallError, Channel, PeerAddress};
use aspen_core::runtime::{self, watch};
use aspen_core::{ClientRequest, ClientResponse, GroupId, ReadReply, ReadRequest};
use async_trait::async_trait;
use futures_util::FutureExt;
use futures_util::future::{BoxFuture, Either, select};

pub(super) struct HostChannel {
    /// Set while this process is the host.
    local: RwLock<Option<Arc<dyn Channel>>>,
    /// The link to another process, or the reason why there is none.
    remote: watch::Sender<Result<Arc<Link>, String>>,
}

struct Link {
    channel: Arc<dyn Channel>,
    announced: Vec<PeerAddress>,
}

impl Link {
    /// Each host has a new port, which the client's routing table does not know yet.
    fn address<'a>(&'a self, peer: &'a PeerAddress) -> &'a PeerAddress {
        self.announced.iter().find(|host| host.endpoint == peer.endpoint).unwrap_or(peer)
    }
}

impl Default for HostChannel {
    fn default() -> Self {
        let remote = watch::channel(Err("the directory has no host yet".to_owned())).0;
        Self { local: RwLock::default(), remote }
    }
}

impl HostChannel {
    pub(super) fn set_local(&self, channel: Option<Arc<dyn Channel>>) {
        *self.local.write().unwrap_or_else(PoisonError::into_inner) = channel;
    }

    fn local(&self) -> RwLockReadGuard<'_, Option<Arc<dyn Channel>>> {
        self.local.read().unwrap_or_else(PoisonError::into_inner)
    }

    pub(super) fn connect(&self, channel: Arc<dyn Channel>, announced: Vec<PeerAddress>) {
        self.replace(Ok(Arc::new(Link { channel, announced })));
    }

    pub(super) fn disconnect(&self, reason: String) {
        self.replace(Err(reason));
    }

    fn replace(&self, link: Result<Arc<Link>, String>) {
        if let Ok(old) = self.remote.send_replace(link) {
            // Closing waits for the peer, which is gone.
            runtime::spawn(async move { old.channel.close().await });
        }
    }
}

/// A call that its caller has stopped polling must not keep the node's files open.
async fn spawn_if_pending(
    mut call: BoxFuture<'static, Result<ClientResponse, CallError>>,
) -> Result<ClientResponse, CallError> {
    if let Some(result) = (&mut call).now_or_never() {
        return result;
    }
    let (task, result) = call.remote_handle();
    runtime::spawn(task).await.map_err(|error| CallError::Lost(error.to_string()))?;
    result.await
}

#[async_trait]
impl Channel for HostChannel {
    /// Makes one attempt. It is `Unreachable` only if nothing was sent; the client retries it.
    async fn call(
        &self,
        peer: &PeerAddress,
        request: ClientRequest,
        timeout: Duration,
    ) -> Result<ClientResponse, CallError> {
        let local = self.local().clone();
        if let Some(local) = local {
            let peer = peer.clone();
            let call = async move { local.call(&peer, request, timeout).await };
            return spawn_if_pending(call.boxed()).await;
        }
        let mut remote = self.remote.subscribe();
        let link = remote.borrow_and_update().clone().map_err(CallError::Unreachable)?;
        let call = link.channel.call(link.address(peer), request, timeout);
        match select(call, pin!(remote.changed())).await {
            // A new host on the same port refuses the old ticket, and is about to announce its own.
            Either::Left((Err(CallError::Denied(reason)), _)) => Err(CallError::Lost(reason)),
            Either::Left((result, _)) => result,
            Either::Right(_) => Err(CallError::Lost("the directory's host has changed".to_owned())),
        }
    }

    fn read_now(&self, group: GroupId, request: &ReadRequest) -> Option<ReadReply> {
        self.local().as_ref()?.read_now(group, request)
    }

    async fn monitor(&self, peer: &PeerAddress, witness: &PeerAddress) {
        let link = self.remote.borrow().clone();
        if let Ok(link) = link {
            link.channel.monitor(link.address(peer), link.address(witness)).await;
        }
    }

    async fn close(&self) {
        if let Ok(link) = self.remote.send_replace(Err(aspen_client::closed_reason())) {
            link.channel.close().await;
        }
    }
}
