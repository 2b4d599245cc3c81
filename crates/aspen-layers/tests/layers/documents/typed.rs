//! Typed collections and derived document types.

use aspen_layers::document::{
    CollectionOptions, Collections, DocumentError, DocumentIndex, DocumentType, TypedCollection,
};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use super::support::id;
use crate::stores::store;

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, DocumentType)]
#[document(schema = schema)]
struct User {
    #[document(id)]
    login: String,
    #[serde(default)]
    karma: u32,
}

fn schema() -> Value {
    json!({"properties": {"login": {"minLength": 2}}})
}

#[tokio::test]
async fn values_go_in_and_come_back() {
    let (_, database) = store();
    let collections = Collections::default();
    let users = collections.create(&database, ["users"], User::options()).await.unwrap();
    let users: TypedCollection<User> = TypedCollection::new(users);
    let alice = User { login: "alice".to_owned(), karma: 1 };
    let stored = database.run(async |tx| users.insert(&tx, &alice).await).await.unwrap();
    assert_eq!(stored, id("alice"));
    let changed = database
        .run(async |tx| users.update(&tx, &id("alice"), |user| user.karma += 1).await)
        .await
        .unwrap();
    assert_eq!(changed.karma, 2);
    let tx = database.begin();
    assert_eq!(users.get(&tx, &id("alice")).await.unwrap(), Some(changed));
    let short = User { login: "x".to_owned(), karma: 0 };
    assert!(matches!(users.insert(&tx, &short).await, Err(DocumentError::Schema(_))));
    let nameless = User { login: String::new(), karma: 0 };
    assert!(matches!(users.insert(&tx, &nameless).await, Err(DocumentError::InvalidId { .. })));
    users.collection().insert(&tx, &id("odd"), &json!({"karma": -1})).await.unwrap();
    let error = users.get(&tx, &id("odd")).await.unwrap_err().to_string();
    assert!(error.starts_with("cannot convert document odd ") && error.contains("User"), "{error}");
    assert!(matches!(
        users.update(&tx, &id("nobody"), |_| ()).await,
        Err(DocumentError::Missing { .. })
    ));
    assert_eq!(User::options(), CollectionOptions::default().schema(schema()));
}

/// Uses every attribute, with fields that serde renames.
#[derive(Serialize, Deserialize, DocumentType)]
#[serde(rename_all = "kebab-case")]
#[document(index(name = "cheap", fields(unit_price, "maker.name"), only = "unit-price < 10"))]
#[document(index(name = "seen", fields(r#type), covering(unit_price, "maker.name"), unique))]
struct Product {
    #[document(index)]
    r#type: u8,
    unit_price: u32,
    maker: serde_json::Value,
    #[document(unique)]
    #[serde(rename = "bar code")]
    code: String,
    #[document(each)]
    tags: Vec<String>,
}

#[test]
fn derived_indexes_name_fields_as_documents_do() {
    let index = DocumentIndex::new;
    let wanted = [
        index("by_type").field("type"),
        index("by_code").field("['bar code']").unique(),
        index("by_tags").field("tags[*]"),
        index("cheap").field("unit-price").field("maker.name").only("unit-price < 10"),
        index("seen").field("type").covering("unit-price").covering("maker.name").unique(),
    ];
    assert_eq!(Product::indexes(), wanted);
}
