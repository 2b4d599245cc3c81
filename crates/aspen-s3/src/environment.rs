//! The client's settings, from the `AWS_*` variables.

use aspen_core::InvalidRequest;
use object_store::aws::{AmazonS3Builder, AmazonS3ConfigKey};
use object_store::{ClientConfigKey, RetryConfig};
use rustls::pki_types::CertificateDer;
use rustls::pki_types::pem::PemObject;

use crate::http::S3Connector;

/// Enough for the parts in flight at 2.5 Mbit/s. `AWS_TIMEOUT` overrides it.
const REQUEST_TIMEOUT: &str = "120s";

pub(crate) fn builder(bucket: &str) -> Result<AmazonS3Builder, InvalidRequest> {
    // Its own retries are silent, and log the bodies of responses.
    let no_retries = RetryConfig { max_retries: 0, ..RetryConfig::default() };
    let mut builder = AmazonS3Builder::from_env()
        .with_bucket_name(bucket)
        .with_retry(no_retries)
        .with_disable_bulk_delete(true)
        .with_http_connector(S3Connector { authorities: ca_bundle()? });
    check_variables(&builder)?;
    warn_of_ignored_identity();
    // As in AWS's tools, an `http://` endpoint needs no further setting.
    for (variable, key, default) in [
        ("AWS_ALLOW_HTTP", ClientConfigKey::AllowHttp, "true"),
        ("AWS_TIMEOUT", ClientConfigKey::Timeout, REQUEST_TIMEOUT),
    ] {
        if std::env::var_os(variable).is_none() {
            builder = builder.with_config(AmazonS3ConfigKey::Client(key), default);
        }
    }
    Ok(builder)
}

fn ca_bundle() -> Result<Vec<CertificateDer<'static>>, InvalidRequest> {
    let Some(path) = std::env::var_os("AWS_CA_BUNDLE").filter(|path| !path.is_empty()) else {
        return Ok(Vec::new());
    };
    let pem = std::fs::read(path)
        .map_err(|error| InvalidRequest::new(format!("cannot read AWS_CA_BUNDLE: {error}")))?;
    let bundle: Result<Vec<_>, _> = CertificateDer::pem_slice_iter(&pem).collect();
    let bundle = bundle.ok().filter(|bundle| !bundle.is_empty());
    bundle.ok_or_else(|| InvalidRequest::new("AWS_CA_BUNDLE must name a file of PEM certificates"))
}

/// AWS's tools would use another identity. It is no error, because the role may be sufficient.
fn warn_of_ignored_identity() {
    let is_set = |name: &str| std::env::var_os(name).is_some_and(|value| !value.is_empty());
    if is_set("AWS_ACCESS_KEY_ID") {
        return;
    }
    for (variable, needs) in [
        ("AWS_PROFILE", None),
        ("AWS_SHARED_CREDENTIALS_FILE", None),
        ("AWS_ROLE_ARN", Some("AWS_WEB_IDENTITY_TOKEN_FILE")),
        ("AWS_WEB_IDENTITY_TOKEN_FILE", Some("AWS_ROLE_ARN")),
        ("AWS_CONTAINER_CREDENTIALS_FULL_URI", Some("AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE")),
    ] {
        if is_set(variable) && !needs.is_some_and(is_set) {
            let remedy = needs.unwrap_or("AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY");
            tracing::warn!(
                "{variable} is ignored, so the role of the pod, container or instance is used; \
                 set {remedy}"
            );
        }
    }
}

/// Refuses values from which no request can be built, without showing them.
fn check_variables(builder: &AmazonS3Builder) -> Result<(), InvalidRequest> {
    use AmazonS3ConfigKey::{AccessKeyId, Endpoint, Region, S3Endpoint, Token};
    for key in [AccessKeyId, Token, Region, Endpoint, S3Endpoint] {
        let Some(value) = builder.get_config_value(&key) else { continue };
        let is_url =
            reqwest::Url::parse(&value).is_ok_and(|url| ["http", "https"].contains(&url.scheme()));
        let problem = if value.contains(char::is_whitespace) {
            "must not contain spaces or line breaks"
        } else if [Endpoint, S3Endpoint].contains(&key) && (!is_url || value.contains('@')) {
            "must be an http:// or https:// URL without a password"
        } else {
            continue;
        };
        return Err(InvalidRequest::new(format!("{} {problem}", key.as_ref().to_uppercase())));
    }
    Ok(())
}
