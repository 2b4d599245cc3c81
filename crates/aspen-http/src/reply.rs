//! Responses, and the headers that all of them have.

use aspen_text::text::insert_bytes;
use axum::body::Body;
use axum::http::{HeaderName, HeaderValue, StatusCode, header};
use axum::response::Response;
use bytes::Bytes;
use serde_json::{Map, Value as Json};

use crate::limits::Limit;
use crate::problem::{Problem, Result};

/// With `trusted-types`, the browser refuses to parse any string as markup.
const CONSOLE_POLICY: &str = "default-src 'none'; script-src 'self'; style-src 'self'; \
    img-src 'self'; connect-src 'self'; base-uri 'none'; form-action 'none'; \
    frame-ancestors 'none'; require-trusted-types-for 'script'; trusted-types 'none'";

pub(crate) struct Reply(Response<Content>);

enum Content {
    Complete(Bytes),
    Stream(Body),
}

impl Reply {
    pub(crate) fn new(content_type: &'static str, body: impl Into<Bytes>) -> Self {
        Self::of(content_type, Content::Complete(body.into()))
    }

    pub(crate) fn events(body: Body) -> Self {
        // The header keeps nginx from buffering the stream.
        Self::of("text/event-stream", Content::Stream(body))
            .with_header(HeaderName::from_static("x-accel-buffering"), "no")
    }

    pub(crate) fn json_text(text: String) -> Self {
        Self::new("application/json", text + "\n")
    }

    fn of(content_type: &'static str, content: Content) -> Self {
        let mut response = Response::new(content);
        let mut set =
            |name, value| response.headers_mut().insert(name, HeaderValue::from_static(value));
        set(header::CONTENT_TYPE, content_type);
        set(header::CACHE_CONTROL, "no-store");
        set(header::X_CONTENT_TYPE_OPTIONS, "nosniff");
        if content_type.starts_with("text/html") {
            set(header::CONTENT_SECURITY_POLICY, CONSOLE_POLICY);
        }
        Self(response)
    }

    pub(crate) fn with_status(mut self, status: StatusCode) -> Self {
        *self.0.status_mut() = status;
        self
    }

    pub(crate) fn with_header(mut self, name: HeaderName, value: &str) -> Self {
        if let Ok(value) = value.parse() {
            self.0.headers_mut().insert(name, value);
        }
        self
    }

    pub(crate) fn has_header(&self, name: HeaderName) -> bool {
        self.0.headers().contains_key(name)
    }

    /// The body of a stream is empty.
    pub(crate) fn status_and_body(&self) -> (StatusCode, &[u8]) {
        let body = if let Content::Complete(bytes) = self.0.body() { &bytes[..] } else { &[] };
        (self.0.status(), body)
    }

    /// Counts the body against the memory limit until it has been sent.
    pub(crate) fn held_in(mut self, memory: &Limit) -> Result<Self> {
        if let Content::Complete(bytes) = self.0.body_mut() {
            *bytes = memory.hold(std::mem::take(bytes))?;
        }
        Ok(self)
    }

    pub(crate) fn into_response(self) -> Response {
        self.0.map(|content| match content {
            Content::Complete(bytes) => bytes.into(),
            Content::Stream(body) => body,
        })
    }
}

/// Returns an object with the field `name`, or `name_base64` if the bytes are not UTF-8.
pub(crate) fn object_with(name: &str, bytes: &[u8]) -> Json {
    let mut fields = Map::new();
    insert_bytes(&mut fields, name, bytes);
    fields.into()
}

/// Writes a non-empty object with one more field that is already JSON text. Stored JSON thus keeps
/// its exact numbers, and is never expanded in memory.
pub(crate) fn with_raw_field(object: &Json, name: &str, raw: &str) -> String {
    let object = object.to_string();
    format!("{},\"{name}\":{raw}}}", object.strip_suffix('}').unwrap_or(&object))
}

impl From<Json> for Reply {
    fn from(json: Json) -> Self {
        // Faster than `Display`, and a value always serializes.
        Self::json_text(serde_json::to_string(&json).unwrap_or_default())
    }
}

impl From<Problem> for Reply {
    fn from(problem: Problem) -> Self {
        let (status, body) = (problem.status(), format!("{}\n", problem.into_json()));
        let reply = Self::new("application/problem+json", body).with_status(status);
        match status.as_u16() {
            401 => reply.with_header(header::WWW_AUTHENTICATE, "Bearer"),
            429 | 503 => reply.with_header(header::RETRY_AFTER, "1"),
            _ => reply,
        }
    }
}
