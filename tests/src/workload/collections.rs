//! Workload `collections`: queries through old handles while collections are dropped and created.
//!
//! Invariant: a handle finds every acknowledged document of the collection that it opened, or it
//! fails. Each client fills a collection in its own namespace, drops it or clears the namespace,
//! and begins again. It also queries the others' collections, with handles that it keeps.

use std::collections::BTreeMap;

use aspen_core::KeyRange;
use aspen_layers::Namespace;
use aspen_layers::document::{
    Collection, CollectionOptions, Collections, DocumentError, DocumentId, DocumentIndex,
};
use aspen_layers::index::Placement;
use aspen_layers::query::field;
use aspen_txn::RangeQuery;
use async_trait::async_trait;
use futures_util::TryStreamExt;
use parking_lot::Mutex;
use serde_json::json;

use super::shop::failure::{ShopFailure, outcome_of, retry};
use super::{Context, Workload};
use crate::check::{Violation, count};

/// What has been acknowledged to the owner of a collection.
#[derive(Clone, Copy, Debug, Default)]
struct Progress {
    drops: u64,
    documents: u64,
    /// Whether the owner's next step is a drop, which it repeats until it succeeds.
    is_dropping: bool,
}

/// A handle, and the number of drops before its collection.
type Handle = (Collection, u64);

#[derive(Default)]
pub(super) struct DroppedCollections(Mutex<BTreeMap<u64, Progress>>);

fn namespace(owner: u64) -> Result<Namespace, ShopFailure> {
    Ok(Namespace::new(format!("tenants/{owner}/"))?)
}

async fn remove(context: &Context) -> Result<(), ShopFailure> {
    let (namespace, database) = (&namespace(context.client.0)?, context.database());
    if context.random.one_in(2) {
        return match Collections::in_namespace(namespace).drop(&database, ["c"]).await {
            Err(DocumentError::NoCollection { .. }) => Ok(()),
            dropped => Ok(dropped?),
        };
    }
    let clear = database.run(async |tx| {
        // The read keeps an abandoned attempt from clearing the next collection.
        let all = KeyRange::prefix(namespace.join(""));
        tx.stream(RangeQuery::new(all.clone())).try_collect::<Vec<_>>().await?;
        tx.delete_range(all)
    });
    Ok(clear.await?)
}

async fn create(context: &Context) -> Result<Collection, ShopFailure> {
    let placement = if context.random.one_in(4) { Placement::Global } else { Placement::default() };
    let options = CollectionOptions::default().placement(placement);
    let options = options.index(DocumentIndex::new("by_kind").field("kind"));
    let collections = Collections::in_namespace(&namespace(context.client.0)?);
    Ok(collections.create_or_open(&context.database(), ["c"], options).await?)
}

impl DroppedCollections {
    fn progress(&self, owner: u64) -> Progress {
        *self.0.lock().entry(owner).or_default()
    }

    /// Takes the owner's next step, and returns its progress after that.
    async fn step(
        &self,
        context: &Context,
        own: &mut Option<Collection>,
    ) -> Result<Progress, ShopFailure> {
        let Progress { drops, documents, is_dropping } = self.progress(context.client.0);
        if is_dropping {
            *own = None;
            remove(context).await?;
            return Ok(Progress { drops: drops + 1, ..Progress::default() });
        }
        let collection = match own {
            Some(collection) => collection,
            None => own.insert(create(context).await?),
        };
        let id = DocumentId::new(documents.to_string())?;
        let (document, database) = (json!({"kind": 1, "drops": drops}), context.database());
        database.guessing().run(async |tx| collection.upsert(&tx, &id, &document).await).await?;
        Ok(Progress { drops, documents: documents + 1, is_dropping: context.random.one_in(10) })
    }

    /// Returns `None` if a drop leaves it unclear which collection was opened.
    async fn open(&self, context: &Context, owner: u64) -> Result<Option<Handle>, ShopFailure> {
        let (drops, collections) =
            (self.progress(owner).drops, Collections::in_namespace(&namespace(owner)?));
        let opened = collections.open(&context.database(), ["c"]).await?;
        Ok((self.progress(owner).drops == drops).then_some((opened, drops)))
    }

    async fn look(&self, owner: u64, (collection, drops): &Handle) -> Result<(), ShopFailure> {
        let before = self.progress(owner);
        count("collections", "queries of a dropped collection", usize::from(before.drops > *drops));
        let found = collection.find(collection.latest(), field("kind").eq(1)).await?;
        let found: Vec<_> = found.try_collect().await?;
        let lives = found.iter().map(|it| Ok(it.value()?["drops"].as_u64()));
        let lives = lives.collect::<Result<Vec<_>, DocumentError>>()?;
        count("collections", "documents found", lives.len());
        if before.drops > *drops
            || (lives.len() as u64) < before.documents
            || lives.iter().any(|life| *life != Some(*drops))
        {
            let detail =
                format!("{owner} was at {before:?}; the handle of {drops} found {lives:?}");
            return Err(Violation::new("a handle finds its own collection, whole", detail).into());
        }
        Ok(())
    }

    async fn visit(
        &self,
        context: &Context,
        handles: &mut BTreeMap<u64, Handle>,
    ) -> Result<(), ShopFailure> {
        let owners: Vec<u64> = self.0.lock().keys().copied().collect();
        let Some(&owner) = context.random.pick(&owners) else { return Ok(()) };
        if !handles.contains_key(&owner) || context.random.one_in(3) {
            handles.extend(self.open(context, owner).await?.map(|handle| (owner, handle)));
        }
        let Some(handle) = handles.get(&owner) else { return Ok(()) };
        self.look(owner, handle).await?;
        count("collections", "scoped queries", usize::from(context.client.0 >= context.clients));
        Ok(())
    }
}

#[async_trait]
impl Workload for DroppedCollections {
    fn name(&self) -> &'static str {
        "collections"
    }

    async fn prepare(&self, _: &Context) -> Result<(), Violation> {
        Ok(())
    }

    async fn run(&self, context: Context) -> Result<(), Violation> {
        let (mut own, mut handles) = (None, BTreeMap::new());
        while !context.stop.is_set() {
            context.think().await;
            if !context.random.one_in(3) {
                let next = context.run_or_abandon(Box::pin(self.step(&context, &mut own))).await;
                if let Some(Ok(progress)) = next {
                    self.0.lock().insert(context.client.0, progress);
                }
                outcome_of(next)?;
            } else {
                let visit = Box::pin(self.visit(&context, &mut handles));
                outcome_of(context.run_or_abandon(visit).await)?;
            }
        }
        Ok(())
    }

    async fn check(&self, context: &Context) -> Result<(), Violation> {
        let all = self.0.lock().clone();
        for (owner, _) in all.into_iter().filter(|(_, it)| it.documents > 0 && !it.is_dropping) {
            let look = async || match self.open(context, owner).await? {
                Some(handle) => self.look(owner, &handle).await,
                None => Ok(()),
            };
            retry(context, "query", || Box::pin(look())).await?;
        }
        Ok(())
    }
}
