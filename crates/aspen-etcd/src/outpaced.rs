//! Refusal of reads that would wait for a lagging replica. Clients retry at another endpoint.
//!
//! Forwarding them would show a revision that this member's watches and serializable reads have not
//! reached, which a member of etcd never does.

use std::pin::pin;
use std::time::Duration;

use aspen_core::runtime;
use futures_util::future::{BoxFuture, select};

use crate::error::{Code, Error, Result};

/// etcd's Go client makes 100 attempts, so with one endpoint it keeps trying for over 10 s.
const REFUSAL_DELAY: Duration = Duration::from_millis(100);

/// Waits for the replica, unless it turns out to lag behind the others.
pub(crate) async fn unless_outpaced<'a, T>(
    wait: impl Future<Output = Result<T>>,
    is_outpaced: impl Fn() -> BoxFuture<'a, bool>,
) -> Result<T> {
    let refusal = async {
        loop {
            runtime::sleep(REFUSAL_DELAY).await;
            if is_outpaced().await {
                return Err(Error::new(Code::Unavailable, "this member is catching up"));
            }
        }
    };
    select(pin!(wait), pin!(refusal)).await.factor_first().0
}

#[cfg(all(test, not(madsim)))]
mod tests {
    use futures_util::FutureExt;

    use super::*;

    async fn read(takes_ms: u64, outpaced_after_ms: u64) -> Result<()> {
        let from = runtime::now() + Duration::from_millis(outpaced_after_ms);
        let wait = runtime::sleep(Duration::from_millis(takes_ms)).map(Ok);
        unless_outpaced(wait, || std::future::ready(runtime::now() >= from).boxed()).await
    }

    #[tokio::test(start_paused = true)]
    async fn only_a_read_that_waits_for_an_outpaced_replica_is_refused() {
        assert_eq!(read(10, 0).await, Ok(()));
        assert_eq!(read(5_000, 6_000).await, Ok(()));
        assert_eq!(read(5_000, 2_000).await.unwrap_err().code(), Code::Unavailable);
    }
}
