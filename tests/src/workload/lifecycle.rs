//! Workload `lifecycle`: backups and restores while operators keep changing the cluster.
//!
//! Invariant: every backup, restore and recovery yields a state that the store once had, TTLs
//! included. Clients write modelled keys beside leases, locks, indexed records and transfers. One
//! takes backups, and one restores parts of other stores into the running cluster. Afterwards the
//! simulator restores a backup into a new cluster, or recovers a node, and runs a [`Sequel`] there.

mod backups;
mod credentials;
mod model;
mod restores;
mod sequel;

use std::sync::Arc;
use std::time::Duration;

use aspen_backup::{PastMoment, PastState};
use aspen_core::runtime;
use async_trait::async_trait;
use bytes::Bytes;
use parking_lot::Mutex;

use self::model::Model;
pub(crate) use self::model::{Floor, Fork};
use self::restores::Source;
pub(crate) use self::sequel::Sequel;
use super::append_once::AppendOnce;
use super::continuous_backup::BackupWorkload;
use super::indexes::Indexes;
use super::leases::LeaseWorkload;
use super::locks::Locks;
use super::mixed::{Mixed, part_of};
use super::retry::ServeDeadline;
use super::sharded_bank::ShardedBank;
use super::{Context, Workload};
use crate::check::Violation;

/// The prefix of all keys.
const BEFORE: &str = "lifecycle-";

/// The longest pause between two backups, or two restores, in milliseconds.
const PAUSE_MS: u64 = 8_000;

pub(crate) struct Lifecycle {
    others: Mixed,
    continuous: Arc<BackupWorkload>,
    model: Arc<Model>,
    /// One of the backups so far, chosen at random.
    backup: Mutex<Option<Bytes>>,
}

impl Lifecycle {
    pub(crate) fn new() -> Self {
        let continuous = Arc::new(BackupWorkload::new(BEFORE).of_cluster());
        let parts: Vec<Arc<dyn Workload>> = vec![
            continuous.clone(),
            Arc::new(LeaseWorkload::new(BEFORE)),
            Arc::new(Locks::new(BEFORE)),
            Arc::new(Indexes::new(BEFORE)),
            Arc::new(AppendOnce::new(BEFORE)),
            Arc::new(ShardedBank::new(BEFORE)),
        ];
        let (model, backup) = Default::default();
        Self { others: Mixed::new("lifecycle", parts), continuous, model, backup }
    }

    /// Returns the workload of a new cluster that gets a backup, or the continuous one.
    pub(crate) async fn restored(&self, is_continuous: bool) -> Result<Sequel, Violation> {
        let backup = self.backup.lock().clone().filter(|_| !is_continuous);
        let source = backup.map_or_else(|| self.latest_state(), |file| Ok(Source::File(file)))?;
        Ok(Sequel::Restored { expected: source.contents().await?, source })
    }

    /// Returns the fork of a node that has these replicas now.
    pub(crate) fn fork(&self, floors: Vec<Floor>) -> Fork {
        Fork { floors, sent: self.model.sent(), has_abandoned_entries: false }
    }

    /// Returns the workload of a cluster that was recovered from a node.
    pub(crate) fn recovered(&self, fork: Fork, is_being_restored: bool) -> Sequel {
        let (model, found) = (self.model.clone(), Mutex::default());
        Sequel::Recovered { model, fork, is_being_restored, found }
    }

    fn latest_state(&self) -> Result<Source, Violation> {
        let state = PastState::find(self.continuous.directory(), &PastMoment::Latest);
        let broken =
            |error| Violation::new("a recorded moment can be restored", format!("{error}"));
        state.map(|state| Source::Past(state.into())).map_err(broken)
    }

    /// Takes a backup; returns it if that succeeded.
    async fn back_up(&self, context: &Context) -> Result<Option<Bytes>, Violation> {
        let Some(file) = backups::take_checked(context, &self.model).await? else {
            return Ok(None);
        };
        let mut kept = self.backup.lock();
        if kept.is_none() || context.random.one_in(2) {
            *kept = Some(file.clone());
        }
        Ok(Some(file))
    }

    /// The first client takes backups. In half of the runs, the second restores.
    async fn operate(&self, context: Context) -> Result<(), Violation> {
        let restores = context.client.0 == 1 && context.random.one_in(2);
        for round in (0..).take_while(|_| context.client.0 == 0 || restores) {
            runtime::sleep(Duration::from_millis(context.random.below(PAUSE_MS))).await;
            match restores {
                _ if context.stop.is_set() => break,
                true => restores::restore_part(&context, round).await?,
                false => drop(self.back_up(&context).await?),
            }
        }
        Ok(())
    }
}

#[async_trait]
impl Workload for Lifecycle {
    fn name(&self) -> &'static str {
        "lifecycle"
    }

    async fn prepare(&self, context: &Context) -> Result<(), Violation> {
        self.others.prepare(context).await
    }

    async fn run(&self, context: Context) -> Result<(), Violation> {
        let (writing, operating) = (part_of(&context), part_of(&context));
        let changing = credentials::change(part_of(&context));
        let others = self.others.run(context);
        futures_util::try_join!(
            others,
            changing,
            self.model.write(writing),
            self.operate(operating)
        )?;
        Ok(())
    }

    async fn check(&self, context: &Context) -> Result<(), Violation> {
        self.others.check(context).await?;
        let deadline = ServeDeadline::new();
        let file = loop {
            if let Some(file) = self.back_up(context).await? {
                break file;
            }
            deadline.check("backup")?;
            context.think().await;
        };
        for source in [Source::File(file), self.latest_state()?] {
            credentials::check_saved(context, &source.credentials()?).await?;
        }
        let Source::Past(state) = self.latest_state()? else { return Ok(()) };
        let contents = Source::Past(state.clone()).contents().await?;
        self.model.judge_backup(&contents, &state.revisions)
    }
}
