//! Workload `indexes`: records of a collection while its indexes are built and dropped.
//!
//! Invariant: indexes hold what the records have, no more and no less. Clients write records of a
//! collection with unique, multi-valued and partial indexes. Meanwhile some add further indexes and
//! build them, abandon a build midway, continue builds that others began, or drop indexes again. A
//! query by index finds the same as a scan of all records in the same transaction or snapshot, and
//! sees the client's acknowledged writes. In the end all builds are finished, the collection's own
//! check finds no difference, and each record has a state that its writer's writes explain.

mod item;
mod possible;

use std::collections::BTreeMap;
use std::sync::OnceLock;

use aspen_layers::index::{Change, Collection, IndexError, IndexState, Placement, Reader};
use aspen_layers::query::{Query, QueryError};
use aspen_layers::subspace::Subspace;
use aspen_txn::Committed;
use async_trait::async_trait;
use futures_util::TryStreamExt;

use self::item::{Item, ItemQuery, Items};
use self::possible::Possible;
use super::retry::ServeDeadline;
use super::write_outcome::WriteOutcome;
use super::{Context, Workload};
use crate::check::{Violation, count};

/// How many records each client writes: few, so that a scan of all of them is quick.
const RECORDS: u64 = 5;

/// How many steps of a build a client does at most before it leaves the rest to others.
const STEPS: u64 = 12;

/// How many records a step takes at most, so that a build takes several.
const STEP_RECORDS: u64 = 4;

/// How many queries the final check runs.
const LAST_QUERIES: u64 = 12;

/// A collection, and the possible states of its records.
pub(super) struct Indexes {
    subspace: Subspace,
    placement: OnceLock<Placement>,
    possible: Possible,
}

/// The records that a transaction found, by number.
type Records = BTreeMap<u64, Item>;

impl Indexes {
    pub(super) fn new(before: &str) -> Self {
        let subspace = Subspace::new(format!("{before}indexes/"));
        Self { subspace, placement: OnceLock::new(), possible: Possible::default() }
    }

    fn placement(&self) -> Placement {
        self.placement.get().copied().unwrap_or_default()
    }

    /// Opens the collection: with only its first indexes if it has no others, or with all, which
    /// must be built then. `None` when the store could not serve.
    async fn open(
        &self,
        context: &Context,
        with_all: bool,
    ) -> Result<Option<Collection<Items>>, Violation> {
        let database = context.database();
        if !with_all {
            let definition = item::first(self.placement());
            let opened = Collection::open(&database, &self.subspace, definition);
            match context.with_timeout(opened).await {
                Some(Err(IndexError::UnknownIndex { .. })) => {}
                other => return served(other),
            }
        }
        let definition = item::all(self.placement());
        served(context.with_timeout(Collection::open(&database, &self.subspace, definition)).await)
    }

    /// Writes or removes one or two of the client's records; answers whether the collection must be
    /// opened again.
    async fn change(
        &self,
        context: &Context,
        items: &Collection<Items>,
    ) -> Result<bool, Violation> {
        let random = &context.random;
        let first = random.below(RECORDS);
        let mut changes = BTreeMap::new();
        for place in 0..=random.below(2) {
            let id = context.client.0 * RECORDS + (first + place) % RECORDS;
            changes.insert(id, (!random.one_in(4)).then(|| Item::draw(random)));
        }
        let (inserts, guessing) = (random.one_in(5), items.database().guessing());
        let database = if random.one_in(4) { items.database() } else { &guessing };
        let run = database.run_committed(async |tx| {
            let change = |(id, item): (&u64, &Option<Item>)| match item {
                Some(item) if inserts => Change::Insert((*id,), item.clone()),
                Some(item) => Change::Put((*id,), item.clone()),
                None => Change::Delete((*id,)),
            };
            items.apply(&tx, changes.iter().map(change).collect()).await
        });
        let (outcome, before, is_outdated) = match context.run_or_abandon(run).await {
            Some(Ok(Committed { value, revision, .. })) => {
                (WriteOutcome::Applied(revision.unwrap_or_default()), value, false)
            }
            Some(Err(error)) => {
                let is_outdated = matches!(error, IndexError::UnknownIndex { .. });
                (outcome_of(error)?, Vec::new(), is_outdated)
            }
            None => (WriteOutcome::Unknown, Vec::new(), false),
        };
        let mut before = before.into_iter();
        for (id, item) in changes {
            let before = before.next();
            if let Some(before) = &before {
                self.possible.judge(id, before.as_ref())?;
            }
            if inserts && matches!(outcome, WriteOutcome::Unknown) {
                item.iter().for_each(|item| self.possible.may_be_inserted(id, item.clone()));
            }
            let has_changed = item.is_some() || before.flatten().is_some();
            self.possible.complete(id, item, has_changed, outcome);
        }
        Ok(is_outdated)
    }

