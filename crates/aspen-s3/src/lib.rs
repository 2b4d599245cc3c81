//! S3-compatible object storage for backups.
//!
//! [`locate`] turns a path or an `s3://bucket/prefix` URL into a [`Location`]. The `AWS_*`
//! environment variables configure the keys, the endpoint and server-side encryption.
//!
//! Architecture invariant: no type of `object_store` appears in the public interface, and no
//! response body in an error, because a server may echo the request's credentials.

mod bucket;
mod client;
mod download;
mod environment;
mod error;
mod http;
mod listing;
mod multipart;
mod upload;

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use aspen_backup::Location;
use aspen_core::InvalidRequest;

use crate::bucket::Bucket;

const SCHEME: &str = "s3://";

/// How long a request is retried by default.
pub const RETRY_FOR_DEFAULT: Duration = Duration::from_secs(600);

/// Returns the location that a local path or an `s3://` URL names. It sends no request.
///
/// Once the server has responded, a request is retried for `retry_for` after its first failure,
/// and a part of a large upload at least four times. Until then, requests are retried for ten
/// seconds at most, so that a wrong endpoint is reported soon. Permanent errors end the retries.
///
/// # Errors
/// If the URL or an `AWS_*` variable is invalid, or there is no tokio runtime.
pub fn locate(path: &Path, retry_for: Duration) -> Result<Location, InvalidRequest> {
    let Some(rest) = path.to_str().and_then(|text| text.strip_prefix(SCHEME)) else {
        if looks_like_url(&path.to_string_lossy()) {
            let detail =
                "a URL must start with s3://; for a local path of that name, put ./ before it";
            return Err(InvalidRequest::new(detail));
        }
        return Ok(Location::local(path));
    };
    let (name, key) = rest.split_once('/').unwrap_or((rest, ""));
    let is_plain = |byte: u8| byte.is_ascii_alphanumeric() || b"-._".contains(&byte);
    let is_key = !key.contains('?') && object_store::path::Path::parse(key).is_ok();
    if name.is_empty() || !name.bytes().all(is_plain) || !is_key {
        return Err(InvalidRequest::new(
            "expected s3://BUCKET/PREFIX; keys and the endpoint belong in AWS_ACCESS_KEY_ID, \
             AWS_SECRET_ACCESS_KEY and AWS_ENDPOINT_URL",
        ));
    }
    let bucket = Bucket::from_env(name, retry_for)?;
    Ok(Location::remote(&format!("{SCHEME}{name}/{key}"), Arc::new(bucket)))
}

/// A mistyped URL must not become a backup on the machine that it was meant to outlive.
fn looks_like_url(text: &str) -> bool {
    text.split_once(":/").is_some_and(|(scheme, rest)| {
        let is_scheme = scheme.len() > 1 && scheme.bytes().all(|byte| byte.is_ascii_alphanumeric());
        scheme.eq_ignore_ascii_case("s3") || (is_scheme && rest.starts_with('/'))
    })
}
