//! A bucket, and the retries of its requests.

use std::io::{self, ErrorKind, Read};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use aspen_backup::{ObjectStorage, StorageFailure, Upload};
use aspen_core::InvalidRequest;
use aspen_core::runtime::{self, Backoff, JoinHandle};
use object_store::ObjectStoreExt;
use object_store::aws::{AmazonS3, AmazonS3ConfigKey, Checksum};
use object_store::path::Path;
use tokio::runtime::Handle;

use crate::download::Download;
use crate::environment;
use crate::error::{FailedAttempt, response};
use crate::listing::NameQuery;
use crate::upload::PartUpload;

const FIRST_CONTACT_TIMEOUT: Duration = Duration::from_secs(10);
const WARN_EVERY: Duration = Duration::from_secs(15);

#[derive(Clone)]
pub(crate) struct Bucket {
    pub(crate) store: AmazonS3,
    /// The same, but its uploads carry checksums.
    checksummed: AmazonS3,
    pub(crate) runtime: Handle,
    is_signed: bool,
    retry_for: Duration,
    /// How many attempts a request gets even if they outlast `retry_for`.
    pub(crate) attempts_min: u32,
    has_responded: Arc<AtomicBool>,
    needs_checksums: Arc<AtomicBool>,
    pub(crate) sorts_by_name: Arc<OnceLock<bool>>,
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
        let builder = environment::builder(name)?;
        let skips_signature = builder.get_config_value(&AmazonS3ConfigKey::SkipSignature);
        let invalid = |error| InvalidRequest::new(format!("check the AWS_ variables: {error}"));
        let store = builder.clone().build().map_err(invalid)?;
        let builder = builder.with_credentials(store.credentials().clone());
        let runtime =
            Handle::try_current().map_err(|error| InvalidRequest::new(error.to_string()))?;
        Ok(Self {
            store,
            checksummed: builder
                .with_checksum_algorithm(Checksum::SHA256)
                .build()
                .map_err(invalid)?,
            runtime,
            is_signed: skips_signature.is_none_or(|skips| skips == "false"),
            retry_for,
            attempts_min: 1,
            has_responded: Arc::default(),
            needs_checksums: Arc::default(),
            sorts_by_name: Arc::default(),
        })
    }

    /// Runs `upload`, and once more with checksums if it is refused. Object Lock requires them, but
    /// some services reject them.
    pub(crate) fn negotiate_checksums<T>(
        &self,
        upload: impl Fn(Self) -> io::Result<T>,
    ) -> io::Result<T> {
        let checksummed = Self { store: self.checksummed.clone(), ..self.clone() };
        if self.needs_checksums.load(Ordering::Relaxed) {
            return upload(checksummed);
        }
        let is_refusal = |error: &io::Error| StorageFailure::of(error) == StorageFailure::Permanent;
        match upload(self.clone()) {
            Err(first) if is_refusal(&first) => upload(checksummed)
                .inspect(|_| self.needs_checksums.store(true, Ordering::Relaxed))
                .map_err(|second| if is_refusal(&second) { first } else { second }),
            done => done,
        }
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
            let (mut warn_after, mut first_failure) = (began, None);
            let (mut attempts, mut limited_attempts) = (0, 0);
            loop {
                let attempt = request(bucket.store.clone(), input.clone());
                let failed = match bucket.attempt(attempt).await {
                    Ok(response) => return Ok(response),
                    Err(failed) => failed,
                };
                attempts += 1;
                limited_attempts += u32::from(failed.attempts_max.is_some());
                let now = runtime::now();
                // The first attempt alone may take longer than `retry_for`.
                let failing_for = now - *first_failure.get_or_insert(now);
                let is_late = if bucket.has_responded.load(Ordering::Relaxed) {
                    failing_for >= bucket.retry_for && attempts >= bucket.attempts_min
                } else {
                    now - began >= bucket.retry_for.min(FIRST_CONTACT_TIMEOUT)
                };
                let error = failed.class.error(failed.message);
                if failed.attempts_max.map_or(is_late, |limit| limited_attempts >= limit) {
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

    async fn attempt<T>(
        &self,
        request: impl Future<Output = object_store::Result<T>>,
    ) -> Result<T, FailedAttempt> {
        let has_responded = self.has_responded.load(Ordering::Relaxed);
        // Credentials are cached. Fetching them first tells their errors from the bucket's.
        if self.is_signed {
            let fetched = self.store.credentials().get_credential().await;
            fetched.map_err(|error| FailedAttempt::of_credentials(&error, has_responded))?;
        }
        let result =
            request.await.map_err(|error| FailedAttempt::of_request(&error, has_responded));
        let is_response = result.as_ref().err().is_none_or(|failed| failed.is_response);
        self.has_responded.fetch_or(is_response, Ordering::Relaxed);
        result
    }
}

fn key(url: &str) -> io::Result<Path> {
    let key = url.splitn(4, '/').nth(3).unwrap_or_default();
    Path::parse(key).map_err(|error| io::Error::new(ErrorKind::InvalidInput, error))
}

impl ObjectStorage for Bucket {
    fn list(&self, url: &str) -> io::Result<Vec<String>> {
        self.list_from(url, "", "", usize::MAX)
    }

    fn list_from(
        &self,
        url: &str,
        prefix: &str,
        after: &str,
        count_max: usize,
    ) -> io::Result<Vec<String>> {
        NameQuery { bucket: self, directory: key(url)?, prefix, after, count_max }.run()
    }

    fn open(&self, url: &str) -> io::Result<(Box<dyn Read + Send>, u64)> {
        let key = key(url)?;
        // The server would respond with a listing.
        if key == Path::default() {
            return Err(StorageFailure::Missing.error("there is no such object"));
        }
        let download = Download::open(self.clone(), key)?;
        let len_bytes = download.object.size;
        Ok((Box::new(download), len_bytes))
    }

    fn create(&self, url: &str, is_exclusive: bool) -> io::Result<Box<dyn Upload>> {
        Ok(Box::new(PartUpload::new(self.clone(), key(url)?, is_exclusive)))
    }

    fn remove(&self, url: &str) -> io::Result<()> {
        let removal = self.start(key(url)?, |store, key| async move {
            match store.delete(&key).await {
                // An earlier attempt may have removed it.
                Err(error) if matches!(response(&error), Some((404, "NoSuchKey" | ""))) => Ok(()),
                done => done,
            }
        });
        removal.wait()
    }
}
