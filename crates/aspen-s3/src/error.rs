//! Errors of object storage, without anything that the server has echoed.

use std::error::Error;
use std::io;

use aspen_backup::StorageFailure::{
    self, Archived, Conflict, Denied, Locked, Missing, Permanent, Transient,
};
use object_store::RetryError;
use object_store::client::{HttpError, HttpErrorKind};

const BUSY: (StorageFailure, &str) = (Transient, "the server is busy or failing");
const DENIED: (StorageFailure, &str) =
    (Denied, "access is denied; check AWS_ACCESS_KEY_ID, AWS_SECRET_ACCESS_KEY and their rights");
const LOCKED: (StorageFailure, &str) = (Locked, "the object is locked by a retention rule");
const WRONG_REGION: (StorageFailure, &str) =
    (Permanent, "the bucket is elsewhere; check AWS_REGION and AWS_ENDPOINT_URL");
pub(crate) const OTHER_WRITER: &str = "another writer has written the object";

/// A malformed response may be an accident, but not this many times.
const MALFORMED_ATTEMPTS: u32 = 4;

/// One failed attempt at a request.
pub(crate) struct FailedAttempt {
    pub(crate) class: StorageFailure,
    pub(crate) message: String,
    /// Whether the server has responded.
    pub(crate) is_response: bool,
    /// How many attempts may fail in this way, unless only time limits them.
    pub(crate) attempts_max: Option<u32>,
}

impl FailedAttempt {
    pub(crate) fn of_request(error: &object_store::Error, has_responded: bool) -> Self {
        if let Some((status, code)) = response(error) {
            let (class, advice) = if is_locked(error) { LOCKED } else { classify(status, code) };
            let mut failed = Self::new(class, format!("{advice} ({})", cause(error)), true);
            if code == "NoSuchUpload" {
                // Only a new upload can succeed.
                failed.attempts_max = Some(1);
            }
            return failed;
        }
        if let Some(http) = find::<HttpError>(error) {
            return Self::of_transport(http, &cause(error), has_responded);
        }
        if find::<RetryError>(error).is_some() {
            // A redirect without a target is the only other failure of that type.
            return Self::new(WRONG_REGION.0, WRONG_REGION.1.to_owned(), true);
        }
        let message = format!("the server's response is not compatible with S3 ({})", cause(error));
        Self { attempts_max: Some(MALFORMED_ATTEMPTS), ..Self::new(Permanent, message, true) }
    }

    /// The status of STS or of a metadata service says nothing about the object.
    pub(crate) fn of_credentials(error: &object_store::Error, has_responded: bool) -> Self {
        let failed = Self::of_request(error, has_responded);
        let class = if failed.class == Transient { Transient } else { Denied };
        let message = format!(
            "cannot get the credentials of the pod, container or instance ({}); check its role, \
             or set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY",
            cause(error)
        );
        Self { class, message, is_response: false, ..failed }
    }

    fn of_transport(error: &HttpError, cause: &str, has_responded: bool) -> Self {
        // If TLS has worked before, the settings are right, and the server may be repaired.
        let tls_class = if has_responded { Transient } else { Permanent };
        let (class, advice) = match find::<rustls::Error>(error) {
            Some(rustls::Error::InvalidCertificate(_)) => (
                tls_class,
                "check the server's certificate, install CA certificates or set AWS_CA_BUNDLE",
            ),
            Some(rustls::Error::InvalidMessage(_)) => {
                (tls_class, "check whether AWS_ENDPOINT_URL should start with http://")
            }
            _ if error.kind() == HttpErrorKind::InvalidRequest => {
                (Permanent, "check the AWS_ variables")
            }
            _ => (Transient, "check the server, AWS_ENDPOINT_URL, AWS_REGION and the keys"),
        };
        Self::new(class, format!("no valid response ({cause}); {advice}"), false)
    }

    fn new(class: StorageFailure, message: String, is_response: bool) -> Self {
        Self { class, message, is_response, attempts_max: (class != Transient).then_some(1) }
    }
}

/// Returns the HTTP status and S3's error code, which may be empty.
pub(crate) fn response(error: &object_store::Error) -> Option<(u16, &str)> {
    let failed = find::<RetryError>(error)?;
    let rest = failed.body().and_then(|body| body.split_once("<Code>")).unwrap_or_default().1;
    let rest = rest.trim_start_matches("KMS.");
    let code = rest.split(|letter: char| !letter.is_alphanumeric()).next().unwrap_or_default();
    Some((failed.status()?.as_u16(), code))
}

fn classify(status: u16, code: &str) -> (StorageFailure, &'static str) {
    match code {
        "NoSuchBucket" => (Missing, "the bucket does not exist"),
        "NoSuchUpload" => (Transient, "the server has dropped the upload; run it again"),
        "InvalidObjectState" => {
            (Archived, "the object is archived; retrieve it from archive storage first")
        }
        "ObjectLocked" | "ObjectLockedByBucketPolicy" | "FileImmutable" => LOCKED,
        "RetentionPolicyNotMet" | "ObjectUnderActiveHold" => LOCKED,
        "AccessDenied" => DENIED,
        "ExpiredToken" => (Denied, "the credentials have expired; renew AWS_SESSION_TOKEN"),
        "RequestTimeTooSkewed" => (Permanent, "this machine's clock differs from the server's"),
        "AuthorizationHeaderMalformed" => WRONG_REGION,
        // STS and KMS throttle with status 400.
        "Throttling" | "ThrottlingException" | "RequestLimitExceeded" | "SlowDown" => BUSY,
        "InternalError" | "ServiceUnavailable" | "IDPCommunicationError" => BUSY,
        "RequestTimeout" | "IncompleteBody" => BUSY,
        "OperationAborted" | "ConditionalRequestConflict" => BUSY,
        _ => match status {
            404 => (Missing, "there is no such object"),
            401 | 403 => DENIED,
            304 | 412 => (Conflict, OTHER_WRITER),
            300..=399 => WRONG_REGION,
            200 | 409 if code.is_empty() => BUSY,
            408 | 429 | 499 | 500 | 502.. => BUSY,
            501 => (Permanent, "the server lacks a feature; try AWS_CONDITIONAL_PUT=disabled"),
            _ => (Permanent, "the request was refused; check the AWS_ variables"),
        },
    }
}

/// S3 and MinIO report a lock with a general code.
fn is_locked(error: &object_store::Error) -> bool {
    let body = find::<RetryError>(error).and_then(RetryError::body).unwrap_or_default();
    body.contains("protected by object lock") || body.contains("WORM protected")
}

fn cause(error: &object_store::Error) -> String {
    match response(error) {
        Some((status, "")) => format!("HTTP {status}"),
        Some((status, code)) => format!("HTTP {status}, {code}"),
        None => {
            let root = causes(error).last().map(ToString::to_string).unwrap_or_default();
            root.split('<').next().unwrap_or_default().to_owned()
        }
    }
}

fn find<'a, E: Error + 'static>(error: &'a (dyn Error + 'static)) -> Option<&'a E> {
    causes(error).find_map(|cause| cause.downcast_ref())
}

fn causes<'a>(error: &'a (dyn Error + 'static)) -> impl Iterator<Item = &'a (dyn Error + 'static)> {
    std::iter::successors(Some(error), |&cause| match cause.downcast_ref::<io::Error>() {
        // Its `source` skips the error that it wraps.
        Some(wrapper) => wrapper.get_ref().map(|inner| inner as &(dyn Error + 'static)),
        None => cause.source(),
    })
}
