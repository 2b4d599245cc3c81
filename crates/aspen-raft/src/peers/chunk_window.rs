//! Concurrent transfer of a snapshot file's chunks.

use std::ops::Range;
use std::time::Duration;

use aspen_core::runtime;
use futures_util::stream::{FuturesUnordered, StreamExt};

/// How many bytes of the file one message carries.
pub(crate) const CHUNK_BYTES_MAX: usize = 1024 * 1024;

const _: () = assert!(CHUNK_BYTES_MAX + 1024 < aspen_core::MESSAGE_BYTES_MAX);

/// How many chunks may be in flight: 160 MiB/s at a round trip of 50 ms.
const CHUNKS_IN_FLIGHT_MAX: usize = 8;

/// The window grows only while chunks take less than this. On a slow link, more of them would only
/// wait in memory.
const CHUNK_TIME_TARGET: Duration = Duration::from_millis(500);

/// Calls `transfer` for each chunk of a file, several at a time. Stops at the first error.
pub(crate) async fn transfer_chunks<E, F: Future<Output = Result<(), E>>>(
    len_bytes: u64,
    chunk_bytes: usize,
    transfer: impl Fn(Range<u64>) -> F,
) -> Result<(), E> {
    let mut offsets = (0..len_bytes).step_by(chunk_bytes);
    let (mut in_flight, mut window) = (FuturesUnordered::new(), 1);
    loop {
        while in_flight.len() < window
            && let Some(offset) = offsets.next()
        {
            let end = offset.saturating_add(chunk_bytes as u64).min(len_bytes);
            let (began, call) = (runtime::now(), transfer(offset..end));
            in_flight.push(async move { call.await.map(|()| runtime::elapsed(began)) });
        }
        let Some(took) = in_flight.next().await else { return Ok(()) };
        let wanted = if took? < CHUNK_TIME_TARGET { window + 1 } else { window - 1 };
        window = wanted.clamp(1, CHUNKS_IN_FLIGHT_MAX);
    }
}

#[cfg(all(test, not(madsim)))]
mod tests {
    use std::cell::Cell;

    use super::*;

    /// Returns the most chunks that were in flight, and the bytes of all.
    async fn transfer(chunk_time: Duration) -> (usize, u64) {
        let (active, peak, bytes) = (&Cell::new(0), &Cell::new(0), &Cell::new(0));
        let result = transfer_chunks(995, 10, |chunk| async move {
            assert_eq!(bytes.replace(chunk.end), chunk.start);
            active.set(active.get() + 1);
            peak.set(peak.get().max(active.get()));
            runtime::sleep(chunk_time).await;
            active.set(active.get() - 1);
            Ok::<(), ()>(())
        });
        assert_eq!(result.await, Ok(()));
        (peak.get(), bytes.get())
    }

    #[tokio::test(start_paused = true)]
    async fn the_window_opens_to_its_limit_unless_the_link_is_slow() {
        assert_eq!(transfer(CHUNK_TIME_TARGET / 10).await, (8, 995));
        assert_eq!(transfer(CHUNK_TIME_TARGET * 2).await, (1, 995));
    }
}
