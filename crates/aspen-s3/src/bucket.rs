//! A bucket, and the retries of its requests.

use std::io::{self, ErrorKind, Read};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use aspen_backup::{ObjectStorage, Upload};
use aspen_core::InvalidRequest;
use aspen_core::runtime::{self, Backoff, JoinHandle};
use object_store::aws::{AmazonS3, AmazonS3Builder, AmazonS3ConfigKey};
use object_store::path::Path;
use object_store::{ClientConfigKey, ObjectStore, ObjectStoreExt, RetryConfig};
use tokio::runtime::Handle;

use crate::download::Download;
use crate::error::{describe, is_response};
use crate::upload::PartUpload;

const FIRST_CONTACT_TIMEOUT: Duration = Duration::from_secs(10);
const WARN_EVERY: Duration = Duration::from_secs(15);

/// Enough for the parts in flight at 2.5 Mbit/s. `AWS_TIMEOUT` overrides it.
const REQUEST_TIMEOUT: &str = "120s";

#[derive(Clone)]
pub(crate) struct Bucket {
    pub(crate) store: AmazonS3,
    pub(crate) runtime: Handle,
    retry_for: Duration,
    has_responded: Arc<AtomicBool>,
}

/// A request that runs until it is done or dropped.
pub(crate) struct Pending<T>(JoinHandle<io::Result<T>>);

impl<T> Pending<T> {
    /// Blocks, so it must not be called on an async worker.
    pub(crate) fn wait(mut self) -> io::Result<T> {
        pollster::block_on(&mut self.0).map_err(io::Error::other)?
    }
}

impl<T> Drop for Pending<T> {
    fn drop(&mut self) {
        self.0.abort();
    }
}

impl Bucket {
    pub(crate) fn from_env(name: &str, retry_for: Duration) -> Result<Self, InvalidRequest> {
        // The HTTP client has no cryptography of its own. An error means that there is one already.
        #[allow(deprecated, reason = "the other provider needs aws-lc, a large C build")]
        let _ = rustls::crypto::ring::default_provider().install_default();
        // Its own retries are silent, and log the bodies of responses.
        let no_retries = RetryConfig { max_retries: 0, ..RetryConfig::default() };
        let mut builder = AmazonS3Builder::from_env().with_bucket_name(name).with_retry(no_retries);
        check_variables(&builder)?;
        // As in AWS's tools, an `http://` endpoint needs no further setting.
        for (variable, key, default) in [
            ("AWS_ALLOW_HTTP", ClientConfigKey::AllowHttp, "true"),
            ("AWS_TIMEOUT", ClientConfigKey::Timeout, REQUEST_TIMEOUT),
        ] {
            if std::env::var_os(variable).is_none() {
                builder = builder.with_config(AmazonS3ConfigKey::Client(key), default);
            }
        }
        let invalid = |error| InvalidRequest::new(format!("check the AWS_ variables: {error}"));
        let store = builder.build().map_err(invalid)?;
        let runtime =
            Handle::try_current().map_err(|error| InvalidRequest::new(error.to_string()))?;
        Ok(Self { store, runtime, retry_for, has_responded: Arc::default() })
    }

    /// Starts a request that is safe to repeat. Each attempt gets a clone of `input`.
    pub(crate) fn start<I, T, F>(&self, input: I, request: fn(AmazonS3, I) -> F) -> Pending<T>
    where
        I: Clone + Send + 'static,
        T: Send + 'static,
        F: Future<Output = object_store::Result<T>> + Send + 'static,
    {
        let (bucket, _entered) = (self.clone(), self.runtime.enter());
        Pending(runtime::spawn(async move {
            let (began, mut backoff) = (runtime::now(), Backoff::new(100, 3_000));
            let mut warn_after = began;
            loop {
                let result = request(bucket.store.clone(), input.clone()).await;
                let has_responded = result.as_ref().err().is_none_or(is_response);
                bucket.has_responded.fetch_or(has_responded, Ordering::Relaxed);
                let error = match result {
                    Ok(response) => return Ok(response),
                    Err(error) => describe(&error),
                };
                let now = runtime::now();
                if error.kind() != ErrorKind::Other || now - began >= bucket.retry_limit() {
                    return Err(error);
                }
                if now >= warn_after {
                    tracing::warn!(%error, "retrying a request to object storage");
                    warn_after = now + WARN_EVERY;
                }
                runtime::sleep(backoff.pause()).await;
            }
        }))
    }

    fn retry_limit(&self) -> Duration {
        let has_responded = self.has_responded.load(Ordering::Relaxed);
        if has_responded { self.retry_for } else { self.retry_for.min(FIRST_CONTACT_TIMEOUT) }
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

fn key(url: &str) -> io::Result<Path> {
    let key = url.splitn(4, '/').nth(3).unwrap_or_default();
    Path::parse(key).map_err(|error| io::Error::new(ErrorKind::InvalidInput, error))
}

impl ObjectStorage for Bucket {
    fn list(&self, url: &str) -> io::Result<Vec<String>> {
        let prefix = key(url)?;
        let listed = self
            .start(prefix.clone(), |store, prefix| async move {
                store.list_with_delimiter(Some(&prefix)).await
            })
            .wait()?;
        let objects = listed.objects.iter().map(|object| &object.location);
        let entries = objects.chain(&listed.common_prefixes).filter(|path| **path != prefix);
        Ok(entries.filter_map(Path::filename).map(str::to_owned).collect())
    }

    fn open(&self, url: &str) -> io::Result<(Box<dyn Read + Send>, u64)> {
        let download = Download::open(self.clone(), key(url)?)?;
        let len_bytes = download.object.size;
        Ok((Box::new(download), len_bytes))
    }

    fn create(&self, url: &str, is_exclusive: bool) -> io::Result<Box<dyn Upload>> {
        Ok(Box::new(PartUpload::new(self.clone(), key(url)?, is_exclusive)))
    }

    fn remove(&self, url: &str) -> io::Result<()> {
        self.start(key(url)?, |store, key| async move { store.delete(&key).await }).wait()
    }
}
