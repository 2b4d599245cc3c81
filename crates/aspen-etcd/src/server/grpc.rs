//! Calls over gRPC.

use bytes::Bytes;
use futures_util::stream::{self, StreamExt, TryStreamExt};
use http_body_util::StreamBody;
use hyper::body::Frame;
use tonic::server::Grpc;
use tonic::{Status, Streaming};

use super::call::{Call, Responses, message_too_large};
use super::format::Format;
use super::{Peer, Request, Response, Server, methods};
use crate::error::{Code, Error};
use crate::raw_codec::RawCodec;

pub(super) const MEDIA_TYPE: &[u8] = b"application/grpc";

pub(super) async fn respond(server: &Server, peer: Peer, request: Request) -> Response {
    let path = request.uri().path();
    let unknown = || Error::new(Code::Unimplemented, format!("unknown method {path}"));
    let method = methods::by_grpc_path(path).ok_or_else(unknown);
    let call = match method.and_then(|method| Call::admit(server, method, peer, request.headers()))
    {
        Ok(call) => call,
        Err(error) => return status(error).into_http(),
    };
    let bytes_max = call.message_bytes_max();
    let request =
        request.map(|body| StreamBody::new(call.receive(body).map_ok(Frame::data).map_err(status)));
    let mut call = Some(call);
    let service = tower::service_fn(move |request: tonic::Request<Streaming<Bytes>>| {
        let call = call.take();
        let requests = request.into_inner().map_err(move |it| not_received(&it, bytes_max)).boxed();
        async move {
            let call = call.ok_or_else(|| Status::internal("the call has already run"))?;
            let responses = match call.run(Format::Protobuf, requests).await.map_err(status)? {
                Responses::One(response) => stream::iter([Ok(response)]).left_stream(),
                Responses::Many(responses) => responses.map_err(status).right_stream(),
            };
            Ok::<_, Status>(tonic::Response::new(responses))
        }
    });
    Grpc::new(RawCodec).max_decoding_message_size(bytes_max).streaming(service, request).await
}

fn status(error: Error) -> Status {
    Status::new(tonic::Code::from_i32(error.code() as i32), error.to_string())
}

fn not_received(status: &Status, bytes_max: usize) -> Error {
    match status.code() {
        tonic::Code::OutOfRange => message_too_large(bytes_max),
        tonic::Code::ResourceExhausted => Error::new(Code::ResourceExhausted, status.message()),
        tonic::Code::Cancelled => Error::new(Code::Canceled, status.message()),
        _ => Error::invalid(status.message()),
    }
}
