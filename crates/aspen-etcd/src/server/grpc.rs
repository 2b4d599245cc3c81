//! Calls over gRPC.

use std::task::Poll;

use bytes::{BufMut, Bytes};
use futures_util::stream::{self, Stream, StreamExt, TryStreamExt};
use http_body_util::StreamBody;
use hyper::body::Frame;
use hyper::header::{CONTENT_TYPE, HeaderMap, HeaderValue};
use tonic::body::Body;
use tonic::codec::CompressionEncoding;
use tonic::{Status, Streaming};

use super::call::{Call, Responses, message_too_large};
use super::format::Format;
use super::{Peer, Request, Response, Server, methods};
use crate::error::{Code, Error};
use crate::gateway::SMALL_MESSAGE_BYTES;
use crate::raw_codec::RawCodec;

pub(super) const MEDIA_TYPE: &str = "application/grpc";

/// A message starts with a compression flag and its length.
const PREFIX_BYTES: usize = 5;

pub(super) async fn respond(server: &Server, peer: Peer, request: Request) -> Response {
    let messages = match run(server, peer, request).await {
        Ok(Responses::One(response)) => stream::iter([Ok(response)]).left_stream(),
        Ok(Responses::Many(responses)) => responses.right_stream(),
        Err(error) => return status(error).into_http(),
    };
    let mut response = Response::new(Body::new(StreamBody::new(frames(messages))));
    response.headers_mut().insert(CONTENT_TYPE, HeaderValue::from_static(MEDIA_TYPE));
    response
}

async fn run(server: &Server, peer: Peer, request: Request) -> Result<Responses, Error> {
    let path = request.uri().path();
    let unknown = || Error::new(Code::Unimplemented, format!("unknown method {path}"));
    let method = methods::by_grpc_path(path).ok_or_else(unknown)?;
    let encoding = match request.headers().get("grpc-encoding").map(HeaderValue::as_bytes) {
        None | Some(b"identity") => None,
        Some(b"gzip") => Some(CompressionEncoding::Gzip),
        _ => return Err(Error::new(Code::Unimplemented, "only gzip compression is supported")),
    };
    let call = Call::admit(server, method, peer, request.headers())?;
    let bytes_max = call.message_bytes_max();
    let chunks = call.receive(request.into_body()).map_ok(Frame::data).map_err(status);
    let requests =
        Streaming::new_request(RawCodec, StreamBody::new(chunks), encoding, Some(bytes_max));
    let requests = requests.map_err(move |it| not_received(&it, bytes_max));
    let is_inflated = encoding.is_some() && !call.has_many_requests();
    let requests = if is_inflated { call.charge(requests) } else { requests.boxed() };
    call.run(Format::Protobuf, requests).await
}

/// Joins the messages that are ready into one frame, and ends with the status.
///
/// tonic's encoder would keep a buffer of the largest message's size for as long as a watch lasts.
fn frames(
    mut messages: impl Stream<Item = Result<Bytes, Error>> + Unpin,
) -> impl Stream<Item = Result<Frame<Bytes>, Status>> {
    let (mut end, mut is_done) = (None, false);
    stream::poll_fn(move |context| {
        if is_done {
            return Poll::Ready(None);
        }
        let mut data = Vec::new();
        while end.is_none() && data.len() < SMALL_MESSAGE_BYTES {
            match messages.poll_next_unpin(context) {
                Poll::Ready(Some(it)) => {
                    end = it.and_then(|it| append(&mut data, &it)).err().map(status)
                }
                Poll::Ready(None) => end = Some(Status::ok("")),
                Poll::Pending => break,
            }
        }
        if !data.is_empty() {
            return Poll::Ready(Some(Ok(Frame::data(data.into()))));
        }
        let Some(end) = &end else { return Poll::Pending };
        is_done = true;
        let mut trailers = HeaderMap::new();
        Poll::Ready(Some(end.add_header(&mut trailers).map(|()| Frame::trailers(trailers))))
    })
}

fn append(data: &mut Vec<u8>, message: &[u8]) -> Result<(), Error> {
    let too_large = |_| Error::new(Code::ResourceExhausted, "the response exceeds 4 GiB");
    let len = u32::try_from(message.len()).map_err(too_large)?;
    data.reserve(PREFIX_BYTES + message.len());
    data.put_u8(0);
    data.put_u32(len);
    data.put_slice(message);
    Ok(())
}

fn status(error: Error) -> Status {
    Status::new(tonic::Code::from_i32(error.code() as i32), error.to_string())
}

fn not_received(status: &Status, bytes_max: usize) -> Error {
    match status.code() {
        tonic::Code::OutOfRange => message_too_large(bytes_max),
        tonic::Code::ResourceExhausted => Error::new(Code::ResourceExhausted, status.message()),
        tonic::Code::DeadlineExceeded => Error::new(Code::DeadlineExceeded, status.message()),
        tonic::Code::Cancelled => Error::new(Code::Canceled, status.message()),
        _ => Error::invalid(status.message()),
    }
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt;

    use super::*;

    #[test]
    fn messages_precede_an_error_and_the_stream_keeps_no_buffer() {
        let messages = [Ok("a".into()), Ok("".into()), Err(Error::NO_LEADER), Ok("late".into())];
        let mut frames = frames(stream::iter(messages));
        let mut next = || frames.next().now_or_never().unwrap().map(Result::unwrap);
        let data = next().unwrap().into_data().unwrap();
        assert_eq!(data, "\0\0\0\0\x01a\0\0\0\0\0");
        assert!(data.is_unique());
        assert_eq!(next().unwrap().into_trailers().unwrap()["grpc-status"], "14");
        assert!(next().is_none());
    }
}
