//! Background tasks of a running node.

use std::future::Future;

use aspen_core::runtime::{self, JoinHandle, watch};
use parking_lot::Mutex;

/// Tasks that run until they are stopped.
#[derive(Default)]
pub(crate) struct Tasks {
    stop: watch::Sender<bool>,
    handles: Mutex<Vec<JoinHandle<()>>>,
}

impl Tasks {
    /// Starts a task. It is dropped, wherever it waits, when the tasks are stopped.
    pub(crate) fn start(&self, task: impl Future<Output = ()> + Send + 'static) {
        let mut stopped = self.stop.subscribe();
        let handle = runtime::spawn(async move {
            tokio::select! {
                biased;
                _ = stopped.wait_for(|stopped| *stopped) => {}
                () = task => {}
            }
        });
        self.handles.lock().push(handle);
    }

    /// Stops every task and waits until they are gone.
    pub(crate) async fn stop(&self) {
        self.stop.send_replace(true);
        let handles = std::mem::take(&mut *self.handles.lock());
        for handle in handles {
            // The panic of a task was reported when it happened.
            let _ = handle.await;
        }
    }
}
