//! A minimal gRPC client, which fetches the snapshot of a running etcd.

use std::time::Duration;

use aspen_core::{Revision, runtime};
use bytes::Bytes;
use futures_util::stream::{self, BoxStream, Stream, StreamExt, TryStreamExt};
use hyper::http::uri::PathAndQuery;
use prost::Message;
use tonic::client::Grpc;
use tonic::metadata::AsciiMetadataValue;
use tonic::transport::{Certificate, Channel, ClientTlsConfig, Endpoint, Identity};

use crate::proto::{
    self, AuthenticateRequest, AuthenticateResponse, Empty, RangeRequest, RangeResponse,
    SnapshotResponse,
};
use crate::raw_codec::RawCodec;

/// How long the server may be silent.
const TIMEOUT: Duration = Duration::from_secs(20);

/// A failed call to etcd.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{message}")]
#[non_exhaustive]
pub struct RemoteError {
    /// The gRPC status code.
    pub code: i32,
    /// The text.
    pub message: String,
}

fn refused(status: tonic::Status) -> RemoteError {
    RemoteError { code: status.code().into(), message: with_cause(status.message(), &status) }
}

fn failed(error: impl std::error::Error) -> RemoteError {
    refused(tonic::Status::unavailable(with_cause(&error.to_string(), &error)))
}

fn with_cause(text: &str, error: &dyn std::error::Error) -> String {
    let cause = std::iter::successors(error.source(), |cause| cause.source()).last();
    cause.map_or_else(|| text.to_owned(), |cause| format!("{text}: {cause}"))
}

/// A connection to one member of an etcd cluster.
#[derive(Clone, Debug)]
pub struct RemoteEtcd {
    channel: Channel,
    token: Option<AsciiMetadataValue>,
}

impl RemoteEtcd {
    /// Connects to a client URL. For `https`, `ca` is the PEM text of the server's authority, and
    /// `identity` that of a client certificate and its key.
    ///
    /// # Errors
    /// If the server cannot be reached or trusted.
    pub async fn connect(
        url: &str,
        ca: Option<Vec<u8>>,
        identity: Option<(Vec<u8>, Vec<u8>)>,
    ) -> Result<Self, RemoteError> {
        let mut endpoint = Endpoint::from_shared(url.to_owned()).map_err(failed)?;
        if let Some(ca) = ca {
            let mut tls = ClientTlsConfig::new().ca_certificate(Certificate::from_pem(ca));
            if let Some((cert, key)) = identity {
                tls = tls.identity(Identity::from_pem(cert, key));
            }
            endpoint = endpoint.tls_config(tls).map_err(failed)?;
        }
        let endpoint = endpoint.timeout(TIMEOUT).http2_keep_alive_interval(TIMEOUT);
        let connected = runtime::timeout(TIMEOUT, endpoint.connect()).await;
        connected.map_err(failed)?.map(|channel| Self { channel, token: None }).map_err(failed)
    }

    /// Returns a handle that acts as a user.
    ///
    /// # Errors
    /// If the password is wrong, or authentication is disabled.
    pub async fn login(&self, name: &str, password: &str) -> Result<Self, RemoteError> {
        let request = AuthenticateRequest { name: name.into(), password: password.into() };
        let response: AuthenticateResponse =
            self.unary("/etcdserverpb.Auth/Authenticate", request).await?;
        let mut token: AsciiMetadataValue = response.token.parse().map_err(failed)?;
        token.set_sensitive(true);
        Ok(Self { channel: self.channel.clone(), token: Some(token) })
    }

    /// Returns the current revision. The member has applied it by then.
    ///
    /// # Errors
    /// If etcd refuses, or has no leader.
    pub async fn revision(&self) -> Result<Revision, RemoteError> {
        let request = RangeRequest { key: "\0".into(), count_only: true, ..Default::default() };
        let response: RangeResponse = self.unary("/etcdserverpb.KV/Range", request).await?;
        Ok(response.header.and_then(|header| proto::revision(header.revision)).unwrap_or_default())
    }

    /// Returns the bytes that `etcdctl snapshot save` would write.
    ///
    /// # Errors
    /// If etcd refuses.
    pub async fn snapshot(
        &self,
    ) -> Result<BoxStream<'static, Result<Bytes, RemoteError>>, RemoteError> {
        let call = self.call("/etcdserverpb.Maintenance/Snapshot", stream::iter([Empty {}]));
        Ok(call.await?.map_ok(|response: SnapshotResponse| response.blob).boxed())
    }

    #[doc(hidden)]
    pub async fn unary<R: Message + Default + 'static>(
        &self,
        path: &'static str,
        request: impl Message + 'static,
    ) -> Result<R, RemoteError> {
        let responses = self.call(path, stream::iter([request])).await?;
        let last = responses.try_fold(None, async |_, response| Ok(Some(response))).await?;
        last.ok_or_else(|| refused(tonic::Status::internal("no response")))
    }

    #[doc(hidden)]
    pub async fn call<R: Message + Default + 'static>(
        &self,
        path: &'static str,
        requests: impl Stream<Item = impl Message> + Send + 'static,
    ) -> Result<BoxStream<'static, Result<R, RemoteError>>, RemoteError> {
        let requests = requests.map(|request| Bytes::from(request.encode_to_vec())).boxed();
        let (mut grpc, path) = (Grpc::new(self.channel.clone()), PathAndQuery::from_static(path));
        grpc.ready().await.map_err(failed)?;
        let mut request = tonic::Request::new(requests);
        if let Some(token) = &self.token {
            request.metadata_mut().insert("token", token.clone());
        }
        let response = grpc.streaming(request, path, RawCodec).await;
        let responses = response.map_err(refused)?.into_inner();
        Ok(responses.map(|it| R::decode(it.map_err(refused)?).map_err(failed)).boxed())
    }
}
