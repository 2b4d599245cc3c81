//! Workload `mixed`: most other workloads at once.
//!
//! Invariant: workloads do not affect each other. All others run at once on their own prefixes,
//! so that their transactions share log entries, pages, snapshots and compactions.

use std::sync::Arc;

use async_trait::async_trait;
use futures_util::future::try_join_all;

use super::{Context, Workload};
use crate::check::Violation;

/// Several workloads at once.
pub(super) struct Mixed {
    name: &'static str,
    parts: Vec<Arc<dyn Workload>>,
}

impl Mixed {
    pub(super) fn new(name: &'static str, parts: Vec<Arc<dyn Workload>>) -> Self {
        Self { name, parts }
    }
}

/// The same client with its own random choices.
pub(super) fn part_of(context: &Context) -> Context {
    Context {
        history: context.history,
        client: context.client,
        clients: context.clients,
        store: context.store.clone(),
        watch: context.watch.clone(),
        leases: context.leases.clone(),
        #[cfg(madsim)]
        connection: context.connection.clone(),
        #[cfg(madsim)]
        etcd: context.etcd.clone(),
        recorder: context.recorder.clone(),
        random: context.random.fork(),
        stop: context.stop.clone(),
    }
}

#[async_trait]
impl Workload for Mixed {
    fn name(&self) -> &'static str {
        self.name
    }

    async fn prepare(&self, context: &Context) -> Result<(), Violation> {
        for part in &self.parts {
            part.prepare(context).await?;
        }
        Ok(())
    }

    async fn run(&self, context: Context) -> Result<(), Violation> {
        let runs = self.parts.iter().map(|part| part.run(part_of(&context)));
        try_join_all(runs).await.map(drop)
    }

    async fn check(&self, context: &Context) -> Result<(), Violation> {
        for part in &self.parts {
            part.check(context).await?;
        }
        Ok(())
    }
}
