//! Prepares a collection's records for one query.

use std::ops::Bound::{Excluded, Included};
use std::sync::Arc;

use aspen_core::runtime::boxed;
use aspen_txn::TransactionError;

use super::codec::DocumentCodec;
use super::field::{FieldPath, ID_PATH};
use super::metadata::Metadata;
use super::model::ValueType;
use super::opened::{OpenedCollection, is_outdated};
use super::resolved::ResolvedFields;
use super::view::DocumentView;
use super::{Collection, DocumentError};
use crate::index::{self, Catalog, Intent, Reader};
use crate::models::declared::Missing;
use crate::models::document_layout::integer_of;
use crate::models::field_list::FieldList;
use crate::query::{Interval, Order, Predicate, Query, QueryError, QueryHints, Test, field};
use crate::tuple::Element;

/// The field that many documents repeat their id in.
const ID_FIELD: &str = "id";

impl Collection {
    /// Runs a query on the records. It must make its first read before it returns.
    pub(super) async fn query<T, F: Future<Output = Result<T, QueryError>>>(
        &self,
        reader: Reader,
        query: Query,
        run: impl Fn(index::Collection<DocumentCodec>, Reader, Query) -> F,
    ) -> Result<T, DocumentError> {
        let (query, run) = (&query, &run);
        let attempt = |reader: Reader| async move {
            let (records, query) = self.queried(&reader, query.clone()).await?;
            Ok(run(records, reader, query).await?)
        };
        match self.opened().records.inner.with_guesses(reader, attempt).await {
            // A compaction is the same error whether the metadata or the records meet it.
            Err(DocumentError::Transaction(error)) => Err(QueryError::from(error).into()),
            found => found,
        }
    }

    /// Returns the records with the indexes of the state that `reader` reads, and the query in
    /// their terms.
    #[boxed]
    pub(super) async fn queried(
        &self,
        reader: &Reader,
        mut query: Query,
    ) -> Result<(index::Collection<DocumentCodec>, Query), DocumentError> {
        let lacks_samples = || self.model.as_ref().is_some_and(|model| model.lacks_samples());
        // The query is right without them, only slower.
        let is_empty = lacks_samples() && self.complete_model().await.is_ok() && lacks_samples();
        let mut opened = self.opened();
        let mut catalogs = catalogs_for(&opened, reader).await?;
        let indexes = &opened.metadata.options.indexes;
        let is_unknown =
            |name: &String| name != ID_PATH && indexes.iter().all(|index| index.name != *name);
        // Another client may have added an index.
        if catalogs.iter().any(|catalog| catalog.generation > opened.metadata.generation)
            || self.named_index.as_ref().is_some_and(is_unknown)
        {
            match self.refresh_for(Intent::Read).await {
                // An earlier state is still readable.
                Err(DocumentError::NoCollection { .. }) => {}
                newest => opened = newest?,
            }
            catalogs = catalogs_for(&opened, reader).await?;
        }
        let fields = self.resolve(&mut query, &opened)?;
        let listed = match may_rule_out_alias(&fields, &opened) {
            true => self.field_list(reader, &catalogs).await?.filter(|it| !it.names().is_empty()),
            false => None,
        };
        let mut hints = QueryHints {
            index: self.named_index.clone(),
            catalogs: Some(catalogs.into()),
            ..QueryHints::default()
        };
        if !opened.fields.has_unrelated_ids() {
            self.hint_ids(reader, &query, &fields, &mut hints).await?;
        }
        let inner = opened.records.inner.clone();
        let coerces = self.model.as_ref().is_some_and(|model| model.coerces);
        let view = Arc::new(DocumentView { fields, opened, coerces, is_empty, listed });
        Ok((index::Collection { inner, hints, view: Some(view) }, query))
    }

    fn resolve(
        &self,
        query: &mut Query,
        opened: &OpenedCollection,
    ) -> Result<ResolvedFields, DocumentError> {
        let (words, mut fields) = (self.vocabulary(&opened.declared), ResolvedFields::default());
        let locate = |path: &FieldPath| words.locate(path);
        query.filter = fields.filter(std::mem::take(&mut query.filter), &locate)?;
        for order in &mut query.order {
            order.path = fields.order(&order.path, &locate)?;
        }
        Ok(fields)
    }

