//! Queries within transactions.

use aspen_layers::index::Placement;
use aspen_layers::query::field;
use aspen_txn::TransactionError;

use super::people::{open, person};
use super::scenarios::write;
use crate::stores::store;

#[tokio::test]
async fn a_transaction_finds_what_it_has_written() {
    let (_, database) = store();
    let people = open(&database, Placement::default()).await;
    write(&database, &people, 1, &person("Ann", 30, "Ghent")).await.unwrap();
    let tx = database.begin();
    people.put(&tx, (2,), person("Bob", 30, "Ghent")).await.unwrap();
    people.put(&tx, (1,), person("Ann", 31, "Ghent")).await.unwrap();
    let explained = people.explain(&tx, field("age").eq(30)).await.unwrap();
    assert_eq!(explained.indexes(), ["by_age"]);
    assert_eq!(people.count(&tx, field("age").eq(30)).await.unwrap(), 1);
    assert_eq!(people.count(&database.begin(), field("age").eq(31)).await.unwrap(), 0);
    tx.commit().await.unwrap();
    assert_eq!(people.count(&database.begin(), field("age").eq(31)).await.unwrap(), 1);
}

#[tokio::test]
async fn what_a_query_found_and_did_not_find_is_checked_at_the_commit() {
    let (_, database) = store();
    let people = open(&database, Placement::default()).await;
    write(&database, &people, 1, &person("Ann", 30, "Ghent")).await.unwrap();
    // A phantom: a record that would have been found.
    for (other, conflicts) in [(30, true), (40, false)] {
        let tx = database.begin();
        let found = people.count(&tx, field("age").eq(30)).await.unwrap();
        people.put(&tx, (9,), person("Count", -1, &found.to_string())).await.unwrap();
        write(&database, &people, 2, &person("Bob", other, "Ghent")).await.unwrap();
        let outcome = tx.commit().await;
        assert_eq!(matches!(outcome, Err(TransactionError::Conflict(_))), conflicts, "{outcome:?}");
        database.run(async |tx| people.delete(&tx, (2,)).await).await.unwrap();
    }
    let tx = database.begin();
    people.count(&tx.snapshot(), field("age").eq(30)).await.unwrap();
    people.put(&tx, (9,), person("Count", -1, "")).await.unwrap();
    write(&database, &people, 2, &person("Bob", 30, "Ghent")).await.unwrap();
    tx.commit().await.unwrap();
}
