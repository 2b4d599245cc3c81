//! Paged queries with writes between the pages: no record is skipped or repeated.

use std::collections::BTreeMap;
use std::ops::Range;

use aspen_core::{ErrorKind, KeyValueStore, MemoryStore, WriteCommand};
use aspen_layers::index::{Change, Collection, CollectionDefinition, IndexDefinition, Placement};
use aspen_layers::query::{Cursor, Predicate, Query, QueryError, field};
use aspen_txn::Database;
use futures_util::TryStreamExt;
use proptest::prelude::*;

use super::conditions::{condition, fill, orders};
use super::people::{Id, People, Person, by_age, by_tag, open, person, subspace};
use super::scenarios::read_in_pages;
use crate::stores::{databases, store};

proptest! {
    #![proptest_config(ProptestConfig { cases: 32, ..ProptestConfig::default() })]

    #[test]
    fn pages_together_are_the_whole_answer(
        placement in 0..3_usize,
        records in proptest::collection::vec(super::conditions::person(), 0..40),
        query_parts in (condition(), orders(), proptest::option::of(0..30_u64)),
        size in 1..8_usize,
        others in proptest::collection::vec(super::conditions::person(), 0..6),
    ) {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
        runtime.block_on(read_in_pages(placement, records, query_parts, size, others));
    }
}

#[tokio::test]
async fn a_cursor_of_another_query_is_refused() {
    let (_, database) = store();
    let people = open(&database, Placement::default()).await;
    let records: Vec<Person> = (0..9).map(|age| person("Ann", age, "Ghent")).collect();
    fill(&database, &people, &records).await;
    let query = || Query::new(field("city").eq("Ghent")).ascending("age");
    let page = people.page(query(), 2, None).await.unwrap();
    let cursor = page.cursor.unwrap();
    for other in [query().descending("name"), Query::new(field("age").ge(1)).ascending("age")] {
        let error = people.page(other, 2, Some(&cursor)).await.unwrap_err();
        assert!(matches!(error, QueryError::Cursor { .. }), "{error}");
    }
    let other = database.snapshot_at(aspen_core::Revision::new(1));
    let error = people.page_at(&other, query(), 2, Some(&cursor)).await.unwrap_err();
    assert!(matches!(error, QueryError::Cursor { .. }), "{error}");
    assert!(matches!(Cursor::from_bytes(b"x"), Err(QueryError::Cursor { .. })));
    let error = people.page(query(), 0, None).await.unwrap_err();
    assert!(error.to_string().contains("QUERY_PAGE_MAX"), "{error}");
}

#[tokio::test]
async fn a_page_of_a_revision_that_is_gone_says_so() {
    let (memory, database) = store();
    let people = open(&database, Placement::default()).await;
    let records: Vec<Person> = (0..9).map(|age| person("Ann", age, "Ghent")).collect();
    fill(&database, &people, &records).await;
    let page = people.page(field("age").ge(0), 2, None).await.unwrap();
    let cursor = page.cursor.unwrap();
    fill(&database, &people, &records).await;
    compact(&memory).await;
    let error = people.page(field("age").ge(0), 2, Some(&cursor)).await.unwrap_err();
    let QueryError::Compacted { read_revision, .. } = error else { panic!("{error}") };
    assert_eq!(page.revision, read_revision.into());
    assert_eq!(error.kind(), ErrorKind::Conflict);
}

/// Compacts everything but the newest revision.
async fn compact(memory: &MemoryStore) {
    let now = memory.write(WriteCommand::SetMulti { pairs: Vec::new() }).await.unwrap().revision;
    memory.compact(now).unwrap();
}

/// Reads a result in pages. The planner would use the indexes `before` for the first page, and
/// `after` for the others.
async fn read_across_plan_change(
    people: &Collection<People>,
    filter: Predicate,
    changes: impl Fn() -> Vec<Change<People>>,
    [before, after]: [[&str; 2]; 2],
) {
    let best = async || {
        for index in people.definitions() {
            people.analyze(index.name()).await.unwrap();
        }
        people.explain(&people.snapshot().await.unwrap(), filter.clone()).await.unwrap()
    };
    let explained = best().await;
    assert_eq!(explained.indexes(), before, "{explained}");
    let snapshot = people.snapshot().await.unwrap();
    let wanted = people.find(&snapshot, filter.clone()).await.unwrap();
    let wanted: BTreeMap<Id, Person> = wanted.try_collect().await.unwrap();
    let mut page = people.page(filter.clone(), 3, None).await.unwrap();
    people.database().run(async |tx| people.apply(&tx, changes()).await).await.unwrap();
    let explained = best().await;
    assert_eq!(explained.indexes(), after, "{explained}");
    let mut found = page.records;
    while let Some(cursor) = page.cursor {
        page = people.page(filter.clone(), 3, Some(&cursor)).await.unwrap();
        found.extend(page.records);
    }
    assert_eq!(found.len(), wanted.len());
    assert_eq!(found.into_iter().collect::<BTreeMap<_, _>>(), wanted);
}

fn put(ids: Range<u32>, name: &str, age: i64) -> impl Iterator<Item = Change<People>> + use<> {
    let it = Person { tags: vec![format!("{name} {age}")], ..person(name, age, "") };
    ids.map(move |id| Change::Put((id,), it.clone()))
}

async fn indexed(database: &Database) -> Collection<People> {
    let by_name = IndexDefinition::new("by_name").field("name");
    let definition = [by_age(), by_name, by_tag()]
        .into_iter()
        .fold(CollectionDefinition::new(People), CollectionDefinition::index);
    Collection::open(database, &subspace(), definition).await.unwrap()
}

#[tokio::test]
async fn pages_of_a_union_continue_when_another_index_has_become_better() {
    for database in databases() {
        let people = indexed(&database).await;
        // 20 are of age 1, 80 are named A, and 10 are both.
        let first = || {
            let both = put(0..10, "A", 1).chain(put(10..20, "B", 1)).chain(put(20..90, "A", 2));
            both.chain(put(90..100, "C", 3)).chain(put(100..900, "D", 4)).collect()
        };
        database.run(async |tx| people.apply(&tx, first()).await).await.unwrap();
        let any = (field("age").eq(1) & field("name").eq("A")) | field("tags").eq("C 3");
        let more_of_age = || put(900..1100, "E", 1).chain(put(30..90, "F", 2)).collect();
        read_across_plan_change(
            &people,
            any,
            more_of_age,
            [["by_age", "by_tag"], ["by_name", "by_tag"]],
        )
        .await;
    }
}

#[tokio::test]
async fn pages_of_an_intersection_continue_when_its_indexes_have_changed_places() {
    for database in databases() {
        let people = indexed(&database).await;
        // The many other records make a scan more expensive, however the count is estimated.
        let first = || {
            let all = (0..480)
                .flat_map(|id| put(id..id + 1, &format!("name {}", id % 3), i64::from(id / 3 % 4)));
            all.chain(put(600..1_200, "others", 9)).collect()
        };
        database.run(async |tx| people.apply(&tx, first()).await).await.unwrap();
        let both = field("age").eq(2) & field("name").eq("name 1");
        let more_of_age = || put(500..600, "other", 2).collect();
        read_across_plan_change(
            &people,
            both,
            more_of_age,
            [["by_age", "by_name"], ["by_name", "by_age"]],
        )
        .await;
    }
}
