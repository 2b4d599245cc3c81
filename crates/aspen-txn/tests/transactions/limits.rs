//! The limits of a transaction and their error messages.

use aspen_core::{ErrorKind, KeyRange, TRANSACTION_OPERATIONS_MAX, VALUE_BYTES_MAX, Value};
use aspen_txn::{RunOptions, TransactionError};

use crate::support::{conflict, key, set, store_of, value};

#[tokio::test]
async fn too_many_operations_are_refused_where_they_are_written() {
    let (store, database) = store_of(&[]).await;
    let tx = database.begin();
    for number in 0..TRANSACTION_OPERATIONS_MAX {
        tx.set(key(&number.to_string()), Value::default()).unwrap();
    }
    let error = tx.set(key("more"), Value::default()).unwrap_err();
    assert_eq!(error.kind(), ErrorKind::Invalid);
    assert!(error.to_string().contains("TRANSACTION_OPERATIONS_MAX"), "{error}");
    let error = tx.commit().await.unwrap_err();
    assert!(error.to_string().contains("TRANSACTION_OPERATIONS_MAX"), "{error}");
    assert_eq!(store.revision().get(), 0);
}

#[tokio::test]
async fn too_many_bytes_are_refused_where_they_are_written() {
    let (_, database) = store_of(&[]).await;
    let tx = database.begin();
    let large = Value::new(vec![0; VALUE_BYTES_MAX]).unwrap();
    let error = (0..9).find_map(|number| tx.set(key(&number.to_string()), large.clone()).err());
    let error = error.unwrap().to_string();
    assert!(error.contains("TRANSACTION_BYTES_MAX"), "{error}");
}

/// Reads and writes count together at the commit.
#[tokio::test]
async fn reads_count_at_the_commit() {
    let (_, database) = store_of(&[]).await;
    let tx = database.begin();
    let keys: Vec<_> =
        (0..TRANSACTION_OPERATIONS_MAX).map(|number| key(&number.to_string())).collect();
    tx.get_many(&keys).await.unwrap();
    tx.set(key("a"), value("v")).unwrap();
    let error = tx.commit().await.unwrap_err();
    assert!(error.to_string().contains("TRANSACTION_OPERATIONS_MAX"), "{error}");
    // A range that holds them counts as one.
    let tx = database.begin();
    tx.get_range(KeyRange::all()).await.unwrap();
    tx.get_many(&keys).await.unwrap();
    tx.set(key("a"), value("v")).unwrap();
    assert_eq!(conflict(&tx).await, None);
}

#[tokio::test]
async fn a_transaction_that_is_too_old_is_refused() {
    let (store, database) = store_of(&[("a", "1")]).await;
    let options = RunOptions { age_ms_max: 0, ..database.options().clone() };
    let database = database.with_options(options).unwrap();
    let tx = database.begin();
    tx.get(&key("a")).await.unwrap();
    tx.set(key("b"), value("2")).unwrap();
    let began = aspen_core::runtime::now();
    while aspen_core::runtime::now() == began {}
    let too_old = TransactionError::TooOld { age_ms_max: 0 };
    assert_eq!(tx.get(&key("a")).await, Err(too_old.clone()));
    assert!(too_old.is_retryable());
    assert_eq!(tx.commit().await, Err(too_old));
    // A transaction that has read nothing has no age.
    let tx = database.begin();
    tx.set(key("b"), value("2")).unwrap();
    assert_eq!(conflict(&tx).await, None);
    assert_eq!(store.revision().get(), 2);
}

#[tokio::test]
async fn a_compacted_revision_is_an_error_of_its_own() {
    let (store, database) = store_of(&[("a", "1")]).await;
    let (reader, checker) = (database.begin(), database.begin());
    reader.get(&key("a")).await.unwrap();
    checker.get_range(KeyRange::prefix("b")).await.unwrap();
    checker.set(key("c"), value("v")).unwrap();
    let horizon = set(&store, "x", "1").await;
    store.compact(horizon).unwrap();
    let error = reader.get(&key("a")).await.unwrap_err();
    assert_eq!(
        error.to_string(),
        "the transaction's read revision 1 is compacted; the oldest readable revision \
         is 2"
    );
    assert!(error.is_retryable());
    assert_eq!(checker.commit().await, Err(error));
}
