//! A response that is known before its commit, except for the revision.

use aspen_core::{Key, KeyRange, KeyValueStore, Revision};
use aspen_text::Dialect::Http;
use axum::http::StatusCode;
use axum::http::header::ETAG;
use serde::{Deserialize, Serialize};
use serde_json::{Value as Json, json};

use crate::problem::{Code, Problem};
use crate::reply::Reply;

/// A larger response is recorded without its `document` or `results`.
const IDEMPOTENCY_RESPONSE_BYTES_MAX: usize = 256 * 1024;

/// This is a stored format.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Answer {
    status: u16,
    body: String,
    /// The field of the body that gets the commit's revision.
    revision_field: Option<String>,
    has_etag: bool,
    pub(super) awaits_results: bool,
    #[serde(skip)]
    written: Vec<KeyRange>,
}

impl Answer {
    /// `field` is null unless all the written keys are in one shard.
    pub(crate) fn with_revision(mut body: Json, field: &str, written: Vec<KeyRange>) -> Self {
        body[field] = Json::Null;
        Self { revision_field: Some(field.to_owned()), written, ..body.into() }
    }

    pub(crate) fn with_etag(self) -> Self {
        Self { has_etag: true, ..self }
    }

    pub(super) fn of_branch(succeeded: bool) -> Self {
        let body = json!({"succeeded": succeeded, "revision": null, "results": null});
        Self { awaits_results: true, ..body.into() }
    }

    /// The response to a repeated request until the first one has finished.
    pub(super) fn begun() -> Self {
        let detail = "an earlier attempt is still running or was interrupted, and may have been \
                      applied in part; repeat the request later, or check its effect";
        Self { awaits_results: true, ..Code::OutcomeUnknown.because(detail).uncertain(true).into() }
    }

    /// Gives up the revision unless it is that of the record.
    pub(super) fn beside(mut self, store: &dyn KeyValueStore, record: &Key) -> Self {
        let shard = store.sole_shard(&KeyRange::single(record));
        if self.written.drain(..).any(|range| store.sole_shard(&range) != shard) {
            (self.revision_field, self.has_etag) = (None, false);
        }
        self
    }

    pub(super) fn needs_revision(&self) -> bool {
        self.revision_field.is_some()
    }

    pub(super) fn bounded(&self) -> Self {
        let mut answer = self.clone();
        if self.body.len() > IDEMPOTENCY_RESPONSE_BYTES_MAX {
            answer.replace(&["document", "results"], &Json::Null);
        }
        answer
    }

    pub(super) fn into_reply(mut self, revision: Revision) -> Reply {
        if let Some(field) = self.revision_field.take() {
            self.replace(&[&field], &Http.revision(revision));
        }
        let status = StatusCode::from_u16(self.status).unwrap_or(StatusCode::INTERNAL_SERVER_ERROR);
        let media_type =
            if status.is_success() { "application/json" } else { "application/problem+json" };
        let reply = Reply::new(media_type, self.body + "\n").with_status(status);
        if self.has_etag { reply.with_header(ETAG, &format!("\"{revision}\"")) } else { reply }
    }

    fn replace(&mut self, fields: &[&str], value: &Json) {
        let mut body: Json = serde_json::from_str(&self.body).unwrap_or_default();
        for name in fields {
            if let Some(field) = body.get_mut(name) {
                *field = value.clone();
            }
        }
        self.body = body.to_string();
    }
}

impl From<Json> for Answer {
    fn from(body: Json) -> Self {
        Self { status: StatusCode::OK.as_u16(), body: body.to_string(), ..Self::default() }
    }
}

impl From<&Reply> for Answer {
    fn from(reply: &Reply) -> Self {
        let (status, body) = reply.status_and_body();
        let body = String::from_utf8_lossy(body).trim_end().to_owned();
        Self { status: status.as_u16(), body, ..Self::default() }
    }
}

impl From<Problem> for Answer {
    fn from(problem: Problem) -> Self {
        Self { status: problem.status().as_u16(), ..problem.into_json().into() }
    }
}
