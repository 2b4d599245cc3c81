//! Calls as JSON over HTTP.

use std::convert::Infallible;

use bytes::{Bytes, BytesMut};
use futures_util::stream::{self, StreamExt, TryStreamExt};
use http_body_util::StreamBody;
use hyper::StatusCode;
use hyper::body::Frame;
use serde_json::json;
use tonic::body::Body;

use super::call::{Call, Responses, message_too_large};
use super::format::Format;
use super::http::{JSON, method_not_allowed, response};
use super::methods::Method;
use super::{Peer, Request, Response, Server};
use crate::Messages;
use crate::error::{Code, Error, Result};

pub(super) async fn respond(
    server: &Server,
    method: &'static Method,
    peer: Peer,
    request: Request,
) -> Response {
    if request.method() != hyper::Method::POST {
        return method_not_allowed("POST");
    }
    run(server, method, peer, request).await.unwrap_or_else(|error| {
        let (message, code) = (error.to_string(), error.code() as i32);
        let body = json!({"error": message, "code": code, "message": message});
        response(http_status(&error), JSON, body.to_string())
    })
}

async fn run(
    server: &Server,
    method: &'static Method,
    peer: Peer,
    request: Request,
) -> Result<Response> {
    let call = Call::admit(server, method, peer, request.headers())?;
    // Base64 takes four bytes for three.
    let (chunks, bytes_max) = (call.receive(request.into_body()), call.message_bytes_max() / 3 * 4);
    let requests = match call.has_many_requests() {
        true => objects(chunks, bytes_max),
        false => stream::once(whole(chunks, bytes_max)).boxed(),
    };
    let mut responses = match call.run(Format::Json, requests).await? {
        Responses::One(body) => return Ok(response(StatusCode::OK, JSON, body)),
        Responses::Many(responses) => responses,
    };
    // An error before the first message sets the HTTP status.
    let first = responses.try_next().await?;
    // One frame is one HTTP chunk, and some clients parse each chunk as a message.
    let frames = stream::iter(first.map(Ok)).chain(responses).map(|it| Frame::data(line(it)));
    let body = Body::new(StreamBody::new(frames.map(Ok::<_, Infallible>)));
    Ok(response(StatusCode::OK, JSON, "").map(|_| body))
}

fn line(message: Result<Bytes>) -> Bytes {
    let error = match message {
        Ok(result) => return [br#"{"result":"#, &result[..], b"}\n"].concat().into(),
        Err(error) => error,
    };
    let (code, status) = (error.code() as i32, http_status(&error));
    let error = json!({
        "code": code, "grpc_code": code, "message": error.to_string(),
        "http_code": status.as_u16(), "http_status": status.canonical_reason(),
    });
    format!("{}\n", json!({"error": error})).into()
}

fn http_status(error: &Error) -> StatusCode {
    match error.code() {
        Code::InvalidArgument | Code::FailedPrecondition | Code::OutOfRange => {
            StatusCode::BAD_REQUEST
        }
        Code::PermissionDenied => StatusCode::FORBIDDEN,
        Code::Unauthenticated => StatusCode::UNAUTHORIZED,
        Code::NotFound => StatusCode::NOT_FOUND,
        Code::Canceled | Code::DeadlineExceeded => StatusCode::REQUEST_TIMEOUT,
        Code::ResourceExhausted => StatusCode::TOO_MANY_REQUESTS,
        Code::Unimplemented => StatusCode::NOT_IMPLEMENTED,
        Code::Unavailable => StatusCode::SERVICE_UNAVAILABLE,
        Code::Unknown | Code::Internal | Code::DataLoss => StatusCode::INTERNAL_SERVER_ERROR,
    }
}

async fn whole(mut chunks: Messages<Bytes>, bytes_max: usize) -> Result<Bytes> {
    let mut body = BytesMut::new();
    while let Some(chunk) = chunks.try_next().await? {
        if body.len() + chunk.len() > bytes_max {
            return Err(message_too_large(bytes_max));
        }
        body.extend_from_slice(&chunk);
    }
    Ok(body.freeze())
}

/// Splits a body into its JSON values, wherever its chunks end.
fn objects(chunks: Messages<Bytes>, bytes_max: usize) -> Messages<Bytes> {
    let next = move |(mut chunks, mut buffer): (Messages<Bytes>, BytesMut)| async move {
        loop {
            if let Some(len) = first_value_len(&buffer[..buffer.len().min(bytes_max)])? {
                return Ok(Some((buffer.split_to(len).freeze(), (chunks, buffer))));
            }
            if buffer.len() >= bytes_max {
                return Err(message_too_large(bytes_max));
            }
            match chunks.try_next().await? {
                Some(chunk) => buffer.extend_from_slice(&chunk),
                None if buffer.trim_ascii().is_empty() => return Ok(None),
                None => return Err(Error::invalid("invalid JSON: the body ends inside a value")),
            }
        }
    };
    stream::try_unfold((chunks, BytesMut::new()), next).boxed()
}

/// Returns `None` while the value is incomplete.
fn first_value_len(text: &[u8]) -> Result<Option<usize>> {
    let mut values = serde_json::Deserializer::from_slice(text).into_iter::<serde_json::Value>();
    match values.next() {
        Some(Ok(_)) => Ok(Some(values.byte_offset())),
        Some(Err(error)) if !error.is_eof() => {
            Err(Error::invalid(format!("invalid JSON: {error}")))
        }
        _ => Ok(None),
    }
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt;

    use super::*;

    fn split(body: &'static str, chunk_bytes: usize) -> Result<Vec<Bytes>> {
        let chunks = body.as_bytes().chunks(chunk_bytes).map(Bytes::from_static).map(Ok);
        objects(stream::iter(chunks).boxed(), 16).try_collect().now_or_never().unwrap()
    }

    #[test]
    fn messages_do_not_depend_on_chunks() {
        for chunk_bytes in 1..30 {
            let found = split(r#"{"a":"}"}{"ID":-12} "#, chunk_bytes).unwrap();
            assert_eq!(found, [r#"{"a":"}"}"#, r#"{"ID":-12}"#]);
            assert_eq!(split(r#"{"a":"0123456789"}"#, chunk_bytes), Err(message_too_large(16)));
            assert_eq!(split("{}{", chunk_bytes).unwrap_err().code(), Code::InvalidArgument);
        }
    }
}
