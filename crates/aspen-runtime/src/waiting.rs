//! Waits for a condition on shared state.

use tokio::sync::Notify;

/// Waits until `look` returns `Some`. Code that changes the state that `look` reads must call
/// [`Notify::notify_waiters`] afterwards.
pub async fn wait_for<T>(changed: &Notify, mut look: impl FnMut() -> Option<T>) -> T {
    loop {
        let next = changed.notified();
        tokio::pin!(next);
        // Registered before the check: a change between the check and the wait is not missed.
        next.as_mut().enable();
        if let Some(found) = look() {
            return found;
        }
        next.await;
    }
}

/// Waits until `holds` returns true; see [`wait_for`].
pub async fn wait_until(changed: &Notify, holds: impl Fn() -> bool) {
    wait_for(changed, || holds().then_some(())).await;
}
