//! Test scenarios that are run with and without planted bugs.

use aspen_layers::index::{Collection, IndexError, Placement};
use aspen_layers::query::Cursor;
use aspen_txn::{Database, TransactionError};
use futures_util::TryStreamExt;

use super::conditions::{Condition, Orders, check, expected, fill, query};
use super::people::{Id, PLACEMENTS, People, Person, open, person};
use crate::stores::{databases, store, stored};

/// Runs queries on a collection with statistics, and checks the records, selected fields and
/// counts.
pub(crate) async fn run_queries(
    placement: usize,
    records: Vec<Person>,
    queries: Vec<(Condition, Orders, Option<u64>)>,
) {
    for database in databases() {
        run_queries_on(&database, placement, &records, &queries).await;
    }
}

async fn run_queries_on(
    database: &Database,
    placement: usize,
    records: &[Person],
    queries: &[(Condition, Orders, Option<u64>)],
) {
    let people = open(database, PLACEMENTS[placement]).await;
    let all = fill(database, &people, records).await;
    for index in people.definitions() {
        people.analyze(index.name()).await.unwrap();
    }
    for (condition, orders, limit) in queries {
        let query = query(condition, orders, *limit);
        let snapshot = database.snapshot().await.unwrap();
        let explained = people.explain(&snapshot, query.clone()).await.unwrap();
        let found = people.find(&snapshot, query.clone()).await.unwrap();
        let found: Vec<(Id, Person)> = found.try_collect().await.unwrap();
        println!("{query}\n{explained}\n");
        let expected = expected(&all, condition);
        check(&found, &expected, orders, *limit);
        let selected = people.select(&snapshot, query.clone(), ["name", "age", "city"]).await;
        let selected: Vec<_> = selected.unwrap().try_collect().await.unwrap();
        let selected: Vec<(Id, Person)> = selected
            .into_iter()
            .map(|(id, fields)| {
                let it = &all[&id];
                let values = [it.name.as_str().into(), it.age.into(), it.city.clone().into()];
                assert_eq!(fields, values);
                (id, it.clone())
            })
            .collect();
        check(&selected, &expected, orders, *limit);
        let wanted = limit.unwrap_or(u64::MAX).min(expected.len() as u64);
        assert_eq!(people.count(&database.begin(), query).await.unwrap(), wanted);
    }
}

/// Reads a result in pages, with writes between them.
pub(crate) async fn read_in_pages(
    placement: usize,
    records: Vec<Person>,
    query_parts: (Condition, Orders, Option<u64>),
    size: usize,
    others: Vec<Person>,
) {
    for database in databases() {
        read_in_pages_on(&database, placement, &records, &query_parts, size, &others).await;
    }
}

async fn read_in_pages_on(
    database: &Database,
    placement: usize,
    records: &[Person],
    query_parts: &(Condition, Orders, Option<u64>),
    size: usize,
    others: &[Person],
) {
    let people = open(database, PLACEMENTS[placement]).await;
    let all = fill(database, &people, records).await;
    let (condition, orders, limit) = query_parts;
    let query = query(condition, orders, *limit);
    let first = people.page(query.clone(), size, None).await.unwrap();
    let (mut found, mut cursor) = (first.records, first.cursor);
    let mut others = others.iter().enumerate();
    while let Some(at) = cursor {
        // The writes insert, change and delete records before and after the cursor.
        if let Some((number, other)) = others.next() {
            let other = Person { email: None, ..other.clone() };
            let id = ((number as u32 * 7) % 45,);
            database.run(async |tx| people.put(&tx, id, other.clone()).await).await.unwrap();
            database.run(async |tx| people.delete(&tx, (id.0 + 1,)).await).await.unwrap();
        }
        let at = Cursor::from_bytes(&at.to_bytes().unwrap()).unwrap();
        let page = people.page(query.clone(), size, Some(&at)).await.unwrap();
        assert_eq!(page.revision, first.revision);
        assert!(page.records.len() == size || page.cursor.is_none());
        found.extend(page.records);
        cursor = page.cursor;
    }
    check(&found, &expected(&all, condition), orders, *limit);
    let snapshot = database.snapshot_at(first.revision);
    let at_once = people.find(&snapshot, query).await.unwrap();
    let at_once: Vec<(Id, Person)> = at_once.try_collect().await.unwrap();
    check(&at_once, &expected(&all, condition), orders, *limit);
}

/// Checks every index against the records.
pub(crate) async fn check_indexes(people: &Collection<People>) {
    for index in people.definitions() {
        let report = people.check(index.name()).await.unwrap();
        assert_eq!(report.findings, [], "{}", index.name());
    }
}

pub(crate) fn mailed(email: &str) -> Person {
    Person { email: Some(email.to_owned()), ..person("A", 1, "") }
}

/// Two concurrent transactions write the same unique value: only one commits.
pub(crate) async fn race_for_a_unique_value() {
    for (database, placement) in
        databases().into_iter().zip([Placement::default(), Placement::Global])
    {
        let people = open(&database, placement).await;
        let (one, two) = (database.begin(), database.begin());
        people.insert(&one, (1,), mailed("a@x")).await.unwrap();
        people.insert(&two, (2,), mailed("a@x")).await.unwrap();
        one.commit().await.unwrap();
        let error = two.commit().await.unwrap_err();
        assert!(matches!(error, TransactionError::Conflict(_)), "{error}");
        check_indexes(&people).await;
    }
}

/// Writes of transactions that are dropped, or fail with a conflict, leave no trace in any index.
pub(crate) async fn uncommitted_writes() {
    let (memory, database) = store();
    let people = open(&database, Placement::default()).await;
    write(&database, &people, 1, &person("Ann", 1, "Ghent")).await.unwrap();
    let before = stored(&memory).await;
    let given_up = database.begin();
    people.put(&given_up, (1,), person("Bob", 2, "")).await.unwrap();
    people.delete(&given_up, (1,)).await.unwrap();
    people.put(&given_up, (2,), mailed("b@x")).await.unwrap();
    drop(given_up);
    assert_eq!(stored(&memory).await, before);
    let (one, two) = (database.begin(), database.begin());
    people.put(&one, (1,), person("Cid", 3, "")).await.unwrap();
    people.put(&two, (1,), person("Dan", 4, "")).await.unwrap();
    one.commit().await.unwrap();
    assert!(two.commit().await.is_err());
    check_indexes(&people).await;
}

pub(crate) async fn write(
    database: &Database,
    people: &Collection<People>,
    id: u32,
    it: &Person,
) -> Result<Option<Person>, IndexError> {
    database.run(async |tx| people.put(&tx, (id,), it.clone()).await).await
}
