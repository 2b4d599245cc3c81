//! What follows a lifecycle in another cluster, under faults and operators of its own.

use std::sync::Arc;

use aspen_backup::{RestoreOptions, StoreShards, give_up_restore};
use aspen_core::{Key, KeyRange, WriteCommand};
use async_trait::async_trait;
use parking_lot::Mutex;

use super::backups::{Contents, cluster_contents};
use super::credentials::check_restored;
use super::model::{Fork, Model};
use super::restores::{Source, compare};
use crate::check::Violation;
use crate::workload::key_space::{KeySpace, text};
use crate::workload::retry::ServeDeadline;
use crate::workload::{Context, Workload};

/// How many keys are written to look at the revisions of several shards.
const PROBES: u64 = 6;

pub(crate) enum Sequel {
    /// The cluster is new, and gets a whole backup.
    Restored { source: Source, expected: Contents },
    /// The cluster has begun as a recovered node. What was `found` then must stay.
    Recovered { model: Arc<Model>, fork: Fork, is_being_restored: bool, found: Mutex<Contents> },
}

fn probe(number: u64) -> Key {
    KeySpace::new(format!("probe-{number}")).key("key")
}

async fn give_up(context: &Context) -> Result<(), Violation> {
    let deadline = ServeDeadline::new();
    loop {
        if let Ok(sharded) = context.connection.sharded().await
            && give_up_restore(&StoreShards::new(sharded)).await.is_ok()
        {
            return Ok(());
        }
        deadline.check("end of the restore")?;
        context.think().await;
    }
}

#[async_trait]
impl Workload for Sequel {
    fn name(&self) -> &'static str {
        "lifecycle"
    }

    async fn prepare(&self, context: &Context) -> Result<(), Violation> {
        let Self::Recovered { model, fork, is_being_restored, found } = self else {
            return Ok(());
        };
        if *is_being_restored {
            give_up(context).await?;
        }
        let contents = cluster_contents(context).await?;
        model.judge_recovery(&contents, fork)?;
        *found.lock() = contents;
        for key in (0..PROBES).map(probe) {
            let revision = context.retry_write(WriteCommand::Set { key, value: text(0) }).await?;
            if revision <= model.highest_revision() {
                let detail = format!("{revision} follows {}", model.highest_revision());
                return Err(Violation::new("revisions never repeat", detail));
            }
        }
        Ok(())
    }

    async fn run(&self, context: Context) -> Result<(), Violation> {
        match self {
            Self::Restored { source, .. } if context.client.0 == 0 => {
                source.restore_to_the_end(&context, &RestoreOptions::default()).await
            }
            _ => Ok(()),
        }
    }

    async fn check(&self, context: &Context) -> Result<(), Violation> {
        let contents = cluster_contents(context).await?;
        match self {
            Self::Restored { expected, source } => {
                check_restored(context, &source.credentials()?).await?;
                compare(expected, &contents, &KeyRange::all())
            }
            Self::Recovered { found, .. } => compare(&found.lock(), &contents, &Model::range()),
        }
    }
}