    /// Lets the id stand for the field `id`, if the field list shows that they have never differed.
    async fn hint_ids(
        &self,
        reader: &Reader,
        query: &Query,
        fields: &ResolvedFields,
        hints: &mut QueryHints,
    ) -> Result<(), DocumentError> {
        let mut tests = Vec::new();
        id_tests(&query.filter, &mut tests);
        let Some(id) = fields.0.get(ID_FIELD) else { return Ok(()) };
        let is_filled = matches!(&id.place.fallbacks[..],
            [(_, it)] if it.missing == Missing::Id && it.aliases.is_empty());
        if !is_filled && !id.place.fallbacks.is_empty() {
            return Ok(());
        }
        let is_id =
            |order: &Order| is_filled && id.holds != ValueType::Number && order.path == ID_FIELD;
        if tests.is_empty() && !query.order.iter().any(is_id) {
            return Ok(());
        }
        let catalogs = hints.catalogs.as_deref().unwrap_or_default();
        let Some(list) = self.field_list(reader, catalogs).await? else { return Ok(()) };
        hints.implied = tests.into_iter().filter_map(|test| implied(test, &list)).collect();
        if !list.differs_from_id && !list.names().is_empty() {
            let by_id = |order: &Order| match is_id(order) {
                true => Order { path: ID_PATH.to_owned(), ..*order },
                false => order.clone(),
            };
            hints.order = Some(query.order.iter().map(by_id).collect());
        }
        Ok(())
    }

    /// Returns a list that covers every document in the state that has these catalogs.
    async fn field_list(
        &self,
        reader: &Reader,
        catalogs: &[Catalog],
    ) -> Result<Option<FieldList>, DocumentError> {
        let keys = [FieldList::key(self.subspace())?, Metadata::key(self.subspace())?];
        // In a transaction, this read conflicts with the first document whose field differs.
        let stored = match self.opened().records.inner.metadata(reader, &keys[..1]).await {
            // A snapshot of the partitions need not include the list, which only grows within a
            // generation.
            Err(TransactionError::Invalid(_))
                if matches!(reader.source(), Reader::Snapshot(_) | Reader::Latest(_)) =>
            {
                let mut newest = self.database().run(async |tx| tx.get_many(&keys).await).await?;
                let metadata = Metadata::from_stored(self.subspace(), newest.pop().flatten()).ok();
                let generation = metadata.map(|metadata| metadata.generation);
                let is_same = catalogs.iter().all(|it| Some(it.generation) == generation);
                newest.pop().flatten().filter(|_| is_same)
            }
            stored => stored.map_err(QueryError::from)?.pop().flatten(),
        };
        Ok(stored.and_then(FieldList::decode))
    }
}

/// Returns whether the field list may show that no document has an alias, so that indexes serve.
fn may_rule_out_alias(fields: &ResolvedFields, opened: &OpenedCollection) -> bool {
    let mut fallbacks = fields.0.values().flat_map(|field| &field.place.fallbacks);
    let is_unseen = |alias: &String| !opened.fields.has_seen(alias);
    !opened.tuples.is_empty()
        && fallbacks.any(|(at, it)| *at == 0 && it.aliases.iter().any(is_unseen))
}

/// Reads the catalogs. A transaction that is older than the handle runs again.
async fn catalogs_for(
    opened: &OpenedCollection,
    reader: &Reader,
) -> Result<Vec<Catalog>, QueryError> {
    let records = &opened.records.inner;
    let catalogs = records.catalogs(reader).await;
    let is_older = |catalog: &Catalog| catalog.generation < opened.metadata.generation;
    if let Reader::Transaction(tx) = reader.source()
        && catalogs.as_ref().map_or_else(is_outdated, |all| all.iter().any(is_older))
    {
        for keys in records.keys.iter() {
            tx.require_latest(&keys.catalog_key()?).await?;
        }
    }
    Ok(catalogs?)
}

/// Collects the tests of the field `id` that must hold, and that a document without it fails.
fn id_tests<'a>(predicate: &'a Predicate, tests: &mut Vec<&'a Test>) {
    match predicate {
        Predicate::Field { path, test } if path == ID_FIELD && !test.passes(&Element::Null) => {
            tests.push(test);
        }
        Predicate::And(all) => all.iter().for_each(|part| id_tests(part, tests)),
        _ => {}
    }
}

/// Returns the condition on the id that follows from a test of the field.
fn implied(test: &Test, list: &FieldList) -> Option<Predicate> {
    // Clients before 0.1.3 leave the list empty.
    if list.names().is_empty() {
        return None;
    }
    let values = match test {
        Test::In(values) => values,
        Test::Within(Interval {
            lower: Included(Element::Tuple(_)) | Excluded(Element::Tuple(_)),
            ..
        })
        | Test::Within(Interval {
            upper: Included(Element::Tuple(_)) | Excluded(Element::Tuple(_)),
            ..
        }) => return None,
        test => {
            let of_id = Predicate::Field { path: ID_PATH.to_owned(), test: test.clone() };
            return (!list.differs_from_id).then_some(of_id);
        }
    };
    let ids = values.iter().filter_map(|value| match value {
        Element::String(text) => Some(text.clone()),
        Element::Tuple(number) => integer_of(number).map(|integer| integer.to_string()),
        _ => None,
    });
    (!list.differs_from_id || !list.differs_from_integer_id).then(|| field(ID_PATH).is_in(ids))
}
