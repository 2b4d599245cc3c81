//! Errors of object storage, without anything that the server has echoed.

use std::error::Error as _;
use std::io::{self, ErrorKind};

use object_store::Error;

/// object_store does not export the type that holds the status.
const STATUS_MARKER: &str = "status code: ";

pub(crate) fn is_response(error: &Error) -> bool {
    error.to_string().contains(STATUS_MARKER)
}

/// Returns an error whose kind is `Other` if and only if a retry may help.
pub(crate) fn describe(error: &Error) -> io::Error {
    let text = error.to_string();
    let after = |marker| text.split_once(marker).map(|(_, rest)| rest);
    let status = after(STATUS_MARKER).and_then(|rest| rest.get(..3)?.parse::<u16>().ok());
    let code = after("<Code>").and_then(|rest| rest.split(|c: char| !c.is_alphanumeric()).next());
    let (kind, advice) = match (status, code) {
        (_, Some("NoSuchBucket")) => (ErrorKind::NotFound, "the bucket does not exist"),
        (_, Some("NoSuchUpload")) => {
            (ErrorKind::ConnectionAborted, "the server has dropped the upload; run it again")
        }
        (Some(404), _) => (ErrorKind::NotFound, "there is no such object"),
        (Some(401 | 403), _) => (
            ErrorKind::PermissionDenied,
            "access is denied; check AWS_ACCESS_KEY_ID, AWS_SECRET_ACCESS_KEY and their rights",
        ),
        (Some(416), _) => (ErrorKind::UnexpectedEof, "the object is empty"),
        (Some(304 | 412), _) => (ErrorKind::AlreadyExists, "another writer has written the object"),
        (Some(408 | 409 | 429 | 500 | 502..), _)
        | (None, Some(_))
        | (_, Some("RequestTimeout")) => (ErrorKind::Other, "the server is busy or failing"),
        (Some(_), _) => {
            (ErrorKind::InvalidInput, "the request was refused; check the AWS_ variables")
        }
        (None, None) if matches!(error, Error::NotImplemented { .. }) => {
            return ErrorKind::Unsupported.into();
        }
        (None, None) => return without_response(error),
    };
    let status = status.map(|status| format!("HTTP {status}"));
    let detail: Vec<&str> = status.as_deref().into_iter().chain(code).collect();
    io::Error::new(kind, format!("{advice} ({})", detail.join(", ")))
}

fn without_response(error: &Error) -> io::Error {
    let root = std::iter::successors(error.source(), |&cause| cause.source()).last();
    let cause = root.map(ToString::to_string).unwrap_or_default();
    let cause = cause.split('<').next().unwrap_or_default();
    io::Error::other(format!(
        "no valid response ({cause}); check the server, AWS_ENDPOINT_URL, AWS_REGION and the keys"
    ))
}
