//! Certificates and credentials. The metadata service and STS are mocks on loopback.

use std::path::Path;
use std::process::Command;
use std::sync::Arc;

use super::mock::{MockBucket, MockS3, failure, ok, refusal};
use crate::shell::with;

const INSPECT: &str = "backup inspect s3://backups/none";

/// The error of [`INSPECT`] once it has reached the bucket.
const REACHED: &str = "no such object";

fn self_signed(bundle: &Path) -> Option<Arc<rustls::ServerConfig>> {
    let certified = rcgen::generate_simple_self_signed(["127.0.0.1".to_owned()]).unwrap();
    std::fs::write(bundle, certified.cert.pem()).unwrap();
    #[allow(deprecated, reason = "the other provider needs aws-lc, a large C build")]
    let provider = rustls::crypto::ring::default_provider().into();
    let tls = rustls::ServerConfig::builder_with_provider(provider);
    let tls = tls.with_safe_default_protocol_versions().unwrap().with_no_client_auth();
    let key = certified.signing_key.serialize_der().try_into().unwrap();
    Some(tls.with_single_cert(vec![certified.cert.der().clone()], key).unwrap().into())
}

fn without_keys(server: &MockS3) -> Command {
    let mut command = server.aspen("", INSPECT);
    command.env_remove("AWS_ACCESS_KEY_ID").env_remove("AWS_SECRET_ACCESS_KEY");
    command
}

#[test]
fn process_only_https_needs_certificate_authorities() {
    let (dir, empty) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
    let bundle = dir.path().join("ca.pem");
    let plain = MockS3::start(MockBucket::respond);
    let secure = MockS3::start_with(self_signed(&bundle), MockBucket::respond);
    for (scheme, server, bundle, expected) in [
        ("http", &plain, Path::new(""), REACHED),
        ("https", &secure, Path::new(""), "install CA certificates or set AWS_CA_BUNDLE"),
        ("https", &secure, &bundle, REACHED),
        ("https", &secure, Path::new("/dev/null"), "AWS_CA_BUNDLE must name a file"),
        ("https", &secure, empty.path(), "cannot read AWS_CA_BUNDLE"),
    ] {
        let mut command = server.aspen("", INSPECT);
        command.env("AWS_ENDPOINT_URL_S3", format!("{scheme}://{}", server.address));
        command.env("SSL_CERT_FILE", "/dev/null").env("SSL_CERT_DIR", empty.path());
        let said = failure(command.env("AWS_CA_BUNDLE", bundle));
        assert!(said.contains(expected) && !said.contains("retrying"), "{said}");
    }
}

#[test]
fn process_the_client_follows_the_variables_for_proxies_and_plain_http() {
    let proxy = MockS3::start(|_, _| refusal(403, "ByProxy"));
    let (server, url) = (MockS3::start(MockBucket::respond), format!("http://{}", proxy.address));
    for (variables, expected) in [
        (&[("AWS_PROXY_URL", url.as_str())][..], "ByProxy"),
        (&[("AWS_PROXY_URL", &url), ("AWS_PROXY_EXCLUDES", "127.0.0.1")], REACHED),
        (&[("AWS_ALLOW_HTTP", "false")], "URL scheme is not allowed"),
        (&[("AWS_TIMEOUT", "soon")], "AWS_TIMEOUT must be a duration"),
    ] {
        with(expected, failure(server.aspen("", INSPECT).envs(variables.to_vec()))).unwrap();
    }
}

#[test]
fn process_an_ignored_profile_and_a_missing_role_are_named() {
    let server = MockS3::start(|_, _| refusal(404, ""));
    let said = failure(without_keys(&server).env("AWS_PROFILE", "backups"));
    assert!(said.contains("AWS_PROFILE is ignored") && !said.contains(REACHED), "{said}");
    with("cannot get the credentials", said).unwrap();
    assert!(server.bucket.lock().requests > 0);
}

#[test]
fn process_throttling_by_sts_is_retried_and_a_refusal_is_not() {
    let dir = tempfile::tempdir().unwrap();
    let (bundle, token) = (dir.path().join("ca.pem"), dir.path().join("token"));
    std::fs::write(&token, super::SECRET).unwrap();
    let session = "<Response><AssumeRoleWithWebIdentityResult><Credentials>\
        <SessionToken>t</SessionToken><SecretAccessKey>s</SecretAccessKey>\
        <AccessKeyId>a</AccessKeyId><Expiration>2100-01-01T00:00:00Z</Expiration>\
        </Credentials></AssumeRoleWithWebIdentityResult></Response>";
    for (code, refusals) in [("Throttling", 1), ("InvalidIdentityToken", usize::MAX)] {
        let sts = MockS3::start_with(self_signed(&bundle), move |state, _| {
            if state.requests <= refusals { refusal(400, code) } else { ok(session) }
        });
        let mut command = without_keys(&MockS3::start(MockBucket::respond));
        command.env("AWS_ENDPOINT_URL_STS", format!("https://{}", sts.address));
        command.env("AWS_ROLE_ARN", "role").env("AWS_WEB_IDENTITY_TOKEN_FILE", &token);
        let said = with(code, failure(command.env("AWS_CA_BUNDLE", &bundle))).unwrap();
        assert_eq!(
            [said.contains("retrying"), said.contains(REACHED)],
            [refusals == 1; 2],
            "{said}"
        );
    }
}
