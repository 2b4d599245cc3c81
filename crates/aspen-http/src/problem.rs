//! Errors as problem details (RFC 9457).

mod causes;

use std::fmt::Display;

use aspen_client::Ticket;
use axum::http::StatusCode;
use serde::Serialize;
use serde_json::{Map, Value as Json, json};

/// A message can quote its request, which may be megabytes long.
const PROBLEM_DETAIL_BYTES_MAX: usize = 2_000;

pub(crate) type Result<T, E = Problem> = std::result::Result<T, E>;

/// The field `code`, by which programs tell problems apart.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Code {
    Invalid,
    Unauthorized,
    Denied,
    NotFound,
    NoRoute,
    MethodNotAllowed,
    TooSlow,
    Conflict,
    TokenExpired,
    Exists,
    Locked,
    Compacted,
    PreconditionFailed,
    TooLarge,
    KeyReused,
    Overloaded,
    Internal,
    Unavailable,
    OutcomeUnknown,
}

#[derive(Clone, Debug)]
pub(crate) struct Problem {
    pub(crate) code: Code,
    pub(crate) may_have_applied: bool,
    detail: String,
    extensions: Map<String, Json>,
}

impl Code {
    pub(crate) fn because(self, detail: impl Display) -> Problem {
        let mut detail = detail.to_string();
        detail.truncate(detail.floor_char_boundary(PROBLEM_DETAIL_BYTES_MAX));
        Problem { code: self, may_have_applied: false, detail, extensions: Map::new() }
    }
}

pub(crate) fn invalid(field: &str, problem: impl Display) -> Problem {
    Code::Invalid.because(format!("{field}: {problem}"))
}

impl Problem {
    pub(crate) fn uncertain(self, may_have_applied: bool) -> Self {
        Self { may_have_applied: self.may_have_applied || may_have_applied, ..self }
    }

    /// Converts the error of an operation with several transactions. Unless it was refused, some
    /// of them may have committed.
    pub(crate) fn of_partial(error: impl Into<Self>) -> Self {
        let problem = error.into();
        let is_refusal =
            matches!(problem.code, Code::Invalid | Code::Denied | Code::NotFound | Code::Exists);
        problem.uncertain(!is_refusal)
    }

    /// Returns whether the same request may succeed later, although no data changes.
    pub(crate) fn is_transient(&self) -> bool {
        self.status().is_server_error() || matches!(self.code, Code::TooSlow | Code::Overloaded)
    }

    /// Adds the fields of an object.
    pub(crate) fn with(mut self, fields: Json) -> Self {
        if let Json::Object(fields) = fields {
            self.extensions.extend(fields);
        }
        self
    }

    /// An unknown outcome outranks its cause, so that any other status is safe to retry.
    fn reported_code(&self) -> Code {
        if self.may_have_applied { Code::OutcomeUnknown } else { self.code }
    }

    pub(crate) fn status(&self) -> StatusCode {
        match self.reported_code() {
            Code::Invalid => StatusCode::BAD_REQUEST,
            Code::Unauthorized => StatusCode::UNAUTHORIZED,
            Code::Denied => StatusCode::FORBIDDEN,
            Code::NotFound | Code::NoRoute => StatusCode::NOT_FOUND,
            Code::MethodNotAllowed => StatusCode::METHOD_NOT_ALLOWED,
            Code::TooSlow => StatusCode::REQUEST_TIMEOUT,
            Code::Conflict | Code::TokenExpired | Code::Exists | Code::Locked => {
                StatusCode::CONFLICT
            }
            Code::Compacted => StatusCode::GONE,
            Code::PreconditionFailed => StatusCode::PRECONDITION_FAILED,
            Code::TooLarge => StatusCode::PAYLOAD_TOO_LARGE,
            Code::KeyReused => StatusCode::UNPROCESSABLE_ENTITY,
            Code::Overloaded => StatusCode::TOO_MANY_REQUESTS,
            Code::Internal => StatusCode::INTERNAL_SERVER_ERROR,
            Code::Unavailable => StatusCode::SERVICE_UNAVAILABLE,
            Code::OutcomeUnknown => StatusCode::GATEWAY_TIMEOUT,
        }
    }

    pub(crate) fn into_json(self) -> Json {
        let mut json = json!({
            "title": self.status().canonical_reason(),
            "status": self.status().as_u16(),
            "code": self.reported_code(),
            "detail": Ticket::redact(&self.detail),
            "may_have_applied": self.may_have_applied,
        });
        self.extensions.into_iter().for_each(|(name, value)| json[name] = value);
        json
    }
}
