//! Results and errors of document operations.

use aspen_core::ErrorKind;
use aspen_layers::document::{
    Collection, CollectionOptions, DocumentError, DocumentId, Patch, parse,
};
use aspen_layers::subspace::Subspace;
use serde_json::json;

use super::support::{collection, id};
use crate::stores::store;

#[tokio::test]
async fn an_id_is_taken_once() {
    let (_, database) = store();
    let issues = collection(&database, CollectionOptions::default()).await;
    let (one, two) = (json!({"n": 1}), json!({"n": 2}));
    database.run(async |tx| issues.insert(&tx, &id("a"), &one).await).await.unwrap();
    let error =
        database.run(async |tx| issues.insert(&tx, &id("a"), &two).await).await.unwrap_err();
    assert_eq!(error, DocumentError::Exists { id: id("a") });
    assert_eq!(error.kind(), ErrorKind::Conflict);
    let tx = database.begin();
    assert_eq!(issues.get(&tx, &id("a")).await.unwrap().unwrap().value().unwrap(), one);
    assert_eq!(issues.get(&tx, &id("b")).await.unwrap(), None);
    let error = issues.replace(&tx, &id("b"), &two).await.unwrap_err();
    assert_eq!(error.to_string(), "no document b");
    assert!(!issues.delete(&tx, &id("b")).await.unwrap());
}

/// Both transactions see that the document does not exist; only one may insert it.
#[tokio::test]
async fn inserts_at_once_conflict() {
    let (_, database) = store();
    let issues = collection(&database, CollectionOptions::default()).await;
    let (first, second) = (database.begin(), database.begin());
    issues.insert(&first, &id("a"), &json!({})).await.unwrap();
    issues.insert(&second, &id("a"), &json!({})).await.unwrap();
    first.commit().await.unwrap();
    assert_eq!(second.commit().await.unwrap_err().kind(), ErrorKind::Conflict);
}

#[tokio::test]
async fn generated_ids_sort_by_time() {
    let (_, database) = store();
    let issues = collection(&database, CollectionOptions::default()).await;
    let mut ids: Vec<DocumentId> = Vec::new();
    for n in 0..3 {
        let id = database.run(async |tx| issues.add(&tx, &json!({"n": n})).await).await.unwrap();
        let millisecond = |id: &DocumentId| id.as_str()[..13].to_owned();
        assert!(ids.last().is_none_or(|last| millisecond(last) <= millisecond(&id)));
        ids.push(id);
    }
    let found = issues.get_many(&database.begin(), &ids).await.unwrap();
    assert!(found.iter().all(Option::is_some));
}

#[tokio::test]
async fn what_is_no_document_is_refused() {
    let (_, database) = store();
    let issues = collection(&database, CollectionOptions::default()).await;
    let tx = database.begin();
    for (value, problem) in [
        (json!([1]), "a document is a JSON object, not an array"),
        (json!(null), "a document is a JSON object, not null"),
        (json!({"a": "x".repeat(5_000_000)}), "DOCUMENT_BYTES_MAX"),
    ] {
        let error = issues.upsert(&tx, &id("a"), &value).await.unwrap_err();
        assert_eq!(error.kind(), ErrorKind::Invalid);
        assert!(error.to_string().contains(problem), "{error}");
    }
    assert!(parse(b"{").unwrap_err().to_string().contains("line 1"));
    // A patch whose result is not a document changes nothing.
    issues.insert(&tx, &id("a"), &json!({"a": 1})).await.unwrap();
    let error = issues.patch(&tx, &id("a"), &Patch::merge(json!(7))).await.unwrap_err();
    assert_eq!(error, DocumentError::NotAnObject { found: "a number" });
    let kept = issues.get(&tx, &id("a")).await.unwrap().unwrap();
    assert_eq!(kept.text(), r#"{"a":1}"#);
}

#[tokio::test]
async fn the_order_of_fields_and_every_digit_stay() {
    let (_, database) = store();
    let issues = collection(&database, CollectionOptions::default()).await;
    let text = concat!(
        r#"{"z":18446744073709551615,"a":-9223372036854775808,"m":0.1,"#,
        r#""d":1.7976931348623157e+308,"#,
        r#""f":5e-324,"e":"\u0000ü\"","s":2.2250738585072014e-308,"x":9007199254740993}"#
    );
    let value = parse(text.as_bytes()).unwrap();
    let tx = database.begin();
    issues.insert(&tx, &id("a"), &value).await.unwrap();
    let found = issues.get(&tx, &id("a")).await.unwrap().unwrap();
    assert_eq!(found.text(), text);
    assert_eq!(found.value().unwrap(), value);
}

#[tokio::test]
async fn a_schema_is_checked_at_every_write() {
    let (_, database) = store();
    let schema = json!({
        "required": ["title"],
        "properties": {"title": {"type": "string"}, "tags": {"items": {"type": "string"}}},
    });
    let options = CollectionOptions::default().schema(schema);
    let issues = collection(&database, options).await;
    let tx = database.begin();
    let error = issues.insert(&tx, &id("a"), &json!({"title": 1, "tags": [1]})).await.unwrap_err();
    assert!(error.to_string().contains("/title: "), "{error}");
    assert!(error.to_string().contains("/tags/0: "), "{error}");
    issues.insert(&tx, &id("a"), &json!({"title": "x"})).await.unwrap();
    let error = issues.patch(&tx, &id("a"), &Patch::merge(json!({"title": null}))).await;
    assert!(matches!(error, Err(DocumentError::Schema(_))), "{error:?}");
}

/// A handle that was opened before the schema changed must not accept what the new one forbids.
#[tokio::test]
async fn other_handles_take_on_new_options() {
    let (_, database) = store();
    let issues = collection(&database, CollectionOptions::default()).await;
    let other = Collection::open(&database, &Subspace::new("c/")).await.unwrap();
    let started_before = database.begin();
    issues.insert(&started_before, &id("old"), &json!({})).await.unwrap();
    other
        .change_options(|options| {
            options.schema = Some(json!({"required": ["title"]}));
            Ok(())
        })
        .await
        .unwrap();
    assert_eq!(started_before.commit().await.unwrap_err().kind(), ErrorKind::Conflict);
    let late = database.run(async |tx| issues.insert(&tx, &id("a"), &json!({})).await).await;
    assert!(matches!(late, Err(DocumentError::Schema(_))), "{late:?}");
    assert_eq!(issues.options(), other.options());
}
