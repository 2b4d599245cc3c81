//! Adapter that lets irpc send requests on an open iroh connection.

use futures_util::future::BoxFuture;
use iroh::endpoint::{Connection, RecvStream, SendStream};
use irpc::RequestError;
use irpc::rpc::RemoteConnection;

/// An open connection as irpc's [`RemoteConnection`].
#[derive(Clone, Debug)]
pub(crate) struct RpcConnection {
    pub(crate) connection: Connection,
    /// Streams with a higher priority are sent first.
    pub(crate) priority: i32,
}

impl RemoteConnection for RpcConnection {
    fn clone_boxed(&self) -> Box<dyn RemoteConnection> {
        Box::new(self.clone())
    }

    fn open_bi(&self) -> BoxFuture<'static, Result<(SendStream, RecvStream), RequestError>> {
        let Self { connection, priority } = self.clone();
        Box::pin(async move {
            let (send, recv) = connection.open_bi().await?;
            // This fails only if the stream has ended, which writing reports.
            let _ = send.set_priority(priority);
            Ok((send, recv))
        })
    }

    fn zero_rtt_rejected(&self) -> BoxFuture<'static, bool> {
        Box::pin(async { false })
    }
}
