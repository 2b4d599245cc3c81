//! The HTTP client as object_store sees it, with its tolerance of unusual range responses.

use object_store::client::{
    HttpClient, HttpConnector, HttpError, HttpRequest, HttpResponse, HttpService,
};
use object_store::{ClientOptions, HeaderValue};
use reqwest::StatusCode;
use reqwest::header::{CONTENT_LENGTH, CONTENT_RANGE, RANGE};
use rustls::pki_types::CertificateDer;

use crate::client;
use crate::download::FIRST_RANGE_BYTES;

#[derive(Debug)]
pub(crate) struct S3Connector {
    /// Trusted in addition to the system's.
    pub(crate) authorities: Vec<CertificateDer<'static>>,
}

impl HttpConnector for S3Connector {
    fn connect(&self, options: &ClientOptions) -> object_store::Result<HttpClient> {
        let client = client::build(options, &self.authorities)
            .map_err(|source| object_store::Error::Generic { store: "S3", source })?;
        Ok(HttpClient::new(LenientRanges(HttpClient::new(client))))
    }
}

#[derive(Debug)]
struct LenientRanges(HttpClient);

#[async_trait::async_trait]
impl HttpService for LenientRanges {
    async fn call(&self, request: HttpRequest) -> Result<HttpResponse, HttpError> {
        let is_ranged = request.headers().contains_key(RANGE);
        let mut response = self.0.execute(request).await?;
        if is_ranged && response.status().is_success() {
            normalize(&mut response);
        }
        Ok(response)
    }
}

/// Rewrites a response as S3 would have sent it. object_store still checks the range.
fn normalize(response: &mut HttpResponse) {
    let length = response.headers().get(CONTENT_LENGTH);
    let len_bytes = length.and_then(|length| length.to_str().ok()?.parse::<u64>().ok());
    if len_bytes == Some(0) {
        *response.status_mut() = StatusCode::RANGE_NOT_SATISFIABLE;
        return;
    }
    // A server may ignore a range that covers the whole object.
    if let Some(len_bytes) = len_bytes.filter(|len_bytes| *len_bytes < FIRST_RANGE_BYTES)
        && let Ok(whole) = HeaderValue::try_from(format!("bytes 0-{}/{len_bytes}", len_bytes - 1))
    {
        response.headers_mut().entry(CONTENT_RANGE).or_insert(whole);
    }
    // `rclone serve s3` sends ranges with status 200.
    if response.headers().contains_key(CONTENT_RANGE) {
        *response.status_mut() = StatusCode::PARTIAL_CONTENT;
    }
}