    /// Compares a query by index with a scan of all records, in one transaction or snapshot.
    async fn look(&self, context: &Context, items: &Collection<Items>) -> Result<(), Violation> {
        let query = ItemQuery::draw(&context.random);
        // On one shard, both read at a single revision.
        let in_snapshot = context.store.shards().is_some() && context.random.one_in(2);
        let is_latest = context.random.one_in(3);
        let run = async {
            if is_latest {
                return query_and_scan(items, items.latest(), query).await;
            }
            if in_snapshot {
                return query_and_scan(items, (&items.snapshot().await?).into(), query).await;
            }
            items.database().run(async |tx| query_and_scan(items, (&tx).into(), query).await).await
        };
        let (found, all) = match context.run_or_abandon(Box::pin(run)).await {
            Some(Ok(read)) => read,
            Some(Err(error)) => return outcome_of(error).map(drop),
            None => return Ok(()),
        };
        let kind =
            if in_snapshot || is_latest { "snapshot queries" } else { "transaction queries" };
        count("indexes", kind, 1);
        count("indexes", "scoped queries", usize::from(context.client.0 >= context.clients));
        judge(query, &found, &all)?;
        let mut own = (0..RECORDS).map(|place| context.client.0 * RECORDS + place);
        own.try_for_each(|id| self.possible.judge(id, all.get(&id)))
            .map_err(|stale| Violation::new("a query sees acknowledged writes", stale.detail))
    }

    /// Builds one of the optional indexes, or part of it, or drops it.
    async fn build(&self, context: &Context) -> Result<(), Violation> {
        let random = &context.random;
        let Some(items) = self.open(context, true).await? else { return Ok(()) };
        let name = item::late(self.placement(), random);
        if random.one_in(4) {
            return served(context.run_or_abandon(items.drop_index(name)).await).map(drop);
        }
        let records = 1 + random.below(STEP_RECORDS);
        let mut build = items.index_build(name).records_max(records as usize);
        for _ in 0..=random.below(STEPS) {
            if served(context.run_or_abandon(build.step()).await)? != Some(true) {
                break;
            }
            context.think().await;
        }
        Ok(())
    }

    /// Finishes every build, and runs the collection's own check of every index.
    async fn check_indexes(
        &self,
        context: &Context,
        items: &Collection<Items>,
    ) -> Result<(), Violation> {
        retry(context, "build", || items.build_all()).await?;
        let states = retry(context, "look at the indexes", || async {
            items.states(&items.database().begin()).await
        });
        let states = states.await?;
        if states.len() != items.definitions().len()
            || states.iter().any(|(_, state)| *state != IndexState::Readable)
        {
            return Err(Violation::new("every index is built in the end", format!("{states:?}")));
        }
        for (name, _) in states {
            let report = retry(context, "check", || items.check(&name)).await?;
            count("indexes", "index entries", report.entries as usize);
            if report.differences > 0 {
                return Err(differs(format!("{name}: {report:?}")));
            }
        }
        Ok(())
    }
}

