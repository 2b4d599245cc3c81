//! Merges and intersections of candidates that come in order.

use bytes::Bytes;
use futures_util::future::try_join_all;
use futures_util::{StreamExt, TryStreamExt, stream};

use super::QueryError;
use super::candidates::{Candidate, Stream};

/// Several streams, each with its next candidate.
struct PeekedStreams<K> {
    streams: Vec<Stream<Candidate<K>>>,
    next: Vec<Option<Candidate<K>>>,
    /// The streams whose next candidate has not been read yet.
    missing: Vec<usize>,
}

impl<K: Send + 'static> PeekedStreams<K> {
    fn new(streams: Vec<Stream<Candidate<K>>>) -> Self {
        let missing = (0..streams.len()).collect();
        let next = streams.iter().map(|_| None).collect();
        Self { streams, next, missing }
    }

    /// Reads the missing next candidates concurrently; a stream that has ended has none.
    async fn fill(&mut self) -> Result<(), QueryError> {
        let missing = std::mem::take(&mut self.missing);
        let wanted = self.streams.iter_mut().enumerate().filter(|(at, _)| missing.contains(at));
        let found = try_join_all(wanted.map(|(_, stream)| stream.try_next())).await?;
        for (at, next) in missing.into_iter().zip(found) {
            self.next[at] = next;
        }
        Ok(())
    }

    fn take(&mut self, at: usize) -> Option<Candidate<K>> {
        self.missing.push(at);
        self.missing.sort_unstable();
        self.next[at].take()
    }
}

/// Merges streams in order.
pub(super) fn merged<K: Send + 'static>(
    streams: Vec<Stream<Candidate<K>>>,
    is_reverse: bool,
) -> Stream<Candidate<K>> {
    let merged = stream::try_unfold(PeekedStreams::new(streams), move |mut streams| async move {
        streams.fill().await?;
        let there = streams.next.iter().enumerate();
        let there = there.filter_map(|(at, next)| Some((&next.as_ref()?.position, at)));
        let next = if is_reverse { there.max() } else { there.min() };
        let Some(at) = next.map(|(_, at)| at) else { return Ok::<_, QueryError>(None) };
        Ok(streams.take(at).map(|candidate| (candidate, streams)))
    });
    merged.boxed()
}

/// The candidates that occur in all streams.
pub(super) fn intersected<K: Send + 'static>(
    streams: Vec<Stream<Candidate<K>>>,
) -> Stream<Candidate<K>> {
    let intersected = stream::try_unfold(PeekedStreams::new(streams), |mut streams| async move {
        loop {
            streams.fill().await?;
            // Once a stream has ended, the intersection is complete.
            let positions = streams.next.iter().map(|next| Some(next.as_ref()?.position.clone()));
            let Some(positions) = positions.collect::<Option<Vec<Bytes>>>() else {
                return Ok::<_, QueryError>(None);
            };
            let Some(last) = positions.iter().max() else { return Ok(None) };
            let lagging: Vec<usize> =
                (0..positions.len()).filter(|at| positions[*at] < *last).collect();
            if lagging.is_empty() {
                let found = (0..positions.len()).filter_map(|at| streams.take(at)).next_back();
                return Ok(found.map(|candidate| (candidate, streams)));
            }
            for at in lagging {
                streams.take(at);
            }
        }
    });
    intersected.boxed()
}
