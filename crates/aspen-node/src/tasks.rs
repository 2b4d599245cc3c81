//! Background tasks of a running node.

mod announce;
mod hosting;
mod idle_period;
mod leadership;
mod peers;
mod placement_controller;
mod reconcile;
mod resolve_transactions;
mod upgrade;
mod zone;

use std::future::Future;
use std::sync::Arc;
use std::time::Duration;

use aspen_client::Client;
use aspen_core::runtime::{self, JoinHandle, watch};
use parking_lot::Mutex;

use crate::compose::PeerSink;
use crate::core::Core;
use crate::registry::freshness::confirm_on_demand;
use crate::{integrity, resize};

#[cfg(not(madsim))]
pub(crate) use peers::save_ticket;
pub(crate) use reconcile::removed_elsewhere;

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

    /// Starts the tasks for peers, upgrades, registration, placement and membership.
    pub(crate) fn start_membership(&self, core: &Arc<Core>, sink: Option<Arc<dyn PeerSink>>) {
        core.upgrade.set_sink(sink.clone());
        self.start(peers::keep_current(core.clone(), sink));
        self.start(peers::greet_all(core.clone()));
        self.start(upgrade::run(core.clone()));
        self.start(confirm_on_demand(core.clone()));
        self.start(announce::announce(core.clone()));
        self.start(announce::call_silent_members(core.clone()));
        self.start(placement_controller::run(core.clone()));
        self.start(hosting::host(core.clone()));
        self.start(reconcile::reconcile_all(core.clone()));
    }

    /// Starts changing the number of shards on request, or automatically.
    pub(crate) fn start_resizes(&self, core: &Arc<Core>, client: Client) {
        self.start(resize::coordinate(core.clone(), client));
        self.start(resize::auto::grow(core.clone()));
        self.start(resize::open_shards(core.clone()));
    }

    /// Starts resolving transactions that hold something in this node's shards and whose
    /// coordinators are gone.
    pub(crate) fn start_transaction_resolver(&self, core: &Arc<Core>, client: Client) {
        self.start(resolve_transactions::resolve_abandoned(core.clone(), client));
    }

    /// Starts comparing replicas, repairing damaged ones and adding checksums.
    pub(crate) fn start_integrity(&self, core: &Arc<Core>, client: Client) {
        self.start(integrity::quarantine_damaged(core.clone()));
        self.start(integrity::repair_quarantined(core.clone()));
        self.start(integrity::verify_on_schedule(core.clone()));
        self.start(integrity::verify_doubtful(core.clone(), client.clone()));
    }

    /// Starts the periodic check of the disk.
    pub(crate) fn start_disk_guard(&self, core: &Arc<Core>, every: Duration) {
        let core = core.clone();
        self.start(async move {
            loop {
                runtime::sleep(core.guard.check(&core.host, every).await).await;
            }
        });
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
