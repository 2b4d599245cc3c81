//! Receives and parses request bodies within limits of size, time and memory.

use std::time::Duration;

use aspen_core::runtime::memory::Permit;
use aspen_core::{InvalidRequest, TRANSACTION_BYTES_MAX, runtime};
use aspen_layers::document;
use axum::body::{Body, HttpBody};
use bytes::Bytes;
use futures_util::StreamExt;
use serde_json::Value as Json;

use crate::limits::{Limit, SMALL_BYTES};
use crate::problem::{Code, Result};

/// The largest transaction in base64, and the JSON around it.
const HTTP_BODY_BYTES_MAX: usize = TRANSACTION_BYTES_MAX * 3 / 2;

/// Enough for the largest document. Parsed, `0,` takes about 50 times as much memory.
const HTTP_JSON_VALUES_MAX: usize = 600_000;
const PARSED_VALUE_BYTES: usize = 256;

/// A body gets this long, and a second more for every [`BYTES_PER_S_MIN`] that have arrived.
const BODY_GRACE: Duration = Duration::from_secs(5);
const BYTES_PER_S_MIN: usize = 64 * 1024;

/// A body's size limit, with its name.
pub(crate) type SizeLimit = (&'static str, usize);

pub(crate) const JSON_SIZE: SizeLimit = ("HTTP_BODY_BYTES_MAX", HTTP_BODY_BYTES_MAX);

pub(crate) async fn receive(
    body: Body,
    limit: SizeLimit,
    memory: &Limit,
) -> Result<(Bytes, Permit)> {
    check(limit, body.size_hint().lower().try_into().unwrap_or(usize::MAX))?;
    let (mut chunks, mut bytes, mut permit) =
        (body.into_data_stream(), Vec::new(), memory.budget.empty_permit());
    let started = runtime::now();
    loop {
        let allowed = BODY_GRACE + Duration::from_secs((bytes.len() / BYTES_PER_S_MIN) as u64);
        let left = (started + allowed).saturating_duration_since(runtime::now());
        let chunk = runtime::timeout(left, chunks.next()).await.map_err(|_| {
            Code::TooSlow.because(format!("send the body at {BYTES_PER_S_MIN} bytes/s or more"))
        })?;
        let Some(chunk) = chunk else { return Ok((bytes.into(), permit)) };
        let chunk = chunk.map_err(|error| Code::Invalid.because(format!("the body: {error}")))?;
        check(limit, bytes.len() + chunk.len())?;
        if bytes.len() + chunk.len() > SMALL_BYTES {
            permit.merge(memory.take(chunk.len())?);
        }
        bytes.extend_from_slice(&chunk);
    }
}

/// Parses JSON, and adds its estimated size to `permit`. The parser limits the nesting.
pub(crate) async fn parse(text: Bytes, memory: &Limit, permit: &mut Permit) -> Result<Json> {
    if text.len() <= SMALL_BYTES {
        return Ok(document::parse(&text)?);
    }
    let failed = |error| Code::Internal.because(error);
    let counted = text.clone();
    let values = runtime::spawn_blocking(move || count_values(&counted)).await.map_err(failed)?;
    check(("HTTP_JSON_VALUES_MAX", HTTP_JSON_VALUES_MAX), values)?;
    permit.merge(memory.take(text.len() + values * PARSED_VALUE_BYTES)?);
    Ok(runtime::spawn_blocking(move || document::parse(&text)).await.map_err(failed)??)
}

/// Returns an upper bound for the number of values in a JSON text.
fn count_values(text: &[u8]) -> usize {
    let (mut bytes, mut in_string, mut values) = (text.iter(), false, 1);
    while let Some(byte) = bytes.next() {
        match byte {
            b'\\' => _ = bytes.next(),
            b'"' => in_string = !in_string,
            b',' | b'[' | b'{' if !in_string => values += 1,
            _ => {}
        }
    }
    values
}

pub(crate) fn check((name, limit): SizeLimit, actual: usize) -> Result<()> {
    InvalidRequest::check_limit(name, limit, actual)
        .map_err(|error| Code::TooLarge.because(format!("the body is too large: {error}")))
}

#[cfg(test)]
mod tests {
    use std::convert::Infallible;

    use futures_util::stream;

    use super::*;

    fn endless(chunk_bytes: usize) -> Body {
        Body::from_stream(stream::repeat(()).then(move |()| async move {
            runtime::sleep(Duration::from_millis(300)).await;
            Ok::<_, Infallible>(vec![0; chunk_bytes])
        }))
    }

    #[tokio::test(start_paused = true)]
    async fn an_endless_body_meets_a_limit_and_frees_its_memory() {
        for (chunk_bytes, memory_bytes, code) in [
            (1, 1 << 30, Code::TooSlow),
            (100_000, 1 << 30, Code::TooLarge),
            (100_000, 1 << 20, Code::Overloaded),
        ] {
            let memory = Limit::new("memory", memory_bytes);
            let refusal = receive(endless(chunk_bytes), JSON_SIZE, &memory).await.unwrap_err();
            assert_eq!(refusal.code, code);
            assert!(memory.take(memory_bytes).is_ok());
        }
    }

    #[test]
    fn punctuation_in_strings_is_not_counted() {
        assert_eq!(count_values(br#"{"a,[": ["\",{\\", 1]}"#), 4);
    }
}
