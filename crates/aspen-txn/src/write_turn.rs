//! The right to write, which one call of a transaction has at a time.
//!
//! Unlike a fair lock, it is never handed to a waiter, because nobody may be polling that one: a
//! loop over a `buffered` stream does not poll the stream while its body runs.

use std::sync::Arc;

use parking_lot::Mutex;
use tokio::sync::oneshot;

/// While it is taken, it holds the waiters. Dropping them wakes them.
#[derive(Clone, Default)]
pub(crate) struct WriteTurn(Arc<Mutex<Option<Vec<oneshot::Sender<()>>>>>);

/// Gives the turn back when it is dropped.
pub(crate) struct TakenTurn(WriteTurn);

impl WriteTurn {
    pub(crate) fn try_take(&self) -> Option<TakenTurn> {
        let mut waiters = self.0.lock();
        waiters.is_none().then(|| {
            *waiters = Some(Vec::new());
            TakenTurn(self.clone())
        })
    }

    pub(crate) async fn take(&self) -> TakenTurn {
        loop {
            if let Some(taken) = self.try_take() {
                return taken;
            }
            self.given_back().await;
        }
    }

    /// Waits for the present holder, if there is one.
    pub(crate) async fn given_back(&self) {
        let (waiter, woken) = oneshot::channel();
        match self.0.lock().as_mut() {
            Some(waiters) => waiters.push(waiter),
            None => return,
        }
        let _ = woken.await;
    }
}

impl Drop for TakenTurn {
    fn drop(&mut self) {
        self.0.0.lock().take();
    }
}
