//! Batches with requests to several groups, in which no group waits for another.

use std::collections::BTreeMap;
use std::time::Duration;

use aspen_core::{ClientRequest, runtime};
use futures_util::stream::{Stream, StreamExt};

/// How long a response waits for others of its batch to share its message. Longer saves messages
/// under load; shorter lowers the latency beside a stalled group.
const LINGER: Duration = Duration::from_millis(5);

/// Returns each group's requests with their positions in the batch. The group of an encoded request
/// is not known here, so each is a part of its own.
pub(super) fn by_group(
    requests: Vec<ClientRequest>,
) -> impl Iterator<Item = (Vec<u64>, Vec<ClientRequest>)> {
    let mut parts = BTreeMap::<_, (Vec<_>, Vec<_>)>::new();
    for (position, request) in (0..).zip(requests) {
        let alone = matches!(request, ClientRequest::Encoded(_)).then_some(position);
        parts.entry((request.group(), alone)).or_default().extend([(position, request)]);
    }
    parts.into_values()
}

/// Returns the responses of the next part that finishes, and of those that follow it closely.
pub(super) async fn next_responses<R>(
    parts: &mut (impl Stream<Item = Vec<R>> + Unpin),
) -> Option<Vec<R>> {
    let mut responses = parts.next().await?;
    let rest = async {
        while let Some(part) = parts.next().await {
            responses.extend(part);
        }
    };
    let _ = runtime::timeout(LINGER, rest).await;
    Some(responses)
}

#[cfg(test)]
mod tests {
    use futures_util::stream::FuturesUnordered;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn only_parts_that_finish_close_together_share_a_message() {
        let part = |ms| async move {
            runtime::sleep(Duration::from_millis(ms)).await;
            vec![ms]
        };
        let mut parts = FuturesUnordered::from_iter([900, 22, 20].map(part));
        for expected in [Some(vec![20, 22]), Some(vec![900]), None] {
            assert_eq!(next_responses(&mut parts).await, expected);
        }
    }
}