/// The records that a query finds by index, and all records.
async fn query_and_scan(
    items: &Collection<Items>,
    reader: Reader,
    query: ItemQuery,
) -> Result<(Records, Records), QueryError> {
    let found = items.find(&reader, query.filter()).await?;
    let found = found.map_ok(|((id,), item)| (id, item)).try_collect().await?;
    let all = items.find(&reader, Query::all()).await?;
    Ok((found, all.map_ok(|((id,), item)| (id, item)).try_collect().await?))
}

fn judge(query: ItemQuery, found: &Records, all: &Records) -> Result<(), Violation> {
    let wanted: Records = all.clone().into_iter().filter(|(_, item)| query.wants(item)).collect();
    match *found == wanted {
        true => Ok(()),
        false => Err(differs(format!("{query:?} found {found:?}, among the records {wanted:?}"))),
    }
}

fn differs(detail: String) -> Violation {
    Violation::new("an index holds what the records have", detail)
}

/// The outcome of a transaction that ended with an error.
///
/// # Errors
/// The error is one that well-formed requests never get.
fn outcome_of(error: impl Into<QueryError>) -> Result<WriteOutcome, Violation> {
    match error.into() {
        QueryError::Index(IndexError::Transaction(error)) => WriteOutcome::of_error(&error),
        QueryError::Compacted { .. }
        | QueryError::Index(
            IndexError::NotUnique { .. }
            | IndexError::Exists { .. }
            | IndexError::UnknownIndex { .. }
            | IndexError::NoSuchIndex { .. },
        ) => Ok(WriteOutcome::NotApplied),
        other => Err(Violation::new("collections serve well-formed requests", other.to_string())),
    }
}

/// The answer; `None` when the store could not serve, or the client gave up.
fn served<T>(answer: Option<Result<T, IndexError>>) -> Result<Option<T>, Violation> {
    match answer {
        Some(Ok(value)) => Ok(Some(value)),
        Some(Err(error)) => outcome_of(error).map(|_| None),
        None => Ok(None),
    }
}

/// Repeats a request until it succeeds, after faults have stopped.
async fn retry<T, E: Into<QueryError>, F: Future<Output = Result<T, E>>>(
    context: &Context,
    what: &str,
    mut request: impl FnMut() -> F,
) -> Result<T, Violation> {
    let deadline = ServeDeadline::new();
    loop {
        match context.with_timeout(request()).await {
            Some(Ok(value)) => return Ok(value),
            Some(Err(error)) => drop(outcome_of(error)?),
            None => {}
        }
        deadline.check(what)?;
        context.think().await;
    }
}

#[async_trait]
impl Workload for Indexes {
    fn name(&self) -> &'static str {
        "indexes"
    }

    async fn prepare(&self, context: &Context) -> Result<(), Violation> {
        let placements =
            [Placement::default(), Placement::Local { partitions: 3 }, Placement::Global];
        let placement = context.random.pick(&placements).copied().unwrap_or_default();
        let placement = *self.placement.get_or_init(|| placement);
        let database = context.database();
        let open = || Collection::open(&database, &self.subspace, item::first(placement));
        retry(context, "open", open).await.map(drop)
    }

    async fn run(&self, context: Context) -> Result<(), Violation> {
        let mut opened = None;
        while !context.stop.is_set() {
            context.think().await;
            let Some(items) = &opened else {
                opened = self.open(&context, false).await?;
                continue;
            };
            match context.random.below(10) {
                0 => self.build(&context).await?,
                1..4 => self.look(&context, items).await?,
                _ if self.change(&context, items).await? => opened = None,
                _ => {}
            }
        }
        Ok(())
    }

    async fn check(&self, context: &Context) -> Result<(), Violation> {
        let (database, placement) = (context.database(), self.placement());
        let open = || Collection::open(&database, &self.subspace, item::all(placement));
        let items = retry(context, "open", open).await?;
        self.check_indexes(context, &items).await?;
        for _ in 0..LAST_QUERIES {
            let query = ItemQuery::draw(&context.random);
            let run = || database.run(async |tx| query_and_scan(&items, (&tx).into(), query).await);
            let (found, all) = retry(context, "query", run).await?;
            judge(query, &found, &all)?;
            self.possible.check(&all)?;
        }
        Ok(())
    }
}
